//! Programs that publish by keys which nobody has bound, and at once after those were bound, mostly at another broker.

use ferrymq_core::{BindingDeclaration, ExchangeName, Message, RoutingKey, Tag};
use ferrymq_testkit::{Chance, Event, MessageId};
use tokio::time::{Instant, timeout};

use super::{ALL, CHANNEL, Clients, PATIENCE, Producer, content, name};
use crate::front_end::Ask;

impl Clients {
    /// Binds a queue that others consume, by one key after the other. Whatever fails: a broker that does not know says nothing.
    pub(crate) async fn bind(self, queue: u32, mut chance: Chance) {
        while !self.is_to_stop() {
            tokio::time::sleep(chance.millis(50, 500)).await;
            if self.does() == ALL {
                self.bind_once(queue, &mut chance).await;
            }
        }
    }

    async fn bind_once(&self, queue: u32, chance: &mut Chance) {
        let (Some((_, binds)), Some((_, publishes))) = (self.connect(chance), self.connect(chance)) else { return };
        let mut producer = Producer::new(self, publishes);
        let source = ExchangeName::new("amq.direct").expect("every virtual host has an exchange of this name");
        let key = RoutingKey::new(format!("key-{}", producer.number)).expect("a short word is a routing key");
        let binding =
            BindingDeclaration { source, queue: name(queue), routing_key: key.clone(), arguments: <_>::default() };
        // Not among what was sent: it is never to come.
        let unwanted = MessageId { producer: producer.number, sequence: 1 };
        match producer.route(&binding, queue, unwanted).await {
            Some(false) => {}
            Some(true) => return self.complain(format!("a message was routed by {key}, which nobody had bound")),
            // It may be on its way still, and would be right to meet the binding.
            None => return,
        }
        let bound = binds.ask(|answer| Ask::Bind(binding.clone(), answer));
        if !matches!(timeout(PATIENCE, bound).await, Ok(Some(true))) {
            return;
        }
        let message = MessageId { sequence: 2, ..unwanted };
        producer.waiting.insert(message.sequence, (queue, message));
        self.record(Event::Sent { queue, message });
        if producer.route(&binding, queue, message).await == Some(false) {
            return self.complain(format!("a message was unroutable by {key}, which was bound before"));
        }
        // What is confirmed must come.
        let until = Instant::now() + PATIENCE;
        while !producer.waiting.is_empty() && producer.is_served() && !self.is_to_stop() && Instant::now() < until {
            producer.listen(chance.millis(10, 50)).await;
        }
    }
}

impl Producer<'_> {
    /// Publishes what this binding takes. Returns whether it was routed; nothing where that is not told.
    async fn route(&self, by: &BindingDeclaration, queue: u32, id: MessageId) -> Option<bool> {
        let (exchange, routing_key) = (by.source.clone(), by.routing_key.clone());
        let message = Message { exchange, routing_key, ..content(queue, id, 0) };
        let tag = Tag { channel: CHANNEL, sequence: id.sequence };
        let routed = self.connection.ask(|answer| Ask::Route(message, tag, answer));
        timeout(PATIENCE, routed).await.ok().flatten().flatten()
    }
}
