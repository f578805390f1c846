//! Programs that read logs, each from an offset of its own.

use std::{num::NonZeroU16, time::Duration};

use ferrymq_core::{Delivery, LogDeclaration, LogPosition, Settlement};
use ferrymq_testkit::{Chance, Event, MessageId};
use tokio::time::Instant;

use super::{Clients, Producer, read};
use crate::{front_end::Ask, world::lock};

/// A log whose messages stay for six hours: longer than a seed lasts, and not as long as a clock is wrong.
pub(crate) const LOG: u32 = 6;
/// A log that lets go of its oldest messages when there are more than so many bytes.
pub(crate) const SHORT_LOG: u32 = 7;
const SHORT_LOG_BYTES: u64 = 20_000;
/// All of a log is read within this time.
const READ_WITHIN: Duration = Duration::from_secs(30);
/// For so long it is read in any case.
const READ_AT_LEAST: Duration = Duration::from_secs(1);

/// What a queue keeps, where it is a log.
pub(super) fn kept(queue: u32) -> Option<LogDeclaration> {
    match queue {
        LOG => Some(LogDeclaration { age: Some(Duration::from_secs(6 * 3600)), bytes: None }),
        SHORT_LOG => Some(LogDeclaration { age: None, bytes: Some(SHORT_LOG_BYTES) }),
        _ => None,
    }
}

impl Clients {
    /// Reads a log, now and then over another connection: goes on where it was then, or begins anew.
    pub(crate) async fn read(self, log: u32, mut chance: Chance) {
        // One that lets go of messages by itself does so at any time.
        let may_let_go = || {
            if log == SHORT_LOG {
                self.record(Event::Purged { queue: log });
            }
        };
        may_let_go();
        let (program, mut next) = (self.number(), 0);
        self.served.serve(program, log);
        while !self.is_to_stop() {
            let until = Instant::now() + chance.millis(500, 8000);
            let goes_on = || !self.is_to_stop() && Instant::now() < until;
            let from = if chance.one_in(4) { 0 } else { next };
            next = self.read_from((log, from), Some(program), &mut chance, goes_on).await;
            tokio::time::sleep(chance.millis(1, 300)).await;
        }
        may_let_go();
    }

    /// Reads a log from its beginning, until all has come that was confirmed, or time is over.
    pub(crate) async fn read_whole(&self, log: u32, chance: &mut Chance) {
        let began = Instant::now();
        let misses = || lock(&self.history).missing().iter().any(|(queue, _)| *queue == log);
        // For a while also where others have read all: it is to be there still.
        let goes_on = || began.elapsed() < READ_AT_LEAST || (began.elapsed() < READ_WITHIN && misses());
        while goes_on() {
            self.read_from((log, 0), None, chance, goes_on).await;
            tokio::time::sleep(chance.millis(1, 100)).await;
        }
    }

    /// Reads a log from an offset on; gives the offset that comes next.
    async fn read_from(
        &self,
        (log, from): (u32, u64),
        program: Option<u64>,
        chance: &mut Chance,
        goes_on: impl Fn() -> bool,
    ) -> u64 {
        let Some((_, connection)) = self.connect(chance) else { return from };
        let mut producer = Producer::new(self, connection);
        let prefetch = NonZeroU16::new(1 + chance.below(50) as u16);
        producer.declare(log).await;
        if producer.subscribe_from(log, prefetch, Some(LogPosition::Offset(from))).await.is_none() {
            return from;
        }
        let (reader, mut next) = (self.number(), from);
        self.record(Event::Reads { reader, from });
        while producer.is_served() && goes_on() {
            producer.listen(chance.millis(1, 80)).await;
            for Delivery { id, message, .. } in std::mem::take(&mut producer.arrived) {
                let offset = id.message;
                // What cannot be read was never sent.
                let none = MessageId { producer: u64::MAX, sequence: offset };
                let message = read(&message.body).filter(|(queue, _)| *queue == log).map_or(none, |(_, found)| found);
                self.record(Event::Read { queue: log, message, offset, reader });
                if let Some(program) = program {
                    self.served.serve(program, log);
                }
                producer.connection.tell(Ask::Settle(vec![id], Settlement::Accept));
                next = offset + 1;
            }
        }
        next
    }
}
