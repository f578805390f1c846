//! Reads a queue in order, a slice at a time. The caller settles the messages.
//!
//! Each slice has its own consumer, which is cancelled before the slice is processed. The broker keeps the unsettled
//! messages and delivers no more than requested. So memory is bounded by one slice, even if nothing is settled until
//! the end, and any message marked as redelivered was in the slice that was in flight.
//!
//! Invariant: everything that RabbitMQ delivered on the channel before a slice's last message is in that slice or an
//! earlier one, so acknowledging up to that message never removes an unread one.

use std::time::{Duration, Instant};

use futures::StreamExt;
use lapin::{
    Channel, ErrorKind,
    message::Delivery,
    options::{BasicConsumeOptions, BasicNackOptions, BasicQosOptions},
    types::FieldTable,
};

use super::{ImportError, link::AmqpClient, side::Side};

/// After this long without a delivery, the reader checks whether the queue has messages.
const IDLE: Duration = Duration::from_millis(200);

/// The delivery tags of a channel of RabbitMQ, which count from 1 across all of its consumers.
#[derive(Default)]
struct Tags {
    last: u64,
}

impl Tags {
    /// Checks and records the tags of the next slice.
    ///
    /// # Errors
    ///
    /// Fails if a tag is skipped: a quorum queue before RabbitMQ 3.10 can deliver after `cancel-ok`, and the client
    /// library silently drops that delivery. This counts as a lost connection, because closing the connection requeues
    /// those messages.
    fn follow(&mut self, queue: &str, tags: impl IntoIterator<Item = u64>) -> Result<(), ImportError> {
        for tag in tags {
            if tag != self.last + 1 {
                let reason = format!("it handed out messages of queue '{queue}' that did not arrive");
                return Err(ImportError::Lost { side: Side::RabbitMq, reason });
            }
            self.last = tag;
        }
        Ok(())
    }
}

/// Reads one queue.
pub(super) struct Reader<'a> {
    link: &'a AmqpClient,
    channel: Channel,
    queue: &'a str,
    slices: u64,
    is_stalled: bool,
    /// The number of messages that are known to exist and have not arrived yet.
    due: u64,
    tags: Tags,
}

impl<'a> Reader<'a> {
    /// # Errors
    ///
    /// Fails if the connection is lost.
    pub(super) async fn new(link: &'a AmqpClient, queue: &'a str) -> Result<Self, ImportError> {
        Ok(Self {
            link,
            channel: link.channel().await?,
            queue,
            slices: 0,
            is_stalled: false,
            due: 0,
            tags: Tags::default(),
        })
    }

    /// The channel that deliveries are settled on. Nothing else may get or consume on it.
    pub(super) fn channel(&self) -> &Channel {
        &self.channel
    }

    /// Returns whether FerryMQ has more messages but delivered none within the link's timeout. That happens when it has
    /// no memory for more unsettled messages.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Makes the reader wait for `messages` deliveries, up to the link's timeout, even if the ready count is 0. A
    /// quorum queue's leader reports 0 once it has sent the last messages, which may still be in flight.
    pub(super) fn count_on(&mut self, messages: u64) {
        self.due = messages;
    }

    /// Returns the next messages: fewer than `most` only if there are no more, or the reader [is
    /// stalled](Self::is_stalled). Calls `note` for each as it arrives.
    ///
    /// # Errors
    ///
    /// Fails if the connection is lost, consuming is refused, a message is unreadable, or `note` fails. Also fails if
    /// RabbitMQ has messages but delivers none, or if some of its deliveries did not arrive.
    pub(super) async fn slice(
        &mut self,
        most: u16,
        mut note: impl FnMut(&Delivery) -> Result<(), ImportError>,
    ) -> Result<Vec<Delivery>, ImportError> {
        let fault = |error: &lapin::Error| match error.kind() {
            ErrorKind::ParsingError(_) if self.link.side == Side::RabbitMq => {
                ImportError::Unreadable { queue: self.queue.to_owned() }
            }
            _ => self.link.fault(&format!("reading queue '{}'", self.queue), error),
        };
        if most == 0 {
            return Ok(Vec::new());
        }
        self.channel.basic_qos(most, BasicQosOptions::default()).await.map_err(|error| fault(&error))?;
        self.slices += 1;
        let tag = format!("ferrymq-import-{}", self.slices);
        let consume = self.channel.basic_consume(
            self.queue.into(),
            tag.as_str().into(),
            BasicConsumeOptions::default(),
            FieldTable::default(),
        );
        let mut consumer = consume.await.map_err(|error| fault(&error))?;
        let mut slice = Vec::with_capacity(usize::from(most).min(1024));
        let mut last = Instant::now();
        while slice.len() < usize::from(most) {
            match tokio::time::timeout(IDLE, consumer.next()).await {
                Ok(Some(Ok(delivery))) => {
                    note(&delivery)?;
                    slice.push(delivery);
                    self.due = self.due.saturating_sub(1);
                    last = Instant::now();
                }
                Ok(Some(Err(error))) => return Err(fault(&error)),
                Ok(None) => return Err(self.gone()),
                Err(_) => {
                    let count = self.link.count(&self.channel, self.queue).await?;
                    // A real count includes this consumer.
                    let is_answered = !self.link.may_be_unanswered(count);
                    let is_late = last.elapsed() >= self.link.patience;
                    if is_answered && count.messages == 0 && (self.due == 0 || is_late) {
                        self.due = 0;
                        break;
                    }
                    if is_late {
                        if self.link.side == Side::FerryMq {
                            self.is_stalled = true;
                            break;
                        }
                        return Err(if is_answered { self.nothing_comes() } else { self.link.no_leader(self.queue) });
                    }
                }
            }
        }
        self.channel.basic_cancel(tag.as_str().into(), Default::default()).await.map_err(|error| fault(&error))?;
        // Collect the deliveries that were in flight. The prefetch bounds their number.
        while let Some(delivery) = consumer.next().await {
            let delivery = delivery.map_err(|error| fault(&error))?;
            note(&delivery)?;
            slice.push(delivery);
        }
        if self.link.side == Side::RabbitMq {
            self.tags.follow(self.queue, slice.iter().map(|delivery| delivery.delivery_tag))?;
        }
        Ok(slice)
    }

    /// Requeues all unsettled messages.
    pub(super) async fn give_back(self) {
        if self.link.side == Side::FerryMq {
            // Unlike a closed channel, a nack does not count towards the delivery limit.
            let _ = self.channel.basic_nack(0, BasicNackOptions { multiple: true, requeue: true }).await;
        }
        // If the connection is lost, the messages are requeued anyway.
        let _ = self.channel.close(200, "given back".into()).await;
    }

    /// Converts an error that the client library returned while settling.
    pub(super) fn fault(&self, what: &str, error: &lapin::Error) -> ImportError {
        self.link.fault(&format!("{what} of queue '{}'", self.queue), error)
    }

    fn gone(&self) -> ImportError {
        ImportError::Lost { side: self.link.side, reason: format!("it ended reading queue '{}'", self.queue) }
    }

    fn nothing_comes(&self) -> ImportError {
        ImportError::Silent {
            side: self.link.side,
            what: format!("handed out nothing of queue '{}', which has messages,", self.queue),
            seconds: self.link.patience.as_secs(),
            advice: "another consumer may be its single active one, or have a higher priority: stop it".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_behind_a_delivery_that_was_not_read_counts_as_a_lost_connection() {
        let mut tags = Tags::default();
        tags.follow("paid", [1, 2]).unwrap();
        tags.follow("paid", []).unwrap();
        tags.follow("paid", [3]).unwrap();
        assert!(tags.follow("paid", [5, 6]).unwrap_err().is_passing());
        // Also within a slice, and before the first one.
        assert!(Tags::default().follow("paid", [1, 3]).unwrap_err().is_passing());
        assert!(Tags::default().follow("paid", [2]).unwrap_err().is_passing());
    }
}
