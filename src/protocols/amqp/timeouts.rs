//! Consumer timeouts: deliveries that stay unsettled for too long go back to their queues.
//!
//! A delivery reads neither the clock nor the catalogue. A connection with unsettled deliveries checks them about once
//! a second, and a delivery's timeout starts at the first check after it. So a timeout is never early, and at most two
//! checks late.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    pin::Pin,
    task::Context,
    time::Duration,
};

use ferrymq_core::{ConsumerId, Session, Settlement};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, Sleep, sleep_until},
};

use crate::{
    connection::{Connection, Then},
    fault::Exception,
};

/// For every this many deliveries that a check scans, the next check is delayed by one more second.
const DELIVERIES_A_SECOND: usize = 2048;
/// The maximum added delay, in seconds.
const LONGEST_PAUSE: usize = 59;

/// The time of day with which deliveries are stamped, for people to see. Checks and writes advance it.
#[derive(Debug, Default)]
pub(crate) struct CoarseClock {
    /// Seconds since 1970.
    pub(crate) seconds: u32,
    stale_at: Option<Instant>,
}

impl CoarseClock {
    /// Reads the system's clock if `recent`, which the caller knows anyway, shows that a second has passed.
    pub(crate) fn advance(&mut self, recent: Instant) {
        if self.stale_at.is_none_or(|stale_at| recent >= stale_at) {
            self.seconds = u32::try_from(ferrymq_overseer::now() / 1000).unwrap_or(u32::MAX);
            self.stale_at = Some(recent + Duration::from_secs(1));
        }
    }
}

/// The timer of a connection's checks.
#[derive(Debug, Default)]
pub(crate) struct Timeouts {
    timer: Option<Pin<Box<Sleep>>>,
    /// The time of the next check, as the total seconds that the timer will have run.
    next_check: u32,
    pub(crate) clock: CoarseClock,
}

impl Timeouts {
    /// Returns the time at which the timeout of a new delivery starts, and makes sure that it is checked.
    pub(crate) fn start(&mut self) -> u32 {
        if self.timer.is_none() {
            self.check_in(1);
        }
        self.next_check
    }

    fn check_in(&mut self, seconds: u32) {
        self.next_check = self.next_check.saturating_add(seconds);
        let now = Instant::now();
        self.clock.advance(now);
        self.timer = Some(Box::pin(sleep_until(now + Duration::from_secs(seconds.into()))));
    }
}

impl<'a, S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'a, S, T> {
    /// Enforces the timeouts when it is time. It must not be called while a frame is handled.
    pub(crate) fn poll_timeouts(&mut self, cx: &mut Context<'_>) {
        if self.timeouts.timer.take_if(|timer| timer.as_mut().poll(cx).is_ready()).is_none() {
            return;
        }
        let now = self.timeouts.next_check;
        let unsettled: usize = self.channels.open().map(|channel| channel.unsettled.len()).sum();
        if unsettled == 0 {
            return;
        }
        self.timeouts.check_in(1 + (unsettled / DELIVERIES_A_SECOND).min(LONGEST_PAUSE) as u32);
        for number in self.channels.with_unsettled() {
            // The client may have sent an acknowledgement that the broker has not processed yet.
            if !self.is_deaf() && !self.channels.is_busy(number) {
                self.check_timeouts(number, now);
            }
        }
        // The new timer has to be polled, and there may be something to write.
        cx.waker().wake_by_ref();
    }

    fn check_timeouts(&mut self, number: u16, now: u32) {
        let Some(channel) = self.channels.get(number) else { return };
        // A transaction must not commit its publishes without the acknowledgements that belong to them.
        let can_cancel = self.peer.consumer_cancel_notify && channel.transaction.is_none();
        let (mut of_queues, mut late, mut closing) = (BTreeMap::new(), BTreeSet::new(), None);
        // A log consumer withholds no messages from others.
        for sent in channel.unsettled.iter().filter(|sent| sent.since < now && sent.id.reader.is_none()) {
            let consumer = sent.consumer.and_then(|id| channel.consumers.get(&id));
            let of_queue = || *of_queues.entry(sent.id.queue).or_insert_with(|| self.session.consumer_timeout(sent.id));
            let timeout = consumer.and_then(|consumer| consumer.timeout).or_else(of_queue);
            if timeout.is_none_or(|timeout| Duration::from_secs((now - sent.since).into()) < timeout) {
                continue;
            }
            if can_cancel && consumer.is_some() {
                late.extend(sent.consumer);
            } else {
                closing = timeout;
            }
        }
        if let Some(timeout) = closing {
            channel.unsettled.is_excused = true;
            self.close_timed_out(number, timeout);
        } else if !late.is_empty() {
            self.cancel_timed_out(number, &late);
        }
    }

    /// Closes the channel by injecting a failed request.
    fn close_timed_out(&mut self, number: u16, timeout: Duration) {
        let ms = timeout.as_millis();
        let sentence = format!("delivery acknowledgement on channel {number} timed out. Timeout value used: {ms} ms");
        let failed: Then<'a, S, T> = Box::new(|_| Err(Exception::precondition(sentence).into()));
        self.requests.push(number, Box::pin(ready(failed)), None);
        self.channels.waits(number);
    }

    /// Cancels consumers, and requeues all that they have.
    fn cancel_timed_out(&mut self, number: u16, late: &BTreeSet<ConsumerId>) {
        self.settle_rejections();
        let Some(channel) = self.channels.get(number) else { return };
        let mut back = channel.unsettled.revoke(|consumer| late.contains(&consumer));
        let revoked = back.len();
        for consumer in late {
            // The call itself detaches the consumer. Nobody needs to wait to learn whether its queue is deleted.
            drop(self.session.cancel(*consumer));
            // Remove its held-back deliveries now, or they would take the capacity that was just freed.
            back.extend(channel.held.take_of(*consumer).iter().map(|delivery| delivery.id));
            if let Some(consumer) = channel.consumers.get(consumer) {
                let (user, queue) = (&self.peer.user, &consumer.queue);
                tracing::info!(%user, %queue, "cancelling a consumer: it did not acknowledge within its timeout");
            }
        }
        self.settle_later(Settlement::Requeue, |ids| ids.extend(back));
        self.settled(number, revoked);
        for consumer in late {
            self.on_consumer_gone(number, *consumer);
        }
    }
}
