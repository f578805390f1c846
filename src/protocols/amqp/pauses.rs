//! The consumers of a channel are paused while its shared prefetch is used up.
//!
//! Leaders count for each consumer alone: they would go on handing out messages that wait here, where nobody else finds them,
//! for as long as the client is busy. What has come already waits for room, or goes back by `stalls.rs`.

use std::{collections::BTreeMap, pin::Pin, task::Context, time::Duration};

use ferrymq_core::Session;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, Sleep, sleep},
};

use crate::{connection::Connection, keeping::limit_consumers, methods::basic_qos::count_limits};

/// Consumers that were resumed are not paused again for so long. So each queue has its turn, also one that has to read its
/// message first, and a client that settles quickly costs leaders next to nothing.
const RESUMED_FOR: Duration = Duration::from_secs(1);
/// How often it is looked whose time that is over.
const LOOK: Duration = Duration::from_millis(250);

/// The channels of a connection that are not to be paused yet.
#[derive(Debug, Default)]
pub(crate) struct Resumed {
    /// Until when, by number.
    until: BTreeMap<u16, Instant>,
    look: Option<Pin<Box<Sleep>>>,
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Pauses the consumers of a channel that is full, and resumes those of one that is so no more.
    pub(crate) fn pause_or_resume(&mut self, number: u16) {
        let Some(channel) = self.channels.get(number) else { return };
        let (is_full, consumers) = (channel.is_full(), channel.consumers.len());
        if channel.is_paused == is_full {
            return;
        }
        if channel.is_paused {
            channel.is_paused = false;
            limit_consumers(channel, self.session);
            // Leaders were told of each twice.
            let until = Instant::now() + RESUMED_FOR + count_limits(self, 2 * consumers);
            self.resumed.until.insert(number, until);
            return;
        }
        // One alone is stopped by its own limit, unless something else has taken its room.
        if (consumers > 1 || !channel.held.is_empty()) && !self.resumed.until.contains_key(&number) {
            channel.is_paused = true;
            self.stalls.paused.insert(number);
            for (id, _) in channel.consumers.iter().filter(|(_, consumer)| !consumer.no_ack) {
                self.session.pause(*id);
            }
        }
    }

    /// Pauses channels that have become full since they were resumed, once it is time. Places are kept no longer than that.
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
                    // What waited behind them is to be written.
                    cx.waker().wake_by_ref();
                }
                self.pause_or_resume(number);
            }
        }
    }
}
