//! Keeps dead letters from going round, and from multiplying among queues that dead-letter to each other.

use ferrymq_core::{ExchangeKind, Message};
use ferrymq_queue::is_cycle;

use crate::{Catalogue, Target};

impl Catalogue {
    /// Removes the queues that a dead letter must not go to from those that it was routed to.
    pub fn end_cycles(&self, host: &str, letter: &Message, queues: &mut Vec<Target>) {
        let routed = queues.len();
        queues.retain(|(queue, _)| !self.queue_by_id(*queue).is_some_and(|(_, name, _)| is_cycle(letter, name)));
        // It has gone from one of these queues to another, and the rest got their copies then. If those that dead-letter here got
        // more, a copy would pass through them in every possible order.
        if routed - queues.len() >= 2 && self.repeats_route(host, letter) {
            let exchange = Some(letter.exchange.as_str());
            queues.retain(|(queue, _)| {
                self.configuration(*queue).is_none_or(|it| it.attributes.dead_letter_exchange.as_deref() != exchange)
            });
        }
    }

    /// Whether a dead letter leaves its queue by the route that it came by.
    fn repeats_route(&self, host: &str, letter: &Message) -> bool {
        let Some(annotations) = &letter.annotations else { return false };
        let Some(death) = annotations.deaths.first().filter(|death| death.exchange == letter.exchange) else {
            return false;
        };
        match self.exchange(host, letter.exchange.as_str()).map(|exchange| exchange.kind) {
            Some(ExchangeKind::Fanout) => true,
            // Its bindings may match the last death, which is another one each time.
            Some(ExchangeKind::Headers) => false,
            // A dead letter keeps its further keys or loses them, and never gains one.
            _ => death.routing_keys.first() == Some(&letter.routing_key),
        }
    }
}
