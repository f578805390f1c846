//! Turns a message into a dead letter, and detects dead-letter cycles.

use ferrymq_core::{Death, DeathReason, ExchangeName, Message, RoutingKey};

use crate::QueueConfig;

/// The maximum number of deaths per message, and of routing keys per death.
const MAX_DEATHS: usize = 64;
const MAX_KEYS: usize = 16;

/// Returns the dead letter for a message that dies in `queue` at `time`, in milliseconds since 1970. Returns `None` if
/// the queue has no valid dead-letter exchange or key.
#[must_use]
pub fn dead_letter(message: Message, queue: &QueueConfig, reason: DeathReason, time: u64) -> Option<Message> {
    let exchange = ExchangeName::new(queue.attributes.dead_letter_exchange.as_deref()?).ok()?;
    let key = queue.attributes.dead_letter_routing_key.as_deref().map(RoutingKey::new).transpose().ok()?;
    let mut annotations = message.annotations.unwrap_or_default();
    let original_ttl = annotations.ttl.take();
    let deaths = &mut annotations.deaths;
    let known = deaths.iter().position(|death| death.queue == queue.name && death.reason == reason);
    let death = match known.map(|at| deaths.remove(at)) {
        Some(death) => Death { count: death.count.saturating_add(1), ..death },
        None => Death {
            queue: queue.name.clone(),
            reason,
            count: 1,
            time,
            exchange: message.exchange,
            routing_keys: [&message.routing_key].into_iter().chain(&annotations.cc).take(MAX_KEYS).cloned().collect(),
            original_ttl,
            is_first: deaths.is_empty(),
        },
    };
    if deaths.len() >= MAX_DEATHS
        && let Some(oldest) = deaths.iter().rposition(|death| !death.is_first)
    {
        deaths.remove(oldest);
    }
    deaths.insert(0, death);
    annotations.delivery_count = 0;
    if key.is_some() {
        annotations.cc.clear();
        annotations.bcc.clear();
    }
    Some(Message {
        exchange,
        routing_key: key.unwrap_or(message.routing_key),
        annotations: Some(annotations),
        ..message
    })
}

/// Whether routing a dead letter to `target` would loop forever: it has died there, and no consumer has rejected it
/// since. A chain without a rejection that is too long to be remembered counts as a cycle too.
#[must_use]
pub fn is_cycle(letter: &Message, target: &str) -> bool {
    let deaths = letter.annotations.iter().flat_map(|annotations| &annotations.deaths);
    let automatic = deaths.take_while(|death| death.reason != DeathReason::Rejected);
    // One slot is reserved for the first death, however old it is.
    automatic.zip(1..).any(|(death, length)| death.queue.as_str() == target || length >= MAX_DEATHS - 1)
}

#[cfg(test)]
mod tests {
    use DeathReason::{Expired, Rejected};
    use ferrymq_core::{Annotations, QueueAttributes, QueueName, VirtualHostName};

    use super::*;
    use crate::fixture::message;

    fn queue(name: &str, key: Option<&str>) -> QueueConfig {
        let (dead_letter_exchange, dead_letter_routing_key) = (Some("dlx".into()), key.map(Into::into));
        let attributes = QueueAttributes { dead_letter_exchange, dead_letter_routing_key, ..Default::default() };
        QueueConfig {
            revision: 1,
            virtual_host: VirtualHostName::root(),
            name: QueueName::new(name).unwrap(),
            attributes,
        }
    }

    fn after(deaths: &[(&str, DeathReason)]) -> Message {
        deaths.iter().zip(1..).fold(message("m"), |message, ((name, reason), time)| {
            dead_letter(message, &queue(name, None), *reason, time).unwrap()
        })
    }

    #[test]
    fn deaths_count_by_queue_and_reason_with_the_latest_first() {
        let deaths =
            after(&[("a", Rejected), ("b", Expired), ("a", Expired), ("a", Rejected)]).annotations.unwrap().deaths;
        let seen: Vec<_> =
            deaths.iter().map(|death| (death.queue.as_str(), death.count, death.time, death.is_first)).collect();
        assert_eq!(seen, [("a", 2, 1, true), ("a", 1, 3, false), ("b", 1, 2, false)]);
    }

    #[test]
    fn the_original_keys_route_unless_the_queue_has_its_own_and_bcc_is_never_recorded() {
        let key = |key: &str| RoutingKey::new(key).unwrap();
        let annotations =
            Annotations { cc: vec![key("cc")], bcc: vec![key("bcc")], ttl: Some(5), ..Default::default() };
        let message = Message { annotations: annotations.boxed(), ..message("m") };
        for (own, routed_by, further) in [(None, "q", 1), (Some("own"), "own", 0)] {
            let letter = dead_letter(message.clone(), &queue("a", own), Expired, 1).unwrap();
            assert_eq!((letter.exchange.as_str(), letter.routing_key.as_str()), ("dlx", routed_by));
            let Annotations { cc, bcc, ttl, deaths, .. } = *letter.annotations.unwrap();
            assert_eq!((cc.len(), bcc.len(), ttl, deaths[0].original_ttl), (further, further, None, Some(5)));
            assert_eq!(deaths[0].routing_keys, [key("q"), key("cc")]);
        }
    }

    #[test]
    fn a_cycle_with_a_rejection_in_it_is_none() {
        let to_a = |deaths: &[_]| is_cycle(&after(deaths), "a");
        assert!(to_a(&[("a", Expired)]) && to_a(&[("c", Rejected), ("a", Expired), ("b", Expired)]));
        assert!(!to_a(&[("a", Rejected), ("b", Expired)]) && !to_a(&[("a", Expired), ("b", Rejected)]));
        assert!(!to_a(&[("b", Expired)]));
    }

    #[test]
    fn a_long_chain_keeps_its_first_death_and_ends() {
        let names: Vec<String> = (0..100).map(|number| number.to_string()).collect();
        let mut chain: Vec<_> = names.iter().map(|name| (name.as_str(), Expired)).collect();
        chain[0].1 = Rejected;
        let letter = after(&chain);
        assert!(is_cycle(&letter, "1"));
        let deaths = letter.annotations.unwrap().deaths;
        assert_eq!((deaths.len(), deaths[MAX_DEATHS - 1].is_first), (MAX_DEATHS, true));
    }
}
