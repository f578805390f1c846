//! What comes again is marked, unless its queue's leader was lost together with whoever knew that it had come.
//!
//! Clients do not see who leads. So any broker that is lost, out of reach or stopping may have led, and have taken with it what
//! was handed out. That a message came back is replicated: once it is marked, it stays so whatever is lost.

use std::collections::BTreeMap;

use super::{Broken, Event, History, MessageId};

impl History {
    /// What came again and was not marked, though that is promised. For histories that tell of every broker that is lost or
    /// stops, in that very moment.
    #[must_use]
    pub fn unmarked(&self) -> Vec<Broken> {
        // What came while all was well, and whether it was marked.
        let mut came: BTreeMap<(u32, MessageId), bool> = BTreeMap::new();
        let (mut disturbed, mut stopping, mut broken) = (false, 0_u32, Vec::new());
        for (_, event) in &self.events {
            match *event {
                Event::Delivered { queue, message, consumer, redelivered } => {
                    if !redelivered && came.contains_key(&(queue, message)) {
                        broken.push(Broken::NotMarked { queue, message, consumer });
                    }
                    // Else it may be seen before an earlier delivery, which is held up.
                    if !disturbed && stopping == 0 {
                        *came.entry((queue, message)).or_default() |= redelivered;
                    }
                    continue;
                }
                Event::Order { promised } => disturbed = !promised,
                Event::Stopping { over: false } => stopping += 1,
                Event::Stopping { over: true } => stopping = stopping.saturating_sub(1),
                _ => continue,
            }
            came.retain(|_, marked| *marked);
        }
        broken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: MessageId = MessageId { producer: 1, sequence: 1 };
    const PLAIN: Event = Event::Delivered { queue: 1, message: MESSAGE, consumer: 1, redelivered: false };
    const MARKED: Event = Event::Delivered { queue: 1, message: MESSAGE, consumer: 1, redelivered: true };
    const LOST: Event = Event::Order { promised: false };
    const WELL: Event = Event::Order { promised: true };

    fn unmarked(events: &[Event]) -> usize {
        let mut history = History::default();
        events.iter().for_each(|event| history.record(0, *event));
        history.unmarked().len()
    }

    #[test]
    fn what_comes_again_is_marked_unless_a_broker_was_lost_or_stopped_between() {
        assert_eq!(unmarked(&[PLAIN, MARKED, MARKED]), 0);
        assert_eq!(unmarked(&[PLAIN, PLAIN]), 1);
        assert_eq!(unmarked(&[PLAIN, LOST, PLAIN, WELL, PLAIN]), 0);
        assert_eq!(unmarked(&[LOST, WELL, PLAIN, PLAIN]), 1);
        let [stops, stopped] = [false, true].map(|over| Event::Stopping { over });
        assert_eq!(unmarked(&[LOST, stops, WELL, PLAIN, PLAIN]), 0);
        assert_eq!(unmarked(&[PLAIN, stops, stopped, PLAIN, PLAIN]), 1);
    }

    #[test]
    fn what_was_marked_stays_so_whatever_is_lost() {
        assert_eq!(unmarked(&[MARKED, LOST, PLAIN]), 1);
        assert_eq!(unmarked(&[LOST, MARKED, PLAIN]), 0, "the earlier one was held up");
    }
}
