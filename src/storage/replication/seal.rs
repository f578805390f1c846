//! A cached fingerprint of a snapshot file, which avoids reading the whole file before each attempt to send it.
//!
//! The state is verified while it is sent instead. Its last chunk, without which nothing is installed, is sent only if
//! the checksum matches. Otherwise the seal is broken, and the next attempt starts by reading the whole file, which
//! reports the damage.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrymq_journal::DiskFile;

/// The fingerprint of a snapshot file when it was written or last verified. Keeps no file open.
#[derive(Debug)]
pub(crate) struct Seal {
    /// Covers the header and the state.
    checksum: u32,
    /// The header, between the checksum and the state.
    head: Vec<u8>,
    /// The file's size.
    bytes: u64,
    broken: AtomicBool,
}

impl Seal {
    pub(crate) fn new(checksum: u32, head: &[u8], bytes: u64) -> Self {
        Self { checksum, head: head.to_vec(), bytes, broken: AtomicBool::new(false) }
    }

    /// Returns the offset and length of the state in the file.
    pub(crate) fn state(&self) -> (u64, u64) {
        let from = (size_of::<u32>() + self.head.len()) as u64;
        (from, self.bytes - from)
    }

    /// Records that the state did not read back intact.
    pub(crate) fn set_broken(&self) {
        self.broken.store(true, Ordering::Release);
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.broken.load(Ordering::Acquire)
    }

    /// Returns whether `file` has this seal's length, stored checksum and header. Blocks on the disk.
    pub(crate) fn fits(&self, file: &dyn DiskFile) -> bool {
        let written = [&self.checksum.to_le_bytes()[..], &self.head[..]].concat();
        let mut found = vec![0; written.len()];
        file.length().is_ok_and(|bytes| bytes == self.bytes) && file.read_at(&mut found, 0).is_ok() && found == written
    }

    /// The checksum of the head, to which the state is to be added.
    pub(crate) fn begin(&self) -> Checksum {
        let mut checksum = Checksum::default();
        checksum.add(&self.head);
        checksum
    }

    /// Returns whether `checksum` matches that of the written state.
    pub(crate) fn matches(&self, checksum: &Checksum) -> bool {
        checksum.sum() == self.checksum
    }
}

#[derive(Debug)]
pub(crate) struct Checksum(crc_fast::Digest);

impl Default for Checksum {
    fn default() -> Self {
        Self(crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi))
    }
}

impl Checksum {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn sum(&self) -> u32 {
        self.0.finalize() as u32
    }
}

#[cfg(test)]
mod tests {
    use std::{
        path::{Path, PathBuf},
        pin::Pin,
        sync::{Arc, Mutex},
        time::Duration,
    };

    use bytes::{Bytes, BytesMut};
    use ferrymq_journal::Options;
    use ferrymq_testkit::SimulatedDisk;
    use ferrymq_wire::{Reader, Write as _};
    use openraft::{
        EmptyNode, RaftNetworkFactory as _, RaftSnapshotBuilder as _,
        errors::ReplicationClosed,
        network::{RPCOption, v2::RaftNetworkV2},
        storage::RaftStateMachine as _,
    };

    use super::*;
    use crate::{
        codec,
        machine::{Applied, Host, Machine},
        network::{CHUNK, Lane, Network, SNAPSHOT_STATE, Transport, TransportError},
        outgoing::Outgoing,
        state::{State, StateReader},
        store::Store,
        types::{GroupId, NodeId, vote},
    };

    const PATH: &str = "/data/snapshots/7.snapshot";
    const STATE_BYTES: u64 = 2 * CHUNK as u64 + 100;

    /// Its state is sent in three pieces.
    struct Large;

    impl Machine for Large {
        fn apply(&mut self, _: Applied, _: Bytes, _: &mut Vec<u64>) -> Bytes {
            Bytes::new()
        }

        fn snapshot(&self) -> Box<dyn State> {
            Box::new(Bytes::from(vec![7_u8; 2 * CHUNK + 100]))
        }

        fn restore(&mut self, _: &mut StateReader) -> Result<(), String> {
            Ok(())
        }
    }

    #[derive(Default)]
    struct Mirror {
        is_away: AtomicBool,
        /// The last piece of a state has come.
        has_installed: AtomicBool,
    }

    impl Transport for Mirror {
        fn call(
            &self,
            node: NodeId,
            _: Lane,
            _: GroupId,
            request: Bytes,
            _: Duration,
        ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>> {
            Box::pin(async move {
                if self.is_away.load(Ordering::Relaxed) {
                    return Err(TransportError::Unreachable { node, reason: "cut".to_owned() });
                }
                let mut from = Reader::new(request.slice(1..));
                let theirs = codec::take_vote(&mut from).unwrap();
                codec::take_snapshot_meta(&mut from).unwrap();
                if from.u8("piece").unwrap() == SNAPSHOT_STATE {
                    from.u64("offset").unwrap();
                    self.has_installed.fetch_or(from.u8("last").unwrap() == 1, Ordering::Relaxed);
                }
                let mut answer = BytesMut::new();
                codec::put_vote(&mut answer, &theirs);
                answer.write_u64(0);
                Ok(answer.freeze())
            })
        }
    }

    struct Leader {
        disk: SimulatedDisk,
        mirror: Arc<Mirror>,
        store: Store,
        host: Host<Large>,
        network: Network,
    }

    impl Leader {
        async fn with_snapshot() -> Self {
            let mut leader = Self::open(SimulatedDisk::new(1), Arc::default());
            leader.host.get_snapshot_builder().await.build_snapshot().await.unwrap();
            leader
        }

        fn open(disk: SimulatedDisk, mirror: Arc<Mirror>) -> Self {
            let options = Options { segment_bytes: 4096, ..Options::default() };
            let store = Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap();
            let log = store.log(7).unwrap();
            let host = Host::new(Arc::new(Mutex::new(Large)), log.clone(), store.snapshot(7), store.pages()).unwrap();
            let network = Network { group: 7, transport: mirror.clone(), log, outgoing: Outgoing::default() };
            Self { disk, mirror, store, host, network }
        }

        fn restarted(self) -> Self {
            let (disk, mirror) = (self.disk.clone(), self.mirror.clone());
            self.store.close();
            drop(self);
            Self::open(disk, mirror)
        }

        /// What openraft does again and again; whether the snapshot has arrived.
        async fn attempt(&mut self) -> bool {
            let Ok(snapshot) = self.host.get_current_snapshot().await else { return false };
            let mut to = self.network.new_client(2, &EmptyNode {}).await;
            let (cancel, option) = (std::future::pending::<ReplicationClosed>(), RPCOption::new(Duration::ZERO));
            RaftNetworkV2::full_snapshot(&mut to, vote(1, 1, true), snapshot.unwrap(), cancel, option).await.is_ok()
        }
    }

    /// Nothing is applied while it is fetched, which is ten times a second.
    #[tokio::test]
    async fn little_is_read_of_a_snapshot_while_its_mirror_is_cut_off() {
        let mut leader = Leader::with_snapshot().await;
        leader.mirror.is_away.store(true, Ordering::Relaxed);
        for _ in 0..100 {
            assert!(!leader.attempt().await);
        }
        assert!(leader.disk.bytes_read(Path::new(PATH)) < STATE_BYTES / 10);
        leader.mirror.is_away.store(false, Ordering::Relaxed);
        assert!(leader.attempt().await);
        assert!(leader.mirror.has_installed.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn a_snapshot_that_was_damaged_since_it_was_checked_is_not_installed_and_ends_the_node() {
        // In the checksum, in the head, in the first piece and in the last one.
        for (offset, is_restarted) in [(0, false), (9, false), (1000, false), (STATE_BYTES, false), (1000, true)] {
            let mut leader = Leader::with_snapshot().await;
            if is_restarted {
                leader = leader.restarted();
            }
            assert!(leader.attempt().await);
            leader.mirror.has_installed.store(false, Ordering::Relaxed);

            let failure = leader.store.failure();
            assert!(leader.disk.flip_bit(Path::new(PATH), offset, 1));
            for _ in 0..2 {
                assert!(!leader.attempt().await);
            }
            assert!(!leader.mirror.has_installed.load(Ordering::Relaxed));
            let told = failure.borrow().clone();
            assert!(told.is_some_and(|told| told.contains("7.snapshot is damaged")));
        }
    }
}
