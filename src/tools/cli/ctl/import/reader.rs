//! Reads a queue in order, a slice at a time, and leaves open what becomes of the messages.
//!
//! Each slice has a consumer of its own, which is gone before the slice is worked on: the broker holds what was read and
//! not settled, and hands out no more than was asked for. So memory is bounded by one slice, also where nothing is settled
//! until the end, and whatever is marked as handed out before was in the slice that was under way.
//!
//! Invariant: all that RabbitMQ handed out on the channel before a slice's last message is in that slice or an earlier one, so
//! that to acknowledge up to there takes nothing that was not read.

use std::time::{Duration, Instant};

use futures::StreamExt;
use lapin::{
    Channel, ErrorKind,
    message::Delivery,
    options::{BasicConsumeOptions, BasicNackOptions, BasicQosOptions},
    types::FieldTable,
};

use super::{ImportError, link::Link, side::Side};

/// Without a message for so long, it is looked whether there are any.
const IDLE: Duration = Duration::from_millis(200);

/// The delivery tags of a channel of RabbitMQ, which count from 1 across all of its consumers.
#[derive(Default)]
struct Tags {
    last: u64,
}

impl Tags {
    /// Takes those of the next slice.
    ///
    /// # Errors
    ///
    /// Where one is left out: a quorum queue before RabbitMQ 3.10 can deliver after `cancel-ok`, and the client library drops
    /// that without a word. It counts as a lost connection, as to close that gives those messages back.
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

/// A queue that is read.
pub(super) struct Reader<'a> {
    link: &'a Link,
    channel: Channel,
    queue: &'a str,
    slices: u64,
    is_stalled: bool,
    /// Messages that are known to be there, and have not come yet.
    due: u64,
    tags: Tags,
}

impl<'a> Reader<'a> {
    /// # Errors
    ///
    /// Where the connection is lost.
    pub(super) async fn new(link: &'a Link, queue: &'a str) -> Result<Self, ImportError> {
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

    /// Whether FerryMQ has more messages and handed out none within the link's patience, as it does where it has no memory
    /// for more that are not settled.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// So many are waited for as long as the link's patience, also where none is counted as ready: a quorum queue's leader
    /// counts none once it has handed out the last ones, which may still be on their way.
    pub(super) fn count_on(&mut self, messages: u64) {
        self.due = messages;
    }

    /// The next messages; fewer than `most` only where there are no more, or it [is stalled](Self::is_stalled). Each is shown
    /// to `note` as it comes.
    ///
    /// # Errors
    ///
    /// Where the connection is lost, reading is refused, a message cannot be read, or RabbitMQ has messages and none
    /// comes, or handed out some that did not arrive; those of `note`.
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
                    // A true count has this consumer in it.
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
        // What was on its way; the prefetch bounds it.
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

    /// Gives back all that was read and not settled.
    pub(super) async fn give_back(self) {
        if self.link.side == Side::FerryMq {
            // Unlike a closed channel, a nack does not count towards the delivery limit.
            let _ = self.channel.basic_nack(0, BasicNackOptions { multiple: true, requeue: true }).await;
        }
        // Where the connection is lost, that gives it back.
        let _ = self.channel.close(200, "given back".into()).await;
    }

    /// What an error of the client library means, where it comes of settling.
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
