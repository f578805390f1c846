//! Targets for `cargo xtask fuzz`: they treat arbitrary bytes as peer traffic, stored catalogue data or permissions.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_catalogue::{Command, NodeRecord, rights::Pattern};
use ferrymq_queue::{ClusterTag, CommandResult, Numbers, QueueId, Request, TransactionId, TransactionState};
use ferrymq_replication::{Applied, Machine as _, StateReader};
use ferrymq_wire::Write as _;
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex, split};

use crate::{
    link::{Accepting, Call, Hello, Listener, Notice, Notification, Receive, Reply, Stream, decode, encode, listen},
    metadata::CatalogueMachine,
};

/// Frame kinds as `link/frame.rs` numbers them: a request to a replica, a call, a one-way message, a ping.
const KINDS: [u8; 4] = [1, 2, 5, 6];
/// The buffer size. It exceeds all requests and replies, so no write blocks.
const ROOM: usize = 1 << 20;

/// A received message, by kind.
enum Said {
    ToReplica(Bytes),
    Call(Bytes),
    Notification(Bytes),
}

/// Records every message that it receives.
#[derive(Default)]
struct Ear(Mutex<Vec<Said>>);

impl Ear {
    fn hears(&self, said: Said) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(said);
    }
}

impl Receive for Ear {
    fn greet(&self, _: &Hello) -> Result<Hello, String> {
        Ok(Hello::default())
    }

    async fn raft(&self, _: u32, request: Bytes) -> Result<Bytes, String> {
        self.hears(Said::ToReplica(request.clone()));
        Ok(request)
    }

    async fn call(&self, _: &Hello, request: Bytes) -> Result<Bytes, String> {
        self.hears(Said::Call(request.clone()));
        Ok(request)
    }

    fn notify(&self, _: &Hello, message: Bytes) {
        self.hears(Said::Notification(message));
    }

    fn reachable(&self, _: u64, _: bool) {}

    fn connected(&self, _: u64, _: bool) {}
}

/// A listener that accepts exactly one connection.
struct Only(Option<Stream>);

impl Listener for Only {
    fn accept(&mut self) -> Accepting<'_> {
        Box::pin(async move {
            match self.0.take() {
                Some(stream) => Ok((stream, "another node".to_owned())),
                None => std::future::pending().await,
            }
        })
    }
}

/// Sends `input` to a node as the whole stream of a connection. If its first byte is 0, `said` builds the stream from
/// the rest. Returns how many requests and messages the node recognised. Needs a runtime whose time advances only while
/// it is idle.
///
/// Panics if a message decodes but does not survive a round trip through encoding.
pub async fn link(input: &[u8]) -> usize {
    let says = match input {
        [0, rest @ ..] => said(rest),
        _ => BytesMut::from(input),
    };
    let (client, server) = duplex(ROOM);
    let (from, to) = split(server);
    let stream = Stream { input: Box::new(from), output: Box::new(to) };
    let ear = Arc::new(Ear::default());
    let talk = async {
        let (mut answers, mut client) = split(client);
        // The write fails if the node has closed the connection.
        let _ = client.write_all(&says).await;
        // The node has answered everything when this sleep ends.
        tokio::time::sleep(Duration::from_millis(1)).await;
        let _ = client.shutdown().await;
        let _ = answers.read_to_end(&mut Vec::new()).await;
    };
    tokio::select! {
        () = listen(Box::new(Only(Some(stream))), ear.clone()) => {}
        () = talk => {}
    }
    let heard = std::mem::take(&mut *ear.0.lock().unwrap_or_else(PoisonError::into_inner));
    for said in &heard {
        match said {
            // The first byte is the request's kind.
            Said::ToReplica(request) => ferrymq_replication::fuzz::read(&request.slice(request.len().min(1)..)),
            Said::Call(request) => {
                there_and_back::<Call>(request);
                there_and_back::<Reply>(request);
            }
            Said::Notification(message) => {
                let Ok(tell) = Notification::decode(message.clone()) else { continue };
                let written = tell.encode();
                let again = Notification::decode(written.clone()).expect("what was written can be read");
                assert_eq!(again.encode(), written);
            }
        }
    }
    heard.len()
}

/// Builds a hello followed by frames. For each frame, `input` has a kind, a length (255 means all remaining bytes) and
/// the content.
fn said(mut input: &[u8]) -> BytesMut {
    let mut hello = BytesMut::new();
    hello.write_u32(0x4C51_4D46);
    [1, 1].into_iter().for_each(|version_and_welcome| hello.write_u8(version_and_welcome));
    [b"token", b"ships"].into_iter().for_each(|text| hello.write_bytes(text));
    hello.write_u64(2);
    hello.write_bytes(b"uuid");
    [1, 0].into_iter().for_each(|run_and_wanted| hello.write_u64(run_and_wanted));
    let lane = 1;
    hello.write_u8(lane);
    let mut out = BytesMut::new();
    out.write_bytes(&hello);
    while let [kind, length, rest @ ..] = input {
        let length = if *length == u8::MAX { rest.len() } else { rest.len().min((*length).into()) };
        let (content, after) = rest.split_at(length);
        input = after;
        out.write_u32(content.len() as u32 + 9);
        out.write_u8(KINDS[usize::from(kind % 4)]);
        out.write_u64(1);
        out.extend_from_slice(content);
    }
    out
}

/// Returns a sample of each kind of peer message, as input for [`link()`].
#[must_use]
pub fn said_by_nodes() -> Vec<Vec<u8>> {
    let request = Request { node: 2, session: 1, sequence: 7, commands: Bytes::from_static(b"commands") };
    let notice = Notice::Missed { shard: 3, run: 1, sequence: 7, queues: Vec::new() };
    let id = TransactionId { cluster: ClusterTag::of("ships"), node: 2, run: 1, number: 5 };
    let results = vec![
        CommandResult::Full { queue: QueueId::MIN, ordinals: Numbers::of(&[0, 2]) },
        CommandResult::Transaction { id, state: TransactionState::Prepared { entry: 9 } },
    ];
    let answered = Notice::Answered { shard: 3, run: 1, sequence: 8, missed: Vec::new(), results, time: 1 };
    let calls =
        [Call::Count { shard: 3, queues: vec![7], for_client: true }, Call::Report].map(|call| (1, encode(&call)));
    let tells = [
        Notification::Submit { shard: 3, request, time: 1 },
        Notification::Notice(notice),
        Notification::Notice(answered),
    ]
    .map(|tell| (2, tell.encode()));
    // The group and the request's kind precede the message.
    let to_replica = |message: Bytes| (0, [&[3, 0, 0, 0, 1][..], &message[..]].concat().into());
    let to_replicas = ferrymq_replication::fuzz::messages().into_iter().map(to_replica);
    let all = to_replicas.chain(calls).chain(tells);
    all.map(|(kind, content): (u8, Bytes)| [&[0, kind, u8::MAX][..], &content[..]].concat()).collect()
}

/// Applies these commands to the catalogue of a cluster of three nodes.
///
/// Panics if the catalogue cannot be saved and restored, or differs afterwards.
pub fn catalogue<'a>(commands: impl IntoIterator<Item = &'a [u8]>) {
    let (mut machine, _) = CatalogueMachine::new();
    let (cluster_id, users) = ("ships".to_owned(), Vec::new());
    let form = Command::Form { cluster_id, default_mirrors: 3, nodes: (0..3).map(NodeRecord::at).collect(), users };
    machine.catalogue.apply(form);
    for (index, command) in (1..).zip(commands) {
        let at = Applied { index, term: 1, time: 0 };
        let answer = machine.apply(at, Bytes::copy_from_slice(command), &mut Vec::new());
        assert!(CatalogueMachine::decode(&answer).is_ok(), "whoever asked cannot read the answer");
        if machine.catalogue.level > machine.supports {
            // No replica continues past an unsupported level.
            return;
        }
    }
    is_restored(&machine);
}

/// Restores a catalogue from `snapshot`, which may be invalid.
///
/// Panics if the catalogue differs after another save and restore.
pub fn saved_catalogue(snapshot: &[u8]) {
    let (mut machine, _) = CatalogueMachine::new();
    if machine.restore(&mut StateReader::of(Bytes::copy_from_slice(snapshot))).is_ok() {
        is_restored(&machine);
    }
}

fn is_restored(machine: &CatalogueMachine) {
    let (saved, (mut again, _)) = (machine.saved(), CatalogueMachine::new());
    again.restore(&mut StateReader::of(saved.clone())).expect("what was saved can be restored");
    assert_eq!(again.saved(), saved);
}

/// Returns the commands that a version wrote and its snapshot after them: before level 9, and with it.
#[must_use]
pub fn recorded_catalogues() -> [(Vec<Vec<u8>>, Vec<u8>); 2] {
    let recorded = [
        (
            include_str!("../state/catalogue/recorded/0.1.0.log"),
            include_str!("../state/catalogue/recorded/0.1.0.snapshot"),
        ),
        (
            include_str!("../state/catalogue/recorded/0.1.0-level-9.log"),
            include_str!("../state/catalogue/recorded/0.1.0-level-9.snapshot"),
        ),
    ];
    recorded.map(|(log, snapshot)| (log.lines().map(from_hex).collect(), from_hex(snapshot)))
}

/// Returns the bytes of a recorded line.
#[must_use]
pub fn from_hex(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.chars().filter_map(|digit| Some(digit.to_digit(16)? as u8)).collect();
    digits.chunks_exact(2).map(|byte| byte[0] << 4 | byte[1]).collect()
}

/// Returns whether the permission pattern `expression` matches `name`, or `None` if the pattern is invalid.
#[must_use]
pub fn permission(expression: &str, name: &str) -> Option<bool> {
    Pattern::new(expression).ok().map(|pattern| pattern.matches(name))
}

fn there_and_back<T: Serialize + DeserializeOwned>(message: &[u8]) {
    let Ok(value) = decode::<T>(message) else { return };
    let written = encode(&value);
    let again: T = decode(&written).expect("what was written can be read");
    assert_eq!(encode(&again), written);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_nodes_say_to_begin_with_is_heard() {
        for said in said_by_nodes() {
            assert_eq!(link(&said).await, 1, "{said:?}");
        }
    }

    #[test]
    fn what_was_recorded_is_a_catalogue() {
        for (log, snapshot) in recorded_catalogues() {
            catalogue(log.iter().map(Vec::as_slice));
            assert!(CatalogueMachine::new().0.restore(&mut StateReader::of(snapshot.into())).is_ok());
        }
    }
}
