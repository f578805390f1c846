//! Turns session events into frames for the client: deliveries, confirms, cancels, alarms.

use bytes::BufMut;
use ferrymq_core::{ByteString, Confirmation, ConsumerId, Delivery, Event, Message, Session, Settlement};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    annotations,
    channel::Consumer,
    codec::{BASIC_CLASS, BasicAck, BasicCancel, BasicNack, FrameKind, Writer, begin_frame, end_frame},
    connection::Connection,
    convert,
    counts::MessageCounter,
    fault::{Exception, Stop},
    output::Output,
    unsettled::Sent,
};

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Turns an event into frames.
    pub(crate) fn on_event(&mut self, event: Event) -> Result<(), Stop> {
        match event {
            Event::Deliveries { channel, consumer, deliveries } => self.on_deliveries(channel, consumer, deliveries),
            Event::Confirms { channel, confirms } => self.on_confirms(channel, confirms),
            Event::ConsumerGone { channel, consumer } => self.on_consumer_gone(channel, consumer),
            Event::Blocked(reason) => self.on_alarm(Some(reason)),
            Event::Reply { channel, message, memory } => self.on_reply(channel, *message, memory),
            Event::Unblocked => self.on_alarm(None),
            Event::Closing(reason) => return Err(Exception::forced(&reason).into()),
        }
        Ok(())
    }

    fn on_deliveries(&mut self, number: u16, consumer: ConsumerId, deliveries: Vec<Delivery>) {
        let Some(channel) = self.channels.get(number) else { return self.give_back(consumer, deliveries) };
        let Some(&Consumer { no_ack, is_cancelled, .. }) = channel.consumers.get(&consumer) else {
            match &mut channel.early {
                Some(early) => early.push(Event::Deliveries { channel: number, consumer, deliveries }),
                // It was cancelled.
                None => self.give_back(consumer, deliveries),
            }
            return;
        };
        if no_ack && is_cancelled {
            // No credit is returned for them, so the consumer's window closes.
            self.settle_later(Settlement::Requeue, |ids| ids.extend(deliveries.iter().map(|delivery| delivery.id)));
            return;
        }
        let coming = if no_ack { 0 } else { deliveries.len() };
        self.keep(number, coming);
        let Some(channel) = self.channels.get(number) else { return };
        let has_memory = channel.keeping.allows(channel.unsettled.len() + coming);
        // `no_ack` deliveries do not count against the limits, and may be the reply that the client needs before it
        // settles the others.
        let needs_room = !no_ack && (channel.shared_prefetch.is_some() || !channel.held.is_empty() || !has_memory);
        if needs_room || channel.is_abandoned {
            channel.held.put(consumer, deliveries);
            // Deliveries that stay held back keep their memory.
            self.patience.keeps_many = true;
            return self.deliver_held(number);
        }
        let (count, before) = (u32::try_from(deliveries.len()).unwrap_or(u32::MAX), self.wire.output.len());
        for delivery in deliveries {
            self.deliver(number, consumer, delivery);
        }
        self.passed_on(consumer, count, before);
    }

    /// Requeues deliveries that were never sent to the client.
    pub(crate) fn give_back(&mut self, consumer: ConsumerId, deliveries: Vec<Delivery>) {
        let count = u32::try_from(deliveries.len()).unwrap_or(u32::MAX);
        self.settle_later(Settlement::Requeue, |ids| ids.extend(deliveries.iter().map(|delivery| delivery.id)));
        self.session.taken(consumer, count);
    }

    /// Requeues the deliveries held back for a removed consumer, and sends those that waited behind them.
    pub(crate) fn give_back_held(&mut self, number: u16, consumer: ConsumerId) {
        let Some(channel) = self.channels.get(number) else { return };
        let own = channel.held.take_of(consumer);
        if !own.is_empty() {
            self.give_back(consumer, own);
        }
        self.deliver_held(number);
    }

    /// Sends held-back deliveries as far as the channel's limits allow. Consumers get more only if capacity remains.
    pub(crate) fn deliver_held(&mut self, number: u16) {
        while let Some(channel) = self.channels.get(number) {
            if !channel.has_room() {
                break;
            }
            let Some((consumer, delivery)) = channel.held.pop_front() else { break };
            // Log consumers are never paused and could take all capacity forever, so resume the others whenever one
            // gets a delivery.
            if delivery.id.reader.is_some() {
                self.pause_or_resume(number);
            }
            let before = self.wire.output.len();
            self.deliver(number, consumer, delivery);
            self.passed_on(consumer, 1, before);
        }
        self.pause_or_resume(number);
    }

    fn deliver(&mut self, number: u16, id: ConsumerId, delivery: Delivery) {
        let Some(channel) = self.channels.get(number) else { return };
        let delivery_tag = channel.next_delivery_tag();
        let Some(consumer) = channel.consumers.get(&id) else { return };
        let position = self.wire.position();
        put_deliver(
            &mut self.wire.output,
            number,
            &consumer.tag,
            delivery_tag,
            delivery.redelivered,
            &delivery.message,
        );
        let no_ack = consumer.no_ack;
        let counter = if no_ack { MessageCounter::ConsumeAutoAck } else { MessageCounter::ConsumeManualAck };
        self.peer.counted.add(counter, 1);
        if !no_ack {
            let (since, at) = (self.timeouts.start(), self.timeouts.clock.seconds);
            channel.unsettled.push(Sent { delivery_tag, id: delivery.id, consumer: Some(id), position, since, at });
        }
        let offset = delivery.id.reader.map(|_| delivery.id.message);
        if let Some(offset) = offset {
            consumer.registration.report(offset);
        }
        self.put_content(number, &delivery.message, offset);
        if offset.is_some() {
            self.unread.end_of_logs = self.wire.position();
        }
        if no_ack {
            self.settle_later(Settlement::Accept, |ids| ids.push(delivery.id));
        }
        self.keep_until_written(delivery.memory);
    }

    /// Writes a message's header and body. A message from a log has an `offset`.
    pub(crate) fn put_content(&mut self, number: u16, message: &Message, offset: Option<u64>) {
        let changed = annotations::write(message, offset, self.peer.frame_max).unwrap_or_else(|error| {
            // Properties are checked when they are published.
            tracing::error!(offset, %error, "cannot read the properties of a stored message; they are delivered unchanged");
            None
        });
        let properties = changed.as_deref().unwrap_or_else(|| convert::properties_to_amqp(&message.properties));
        self.wire.output.content(number, properties, &message.body, self.peer.frame_max);
    }

    fn on_confirms(&mut self, number: u16, decided: Vec<(u64, Confirmation)>) {
        let before = self.channels.published_before(number);
        let Some(confirms) = self.channels.get(number).and_then(|channel| channel.confirms.as_mut()) else { return };
        for (sequence, confirmation) in decided {
            // Sequences up to `before` belong to a closed channel that had this number.
            if let Some(own) = sequence.checked_sub(before) {
                confirms.decide(own, confirmation);
                self.peer.counted.add(MessageCounter::Confirmed, usize::from(confirmation == Confirmation::Stored));
            }
        }
        self.has_news(number);
    }

    /// Schedules the channel's confirms to be sent soon, batched with any others decided by then.
    pub(crate) fn has_news(&mut self, number: u16) {
        if !self.with_news.contains(&number) {
            self.with_news.push(number);
        }
    }

    pub(crate) fn report_confirms(&mut self) {
        let mut numbers = std::mem::take(&mut self.with_news);
        for number in numbers.drain(..) {
            let Some(confirms) = self.channels.get(number).and_then(|channel| channel.confirms.as_mut()) else {
                continue;
            };
            let output = &mut self.wire.output;
            confirms.tell(|word| {
                let (delivery_tag, multiple) = (word.delivery_tag, word.multiple);
                match word.confirmation {
                    Confirmation::Stored => output.method(number, BasicAck { delivery_tag, multiple }),
                    Confirmation::Rejected => {
                        output.method(number, BasicNack { delivery_tag, multiple, requeue: false });
                    }
                }
            });
        }
        self.with_news = numbers;
    }

    pub(crate) fn on_consumer_gone(&mut self, number: u16, consumer: ConsumerId) {
        let Some(channel) = self.channels.get(number) else { return };
        let Some(gone) = channel.remove_consumer(consumer) else {
            if let Some(early) = &mut channel.early {
                early.push(Event::ConsumerGone { channel: number, consumer });
            }
            return;
        };
        self.unread.orphan(consumer, &gone.room);
        if self.peer.consumer_cancel_notify {
            self.send(number, BasicCancel { consumer_tag: gone.tag, nowait: true });
        }
        self.give_back_held(number, consumer);
    }
}

/// Writes `basic.deliver` directly from borrowed fields, because this runs once per message.
pub(crate) fn put_deliver(
    output: &mut Output,
    channel: u16,
    consumer_tag: &ByteString,
    delivery_tag: u64,
    redelivered: bool,
    message: &Message,
) {
    const DELIVER: u16 = 60;
    let out = output.tail();
    let start = begin_frame(out, FrameKind::Method, channel);
    out.put_u16(BASIC_CLASS);
    out.put_u16(DELIVER);
    let mut writer = Writer::new(out);
    writer.short_string(consumer_tag);
    writer.u64(delivery_tag);
    writer.bit(redelivered);
    writer.short_string(message.exchange.as_str());
    writer.short_string(message.routing_key.as_str());
    end_frame(out, start);
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use ferrymq_core::{ExchangeName, Properties, RoutingKey};

    use super::*;
    use crate::codec::{BasicDeliver, Method, take_frame};

    #[test]
    fn a_delivery_is_written_as_the_definition_has_it() {
        let message = Message {
            exchange: ExchangeName::new("orders").unwrap(),
            routing_key: RoutingKey::new("a.b").unwrap(),
            properties: Properties::default(),
            body: bytes::Bytes::new(),
            annotations: None,
        };
        let mut output = Output::default();
        put_deliver(&mut output, 9, &"tag".into(), 77, true, &message);
        let mut written: BytesMut = output.tail().split();
        let frame = take_frame(&mut written, 4096).unwrap().unwrap();
        assert_eq!(
            Method::decode(&frame.payload).unwrap(),
            Method::BasicDeliver(BasicDeliver {
                consumer_tag: "tag".into(),
                delivery_tag: 77,
                redelivered: true,
                exchange: "orders".into(),
                routing_key: "a.b".into(),
            })
        );
    }
}
