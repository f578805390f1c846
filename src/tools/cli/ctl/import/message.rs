//! A message read from either broker, in the form that FerryMQ accepts.

use lapin::{
    BasicProperties,
    message::Delivery,
    protocol::basic::gen_properties,
    types::{AMQPValue, FieldTable, ShortString},
};
use serde::{Deserialize, Serialize};

use super::digest::Digest;

/// The headers that RabbitMQ's quorum queues add on redelivery. They do not come from the publisher.
const ADDED: [&str; 2] = [DELIVERIES, "x-acquired-count"];
/// The header with the delivery count.
const DELIVERIES: &str = "x-delivery-count";
/// The header with further routing keys. It is kept, because they also route the message's dead letter.
const CC: &str = "CC";
/// The header with hidden routing keys. FerryMQ removes it, so a message with it would be read back with another digest.
const BCC: &str = "BCC";

/// How many messages were moved without something that FerryMQ does not take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Without {
    /// `expiration`: their dead letters would be lost in FerryMQ.
    pub(super) expiration: u64,
    /// `user-id`, if it names a user other than the importing one.
    pub(super) user: u64,
    /// The header `BCC`, or a `CC` that is not an array.
    pub(super) copies: u64,
}

impl Without {
    pub(super) fn add(&mut self, other: Self) {
        self.expiration += other.expiration;
        self.user += other.user;
        self.copies += other.copies;
    }
}

/// A message in flight.
#[derive(Debug)]
pub(super) struct Message {
    /// Its delivery tag on the channel that read it.
    pub(super) tag: u64,
    /// Whether it was delivered before.
    pub(super) redelivered: bool,
    pub(super) exchange: ShortString,
    pub(super) routing_key: ShortString,
    pub(super) properties: BasicProperties,
    pub(super) body: Vec<u8>,
    /// The digest of routing key, properties and body, as FerryMQ stores them.
    pub(super) digest: Digest,
    pub(super) without: Without,
    /// The number of earlier deliveries, if its queue counts them.
    pub(super) deliveries: u64,
}

/// Returns the number of earlier deliveries, if the queue counts them.
pub(super) fn deliveries_of(delivery: &Delivery) -> u64 {
    let counted = delivery.properties.headers().as_ref().and_then(|headers| headers.inner().get(DELIVERIES));
    // A queue that has counted a delivery sets `redelivered` on the next one. Without the flag, the header came from
    // the publisher.
    counted.filter(|_| delivery.redelivered).map_or(0, whole)
}

impl Message {
    /// Converts `delivery` into a message that `user` may publish to FerryMQ. A message read back from FerryMQ loses
    /// nothing.
    pub(super) fn new(delivery: Delivery, user: &str, keeps_expiration: bool) -> Self {
        let (mut properties, mut without) = taken(&delivery.properties, user);
        // Writing what has no length of its own into memory cannot fail.
        let written = postcard::to_stdvec(&properties).unwrap_or_default();
        let digest = Digest::of(&[delivery.routing_key.as_str().as_bytes(), &written, &delivery.data]);
        // An empty header table is kept but not hashed: once RabbitMQ has added headers, it looks the same as no table.
        if delivery.properties.headers().as_ref().is_some_and(|headers| headers.inner().is_empty()) {
            properties = properties.with_headers(FieldTable::default());
        }
        // The expiration is not hashed either, because `keeps_expiration` can change between runs.
        match delivery.properties.expiration() {
            Some(expiration) if keeps_expiration => properties = properties.with_expiration(expiration.clone()),
            Some(_) => without.expiration = 1,
            None => {}
        }
        Self {
            deliveries: deliveries_of(&delivery),
            tag: delivery.delivery_tag,
            redelivered: delivery.redelivered,
            exchange: delivery.exchange,
            routing_key: delivery.routing_key,
            properties,
            body: delivery.data,
            digest,
            without,
        }
    }

    /// Returns whether it came by the default exchange, and that would route it to `queue` alone.
    pub(super) fn names_only(&self, queue: &str) -> bool {
        let has_cc = self.properties.headers().as_ref().is_some_and(|headers| headers.inner().contains_key(CC));
        self.exchange.as_str().is_empty() && self.routing_key.as_str() == queue && !has_cc
    }

    /// Bytes of its body.
    pub(super) fn bytes(&self) -> u64 {
        u64::try_from(self.body.len()).unwrap_or(u64::MAX)
    }

    /// Checks, with the broker's own rules, that FerryMQ accepts the message from `user`.
    ///
    /// # Errors
    ///
    /// The reason for the refusal.
    pub(super) fn check(&self, user: &str) -> Result<(), String> {
        let written = gen_properties::<Vec<u8>>(&self.properties)(Vec::<u8>::new().into());
        let properties = written.map_err(|error| format!("its properties cannot be written: {error}"))?.write;
        ferrymq_server::check_publish(self.routing_key.as_str(), properties.into(), self.bytes(), user)
    }
}

/// Returns the value of an integer of any width, or 0 for other types.
fn whole(value: &AMQPValue) -> u64 {
    let number = match value {
        AMQPValue::ShortShortInt(number) => i64::from(*number),
        AMQPValue::ShortShortUInt(number) => i64::from(*number),
        AMQPValue::ShortInt(number) => i64::from(*number),
        AMQPValue::ShortUInt(number) => i64::from(*number),
        AMQPValue::LongInt(number) => i64::from(*number),
        AMQPValue::LongUInt(number) => i64::from(*number),
        AMQPValue::LongLongInt(number) => *number,
        _ => 0,
    };
    u64::try_from(number).unwrap_or(0)
}

/// Returns the properties that FerryMQ accepts, without `expiration`, and without the header table if it ends up empty.
fn taken(given: &BasicProperties, user: &str) -> (BasicProperties, Without) {
    let mut without = Without::default();
    let mut taken = BasicProperties::default();
    let headers = given.headers().as_ref().map(|headers| headers_taken(headers, &mut without));
    macro_rules! keep {
        ($($property:ident with $set:ident),*) => {
            $(if let Some(value) = given.$property().clone() {
                taken = taken.$set(value);
            })*
        };
    }
    keep!(
        content_type with with_content_type, content_encoding with with_content_encoding,
        delivery_mode with with_delivery_mode, priority with with_priority,
        correlation_id with with_correlation_id, reply_to with with_reply_to, message_id with with_message_id,
        timestamp with with_timestamp, kind with with_type, app_id with with_app_id, cluster_id with with_cluster_id
    );
    if let Some(headers) = headers.filter(|headers| !headers.inner().is_empty()) {
        taken = taken.with_headers(headers);
    }
    match given.user_id() {
        Some(own) if own.as_str() == user => taken = taken.with_user_id(own.clone()),
        Some(_) => without.user = 1,
        None => {}
    }
    (taken, without)
}

fn headers_taken(given: &FieldTable, without: &mut Without) -> FieldTable {
    let mut taken = FieldTable::default();
    for (name, value) in given {
        if name.as_str() == BCC || (name.as_str() == CC && !matches!(value, AMQPValue::FieldArray(_))) {
            without.copies = 1;
        } else if !ADDED.contains(&name.as_str()) {
            taken.insert(name.clone(), value.clone());
        }
    }
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(properties: BasicProperties) -> Message {
        let mut delivery = Delivery::mock(1, "".into(), "key".into(), false, b"body".to_vec());
        delivery.properties = properties;
        Message::new(delivery, "mover", true)
    }

    fn headers(names: &[&str]) -> FieldTable {
        let mut table = FieldTable::default();
        for name in names {
            table.insert((*name).into(), AMQPValue::LongLongInt(7));
        }
        table
    }

    #[test]
    fn all_properties_are_kept() {
        let all = BasicProperties::default()
            .with_content_type("a".into())
            .with_content_encoding("b".into())
            .with_headers(headers(&["n", "x-death"]))
            .with_delivery_mode(2)
            .with_priority(3)
            .with_expiration("1000".into())
            .with_correlation_id("c".into())
            .with_reply_to("d".into())
            .with_message_id("e".into())
            .with_timestamp(4)
            .with_type("f".into())
            .with_user_id("mover".into())
            .with_app_id("g".into())
            .with_cluster_id("h".into());
        let message = message(all.clone());
        assert_eq!((message.properties, message.without), (all, Without::default()));
    }

    #[test]
    fn a_message_keeps_the_cc_keys_that_route_its_dead_letter() {
        let mut table = FieldTable::default();
        table.insert("CC".into(), AMQPValue::FieldArray(vec![AMQPValue::LongString("audit".into())].into()));
        let given = BasicProperties::default().with_headers(table);
        let copied = message(given.clone());
        assert!(message(BasicProperties::default()).names_only("key"));
        assert!(!copied.names_only("key"), "the default exchange would route it to `audit` again");
        assert_eq!(copied.check("mover"), Ok(()));
        assert_eq!((copied.properties, copied.without), (given, Without::default()));
    }

    #[test]
    fn what_is_not_carried_over_is_left_out_and_counted() {
        let given = BasicProperties::default()
            .with_expiration("1000".into())
            .with_user_id("billing".into())
            .with_headers(headers(&["CC", "BCC", "n"]));
        let mut delivery = Delivery::mock(1, "".into(), "key".into(), false, b"body".to_vec());
        delivery.properties = given.clone();
        let (kept, message) = (message(given), Message::new(delivery, "mover", false));
        assert_eq!(kept.digest, message.digest);
        assert_eq!(message.properties, BasicProperties::default().with_headers(headers(&["n"])));
        assert_eq!(message.without, Without { expiration: 1, user: 1, copies: 1 });
    }

    #[test]
    fn it_is_known_beforehand_what_ferrymq_does_not_take() {
        let plain = || message(BasicProperties::default());
        let with = |name: &str, value: AMQPValue| {
            let mut table = FieldTable::default();
            table.insert(name.into(), value);
            message(BasicProperties::default().with_headers(table))
        };
        let deep = (0..33).fold(AMQPValue::Void, |inner, _| AMQPValue::FieldArray(vec![inner].into()));
        for (refused, why) in [
            (Message { routing_key: "a\nb".into(), ..plain() }, "control character"),
            (Message { routing_key: "a\0".into(), ..plain() }, "control character"),
            (Message { body: vec![0; (16 << 20) + 1], ..plain() }, "larger than"),
            (with("deep", deep), "nested deeper"),
            (with("long", AMQPValue::LongString("x".repeat(128 << 10).as_str().into())), "frame too large"),
        ] {
            let said = refused.check("mover").unwrap_err();
            assert!(said.contains(why), "{why}: {said}");
        }
        for fit in [
            Message { body: vec![0; 16 << 20], ..plain() },
            with("x-partition", AMQPValue::LongString("eu-west".into())),
            with("CC", AMQPValue::Void),
            message(BasicProperties::default().with_user_id("mover".into()).with_expiration("1".into())),
        ] {
            assert_eq!(fit.check("mover"), Ok(()));
        }
    }

    #[test]
    fn a_message_that_is_handed_out_again_has_the_digest_that_it_had() {
        let first = message(BasicProperties::default());
        let again =
            message(BasicProperties::default().with_headers(headers(&["x-delivery-count", "x-acquired-count"])));
        assert_eq!(first.digest, again.digest);
        let other = message(BasicProperties::default().with_headers(headers(&["n"])));
        assert_ne!(first.digest, other.digest);
    }

    #[test]
    fn a_count_of_deliveries_is_believed_only_of_a_message_that_was_handed_out_before() {
        let counted = |redelivered: bool, names: &[&str]| {
            let mut delivery = Delivery::mock(1, "".into(), "key".into(), redelivered, b"body".to_vec());
            delivery.properties = BasicProperties::default().with_headers(headers(names));
            Message::new(delivery, "mover", true).deliveries
        };
        assert_eq!(counted(true, &[DELIVERIES]), 7);
        assert_eq!(counted(true, &[]), 0);
        assert_eq!(counted(false, &[DELIVERIES]), 0, "a program has published it again with the headers that it got");
    }

    #[test]
    fn a_message_with_an_empty_table_of_headers_is_known_when_it_comes_again() {
        let empty = BasicProperties::default().with_headers(headers(&[]));
        let first = message(empty.clone());
        let again = message(BasicProperties::default().with_headers(headers(&["x-delivery-count"])));
        assert_eq!((first.digest, first.properties), (again.digest, empty));
    }
}
