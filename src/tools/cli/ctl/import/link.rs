//! A client connection to RabbitMQ or FerryMQ.

use std::time::{Duration, Instant};

use lapin::{
    Channel, Connection, ConnectionProperties, Consumer, ErrorKind,
    options::{BasicConsumeOptions, QueueDeclareOptions},
    protocol::{AMQPErrorKind, AMQPHardError},
    types::FieldTable,
};

use super::{
    ImportError,
    side::{Endpoint, Side},
};

/// An exclusive queue that an import holds as a lock on both sides, because two imports would take each other's
/// messages. It is deleted with its connection, so acquiring it proves that the previous holder is gone.
pub(super) const LOCK: &str = "ferrymq-import";
/// The polling interval.
const LOOK: Duration = Duration::from_millis(50);
/// A message count is considered stable once it has not changed for this long.
const SETTLED: Duration = Duration::from_millis(300);
/// The longest that opening a connection may take.
const CONNECT: Duration = Duration::from_secs(15);

/// The numbers of a queue's ready messages and consumers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) messages: u64,
    pub(super) consumers: u32,
}

impl Count {
    /// No messages and no consumers.
    pub(super) const NOTHING: Self = Self { messages: 0, consumers: 0 };
}

/// An open connection.
pub(super) struct AmqpClient {
    pub(super) side: Side,
    pub(super) patience: Duration,
    connection: Connection,
    /// Consumes the lock, which a policy with `expires` would delete otherwise.
    _lock_consumer: Option<(Consumer, Channel)>,
}

impl AmqpClient {
    /// Opens a connection and acquires the lock.
    ///
    /// # Errors
    ///
    /// Fails if the broker is unreachable or denies access, or if another import holds the lock for longer than
    /// `patience`.
    pub(super) async fn open(endpoint: &Endpoint, patience: Duration) -> Result<Self, ImportError> {
        let link = Self::connect(endpoint, patience).await?;
        let channel = link.lock().await?;
        let consuming =
            channel.basic_consume(LOCK.into(), "lock".into(), BasicConsumeOptions::default(), FieldTable::default());
        // A user who may not read the queue still holds the lock.
        let consumer = tokio::time::timeout(patience, consuming).await.ok().and_then(Result::ok);
        Ok(Self { _lock_consumer: consumer.zip(Some(channel)), ..link })
    }

    /// Opens a connection without the lock.
    pub(super) async fn connect(endpoint: &Endpoint, patience: Duration) -> Result<Self, ImportError> {
        let properties = ConnectionProperties::default().with_connection_name("ferrymq ctl import".into());
        let opened = tokio::time::timeout(CONNECT, Connection::connect_uri(endpoint.uri.clone(), properties)).await;
        let connection = match opened {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => return Err(not_opened(endpoint, &error)),
            Err(_) => {
                let reason = format!("{} did not answer within {} s", endpoint.host(), CONNECT.as_secs());
                return Err(ImportError::Lost { side: endpoint.side, reason });
            }
        };
        Ok(Self { side: endpoint.side, patience, connection, _lock_consumer: None })
    }

    async fn lock(&self) -> Result<Channel, ImportError> {
        let began = Instant::now();
        loop {
            let options = QueueDeclareOptions { exclusive: true, ..Default::default() };
            let channel = self.channel().await?;
            let declared = channel.queue_declare(LOCK.into(), options, FieldTable::default()).await;
            match declared {
                Ok(_) => return Ok(channel),
                Err(error) if is_locked(&error) && began.elapsed() < self.patience => tokio::time::sleep(LOOK).await,
                Err(error) if is_locked(&error) => {
                    return Err(ImportError::Silent {
                        side: self.side,
                        what: format!("did not free the exclusive queue '{LOCK}'"),
                        seconds: self.patience.as_secs(),
                        advice: "another import runs, or the connection of one is not given up yet".to_owned(),
                    });
                }
                Err(error) => return Err(self.fault(&format!("the exclusive queue '{LOCK}'"), &error)),
            }
        }
    }

    /// # Errors
    ///
    /// Fails if the connection is lost.
    pub(super) async fn channel(&self) -> Result<Channel, ImportError> {
        self.connection.create_channel().await.map_err(|error| self.fault("a channel", &error))
    }

    /// How many messages and consumers a queue has now.
    ///
    /// # Errors
    ///
    /// Fails if the queue does not exist or the connection is lost.
    pub(super) async fn count(&self, channel: &Channel, queue: &str) -> Result<Count, ImportError> {
        let options = QueueDeclareOptions { passive: true, ..Default::default() };
        let declared = channel.queue_declare(queue.into(), options, FieldTable::default()).await;
        let declared = declared.map_err(|error| self.fault(&format!("queue '{queue}'"), &error))?;
        Ok(Count { messages: declared.message_count().into(), consumers: declared.consumer_count() })
    }

    /// Returns the count once it is stable: the unsettled messages of a lost connection are requeued a moment later.
    ///
    /// # Errors
    ///
    /// As [`count`](Self::count). A count that changes for longer than `patience` is taken as it is.
    pub(super) async fn settled_count(&self, channel: &Channel, queue: &str) -> Result<Count, ImportError> {
        let began = Instant::now();
        let (mut last, mut since) = (self.count(channel, queue).await?, Instant::now());
        while since.elapsed() < SETTLED && began.elapsed() < self.patience {
            tokio::time::sleep(LOOK).await;
            let now = self.count(channel, queue).await?;
            if now != last {
                (last, since) = (now, Instant::now());
            }
        }
        Ok(last)
    }

    /// Returns whether `count` is what RabbitMQ reports, without an error, for a quorum queue whose leader has not
    /// answered within 250 ms (`stat` in its `rabbit_quorum_queue.erl`).
    pub(super) fn may_be_unanswered(&self, count: Count) -> bool {
        self.side == Side::RabbitMq && count == Count::NOTHING
    }

    /// Returns the error for a queue whose leader keeps failing to answer.
    pub(super) fn no_leader(&self, queue: &str) -> ImportError {
        ImportError::Silent {
            side: self.side,
            what: format!("did not count the messages of queue '{queue}'"),
            seconds: self.patience.as_secs(),
            advice: "it may have no leader: look at `rabbitmq-queues quorum_status`".to_owned(),
        }
    }

    /// Returns whether the broker blocks publishing on this connection.
    pub(super) fn is_blocked(&self) -> bool {
        self.connection.status().blocked()
    }

    /// Converts an error of the client library.
    pub(super) fn fault(&self, what: &str, error: &lapin::Error) -> ImportError {
        match refusal(error) {
            Some(reason) => ImportError::Refused { side: self.side, what: what.to_owned(), reason },
            None => ImportError::Lost { side: self.side, reason: error.to_string() },
        }
    }

    /// Closes the connection and waits for the broker's reply.
    pub(super) async fn close(self) {
        // It may be lost already.
        let _ = tokio::time::timeout(Duration::from_secs(5), self.connection.close(200, "done".into())).await;
    }
}

/// Returns the broker's error text if it refused a request. A connection that it closes for its own reasons counts as
/// lost.
fn refusal(error: &lapin::Error) -> Option<String> {
    match error.kind() {
        ErrorKind::ProtocolError(refused) => match refused.kind() {
            AMQPErrorKind::Hard(AMQPHardError::CONNECTIONFORCED | AMQPHardError::INTERNALERROR) => None,
            _ => Some(refused.get_message().to_string()),
        },
        _ => None,
    }
}

fn is_locked(error: &lapin::Error) -> bool {
    matches!(error.kind(), ErrorKind::ProtocolError(refused) if refused.get_id() == 405)
}

fn not_opened(endpoint: &Endpoint, error: &lapin::Error) -> ImportError {
    let refused = |what: String, reason: String| ImportError::Refused { side: endpoint.side, what, reason };
    match refusal(error) {
        Some(text) if text.contains("vhost") => refused(
            format!("virtual host '{}'", endpoint.virtual_host()),
            format!("{text}; name one that is there at the end of the address, with '/' written as %2F"),
        ),
        Some(text) => {
            refused(format!("user '{}'", endpoint.user()), format!("{text}; look at the user's name and password"))
        }
        None => {
            ImportError::Lost { side: endpoint.side, reason: format!("{} cannot be reached: {error}", endpoint.host()) }
        }
    }
}
