//! The publishes of a channel's open transaction. Its settlements are in `unsettled.rs`, its methods in `methods/tx_class.rs`.
//!
//! They use a separate memory pool, which nobody waits on: only a commit frees it, and the commit would not be read
//! during the wait. One transaction at a time may exceed the pool, so that even a small broker accepts the largest one.
//! It may stay open for as long as its client likes, so each connection has a reserve that keeps small transactions
//! working meanwhile.

use std::sync::Arc;

use bytes::Bytes;
use ferrymq_core::{Message, Share, Work};
use tokio::sync::OwnedSemaphorePermit;

use crate::{
    fault::{Code, Exception},
    peer::Peer,
    settings::FRAME_MAX,
};

/// The bytes that every connection may use for transactions, regardless of others.
pub(crate) const RESERVE: usize = 32 * 1024;
/// The maximum total size of a transaction's messages, measured by [`Message::size`] and [`KEY_OVERHEAD`].
const MOST_BYTES: usize = 16 * 1024 * 1024;
/// The maximum number of publishes in a transaction.
const MOST_PUBLISHES: usize = 65_536;
/// The approximate memory overhead per message.
const MESSAGE_OVERHEAD: usize = 384;
/// The approximate memory overhead per `CC` or `BCC` key.
const KEY_OVERHEAD: usize = 64;

/// The memory of a transaction's messages.
#[derive(Debug, Default)]
pub(crate) struct TransactionMemory {
    shared: Option<Share>,
    reserved: Vec<OwnedSemaphorePermit>,
}

impl TransactionMemory {
    fn try_take(&mut self, bytes: usize, peer: &Peer) -> bool {
        let shared = self.shared.get_or_insert_with(|| peer.memory_of_transactions.share(Work::Publishing));
        if shared.try_take(bytes as u64) {
            return true;
        }
        let Ok(bytes) = u32::try_from(bytes) else { return false };
        let Ok(permit) = Arc::clone(&peer.reserve_of_transactions).try_acquire_many_owned(bytes) else { return false };
        self.reserved.push(permit);
        true
    }
}

/// What a client has published since its last commit or rollback.
#[derive(Debug, Default)]
pub(crate) struct OpenTransaction {
    /// The messages, each with the partition that it names.
    pub(crate) publishes: Vec<(Message, Option<u32>)>,
    /// The messages to return if they are unroutable, with their positions in `publishes`.
    pub(crate) mandatory: Vec<(usize, Message)>,
    pub(crate) memory: TransactionMemory,
    bytes: usize,
}

impl OpenTransaction {
    pub(crate) fn has_publishes(&self) -> bool {
        !self.publishes.is_empty()
    }

    /// Keeps a message until the transaction ends.
    pub(crate) fn publish(
        &mut self,
        mut message: Message,
        partition: Option<u32>,
        mandatory: bool,
        peer: &Peer,
    ) -> Result<(), Exception> {
        let keys = message.annotations.as_ref().map_or(0, |annotations| annotations.cc.len() + annotations.bcc.len());
        let size = message.size() + keys * KEY_OVERHEAD;
        if self.publishes.len() >= MOST_PUBLISHES || self.bytes + size > MOST_BYTES {
            return Err(Exception::precondition(format!(
                "a transaction takes at most {MOST_PUBLISHES} messages and {MOST_BYTES} bytes; commit more often"
            )));
        }
        if !self.memory.try_take(size + MESSAGE_OVERHEAD, peer) {
            let sentence =
                "no memory for more uncommitted messages; commit more often, or give the brokers more memory";
            return Err(Exception::new(Code::ResourceError, sentence));
        }
        // Data that arrived in one frame would pin the whole input buffer, which is not accounted for.
        message.properties.bytes = Bytes::copy_from_slice(&message.properties.bytes);
        if message.body.len() < FRAME_MAX as usize {
            message.body = Bytes::copy_from_slice(&message.body);
        }
        if mandatory {
            self.mandatory.push((self.publishes.len(), Message { annotations: None, ..message.clone() }));
        }
        self.bytes += size;
        self.publishes.push((message, partition));
        Ok(())
    }
}
