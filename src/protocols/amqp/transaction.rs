//! The publishes of a channel's open transaction. Its settlements are in `unsettled.rs`, its methods in `methods/tx_class.rs`.
//!
//! They have memory that is set apart, and nobody waits for it: only a commit frees it, which would not be read meanwhile.
//! One transaction at a time may go beyond that memory, so a small broker can take the largest one too.

use bytes::Bytes;
use ferrymq_core::{Memory, Message, Share, Work};

use crate::{
    fault::{Code, Exception},
    settings::FRAME_MAX,
};

/// The most bytes of the messages of a transaction, by [`Message::size`].
const MOST_BYTES: usize = 16 * 1024 * 1024;
/// The most publishes of a transaction.
const MOST_PUBLISHES: usize = 65_536;
/// About what a message takes beyond its size.
const MESSAGE_OVERHEAD: usize = 384;
/// About what each key of `CC` and `BCC` takes beyond its size.
const KEY_OVERHEAD: usize = 64;

/// What a client has published since its last commit or rollback.
#[derive(Debug, Default)]
pub(crate) struct OpenTransaction {
    /// The messages, each with the partition that it names.
    pub(crate) publishes: Vec<(Message, Option<u32>)>,
    /// Those that are returned if they are unroutable, by their positions.
    pub(crate) mandatory: Vec<(usize, Message)>,
    pub(crate) memory: Option<Share>,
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
        budget: &Memory,
    ) -> Result<(), Exception> {
        let size = message.size();
        if self.publishes.len() >= MOST_PUBLISHES || self.bytes + size > MOST_BYTES {
            return Err(Exception::precondition(format!(
                "a transaction takes at most {MOST_PUBLISHES} messages and {MOST_BYTES} bytes; commit more often"
            )));
        }
        let keys = message.annotations.as_ref().map_or(0, |annotations| annotations.cc.len() + annotations.bcc.len());
        let memory = self.memory.get_or_insert_with(|| budget.share(Work::Publishing));
        if !memory.try_take((size + MESSAGE_OVERHEAD + keys * KEY_OVERHEAD) as u64) {
            let sentence =
                "no memory for more uncommitted messages; commit more often, or give the brokers more memory";
            return Err(Exception::new(Code::ResourceError, sentence));
        }
        // What came in one frame would keep the whole input buffer, which is not counted.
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
