//! The consumers of a channel are paused while its shared prefetch is used up.
//!
//! Leaders track limits only per consumer. They would keep dispatching messages that then wait here, unavailable to
//! other consumers, for as long as the client is busy. Deliveries that have already arrived are held back, or requeued
//! by `stalls.rs`.

use std::{collections::BTreeMap, pin::Pin, task::Context, time::Duration};

use ferrymq_core::Session;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, Sleep, sleep},
};

use crate::{connection::Connection, keeping::limit_consumers, methods::basic_qos::count_limits};

/// The minimum time before resumed consumers are paused again. So every queue gets a turn, even one that must read its
/// message first, and a client that settles quickly costs leaders almost nothing.
const RESUMED_FOR: Duration = Duration::from_secs(1);
/// How often to check for channels whose minimum time is over.
const LOOK: Duration = Duration::from_millis(250);

/// A connection's recently resumed channels, which must not be paused yet.
#[derive(Debug, Default)]
pub(crate) struct Resumed {
    /// The earliest time for a pause, by channel number.
    until: BTreeMap<u16, Instant>,
    look: Option<Pin<Box<Sleep>>>,
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Pauses a channel's consumers if its shared prefetch is used up, and resumes them once it is not.
    pub(crate) fn pause_or_resume(&mut self, number: u16) {
        let Some(channel) = self.channels.get(number) else { return };
        let (is_full, consumers) = (channel.is_full(), channel.consumers.len());
        if channel.is_paused == is_full {
            return;
        }
        if channel.is_paused {
            channel.is_paused = false;
            limit_consumers(channel, self.session);
            // Leaders were notified twice per consumer: to pause and to resume.
            let until = Instant::now() + RESUMED_FOR + count_limits(self, 2 * consumers);
            self.resumed.until.insert(number, until);
            return;
        }
        // A single consumer is stopped by its own limit, unless something else has used up the prefetch.
        if (consumers > 1 || !channel.held.is_empty()) && !self.resumed.until.contains_key(&number) {
            channel.is_paused = true;
            self.stalls.paused.insert(number);
            for (id, _) in channel.consumers.iter().filter(|(_, consumer)| !consumer.no_ack) {
                self.session.pause(*id);
            }
        }
    }

    /// Pauses channels that have filled up again, once their minimum time is over. Reserved positions in `held` expire
    /// then too.
    pub(crate) fn poll_resumed(&mut self, cx: &mut Context<'_>) {
        while !self.resumed.until.is_empty() {
            let look = self.resumed.look.get_or_insert_with(|| Box::pin(sleep(LOOK)));
            if look.as_mut().poll(cx).is_pending() {
                return;
            }
            self.resumed.look = None;
            let now = Instant::now();
            let over = self.resumed.until.iter().filter(|(_, until)| **until <= now);
            let over: Vec<u16> = over.map(|(number, _)| *number).collect();
            for number in over {
                self.resumed.until.remove(&number);
                if self.channels.get(number).is_some_and(|channel| channel.held.give_up_places()) {
                    self.deliver_held(number);
                    // Write the deliveries that waited behind the reserved positions.
                    cx.waker().wake_by_ref();
                }
                self.pause_or_resume(number);
            }
        }
    }
}
