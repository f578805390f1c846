//! Errors of an import.

use std::{io, path::PathBuf};

use super::side::Side;

/// What becomes of a message that cannot be carried over, and what to do about it.
const GIVEN_BACK: &str = "it is given back with its window, and stays there with all that was not carried over yet; but \
    what of that window is at the delivery-limit of a quorum queue, RabbitMQ drops or dead-letters now. The same command \
    with --window 1 gets as far as that message: take it out with another client then";

/// Why an import ended early. Its progress is kept, and the same command resumes it.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// An address is invalid.
    #[error("--{option} is no address of a broker; it should look like amqp://user@host:5672/%2F")]
    Address {
        /// Which was typed.
        option: &'static str,
    },
    /// An address asks for TLS.
    #[error("--{option} asks for TLS (amqps), which import does not speak; give an address that begins with amqp://")]
    Tls {
        /// Which was typed.
        option: &'static str,
    },
    /// A password cannot be read.
    #[error("cannot read the password of --{option} from {path}: {source}; name its file by --{option}-password-file")]
    Password {
        /// The option that the password belongs to.
        option: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// RabbitMQ's management API cannot be called, or gave an unexpected response.
    #[error("RabbitMQ's management API at {base}: {reason}")]
    Management {
        /// The API's base URL.
        base: String,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// A requested queue does not exist.
    #[error("RabbitMQ has no queue '{name}' in virtual host '{virtual_host}'; `--dry-run` lists those that it has")]
    NoQueue {
        /// The queue's name.
        name: String,
        /// The virtual host that was searched.
        virtual_host: String,
    },
    /// A broker refused a request.
    #[error("{side} refuses {what}: {reason}")]
    Refused {
        /// Who.
        side: Side,
        /// The request.
        what: String,
        /// The broker's error text, and advice.
        reason: String,
    },
    /// A connection broke. It is opened again a few times.
    #[error("{side} was lost: {reason}; the same command goes on from there")]
    Lost {
        /// Who.
        side: Side,
        /// The client library's error text.
        reason: String,
    },
    /// A request to a broker timed out.
    #[error("{side} {what} within {seconds} s; {advice}. The same command goes on from there")]
    Silent {
        /// Who.
        side: Side,
        /// What it did not do.
        what: String,
        /// How long the import waited.
        seconds: u64,
        /// What to look at.
        advice: String,
    },
    /// The client library cannot parse a message, and ends the connection whenever that comes.
    #[error(
        "queue '{queue}' in RabbitMQ has a message that import cannot read, as where its routing key, correlation-id, \
         message-id or the name of a header is not UTF-8; {advice}, and run the command again",
        advice = GIVEN_BACK
    )]
    Unreadable {
        /// The queue.
        queue: String,
    },
    /// FerryMQ would refuse a message.
    #[error(
        "queue '{queue}' in RabbitMQ has a message of {bytes} bytes, with the routing key {routing_key:?}, that FerryMQ does \
         not take: {reason}; {advice}, by its size and its key, as it need not be the first; and run the command again",
        advice = GIVEN_BACK
    )]
    Unfit {
        /// The queue.
        queue: String,
        /// Bytes of its body.
        bytes: u64,
        /// Its routing key.
        routing_key: String,
        /// The error that a broker would return.
        reason: String,
    },
    /// The rules of a queue in FerryMQ would remove messages.
    #[error(
        "the remaining messages of queue '{queue}' stay in RabbitMQ, as FerryMQ could drop some: {reason}; then run the \
         command again"
    )]
    WouldDrop {
        /// The queue.
        queue: String,
        /// Which rule, and what to do.
        reason: &'static str,
    },
    /// The saved progress cannot be used.
    #[error("{path} {reason}")]
    State {
        /// The file.
        path: PathBuf,
        /// What is wrong with it, and what to do.
        reason: String,
    },
    /// Reading without acknowledging brings a message closer to RabbitMQ's delivery limit.
    #[error(
        "queue '{queue}' has messages that RabbitMQ handed out {deliveries} times and drops after {limit}, and a copy counts as \
         one time; move them without --copy, or give the queue a higher delivery-limit by a policy, unless its limit is \
         its argument x-delivery-limit, which no policy can raise"
    )]
    WornOut {
        /// The queue.
        queue: String,
        /// How often one was handed out.
        deliveries: u64,
        /// How often it may be.
        limit: u64,
    },
    /// Each failed move brings a message closer to RabbitMQ's delivery limit.
    #[error(
        "queue '{queue}' has messages that RabbitMQ handed out {deliveries} times and drops after {limit}, and each try that \
         fails counts as one time; give the queue a higher delivery-limit by a policy, unless its limit is its argument \
         x-delivery-limit, which no policy can raise; or risk one try with --despite-delivery-limit, after mending what any \
         earlier one failed of"
    )]
    TriedTooOften {
        /// The queue.
        queue: String,
        /// How often one was handed out.
        deliveries: u64,
        /// How often it may be.
        limit: u64,
    },
    /// The queue in RabbitMQ no longer matches the copied messages.
    #[error(
        "queue '{queue}' in RabbitMQ no longer begins with the {copied} messages that were copied before, so that it cannot \
         be gone on: somebody consumes from it, it handed out some twice as its leader changed, or it is a quorum queue \
         that got back what a reader held when it was killed. To copy it anew, delete {file} and run the same command \
         again: what FerryMQ has of it comes twice then, unless the queue is emptied there first. To empty it loses what it \
         had before the copy or got from others, and what RabbitMQ no longer has, as it was consumed there, has expired, or \
         was dropped at a delivery limit"
    )]
    Changed {
        /// The queue.
        queue: String,
        /// How many were copied.
        copied: u64,
        /// The file that holds the progress of this queue only.
        file: PathBuf,
    },
}

impl ImportError {
    /// Returns whether reconnecting may help.
    pub(super) fn is_passing(&self) -> bool {
        matches!(self, Self::Lost { .. })
    }
}
