//! Stores copies of messages in one queue. They pass no exchange, so no other queue gets them.

use std::sync::Arc;

use ferrymq_catalogue::Destinations;
use ferrymq_core::{Confirmation, Event, Message, Overflow, Tag, events};
use ferrymq_overseer::{Error, Result};
use tokio::sync::Semaphore;

use super::{
    refuse_if_blocked,
    source::{Source, locate, read_selected},
    unconfirmed,
};
use crate::{clients::Sessions, counters::Count, gateway::Publisher, metadata::QueueLocation, shard::ScanMode};

/// Copies numbered messages of `source` to the queue `name`. Each number is added to `stored` when its copy is confirmed, so
/// the list also holds if this fails or is dropped.
pub(super) async fn store(
    source: &Source,
    name: &str,
    messages: &[(u64, Message)],
    stored: &mut Vec<u64>,
) -> Result<()> {
    let Source { node, access, .. } = source;
    let target = locate(node, access.host().as_str(), name)?;
    refuse_if_blocked(&node.shards)?;
    let fitting = fitting(node, &target, messages).await?;
    let (sender, mut events) = events();
    let sender = Arc::new(sender);
    let publisher = Arc::new(Publisher {
        virtual_host: access.host().clone(),
        events: Arc::downgrade(&sender),
        room: Semaphore::new(0),
        reroutes: false,
    });
    let to = Destinations { queues: vec![(target.id, target.shard)], delayed: Vec::new() };
    node.shards.until_room(std::iter::once(target.shard)).await;
    let (mut in_flight, mut refusal, before) = (0_usize, None, stored.len());
    for (number, message) in messages.iter().take(fitting) {
        let tag = Tag { channel: 1, sequence: *number };
        refusal = node.shards.put_message((message, None), &to, &publisher, (Some(tag), 0)).await.err();
        if refusal.is_some() {
            break;
        }
        node.shards.counters().add(Count::Published, 1);
        node.shards.counters().add(Count::PublishedBytes, message.size() as u64);
        in_flight += 1;
    }
    while in_flight > 0 {
        let Some(Event::Confirms { confirms, .. }) = events.recv().await else { return Err(unconfirmed()) };
        in_flight = in_flight.saturating_sub(confirms.len());
        stored.extend(confirms.iter().filter(|(_, it)| *it == Confirmation::Stored).map(|(number, _)| number));
    }
    match refusal {
        Some(refusal) => Err(refusal.into()),
        None if stored.len() - before == messages.len() => Ok(()),
        None => {
            Err(Error::Invalid(format!("queue '{name}' is full, or was deleted; make room in it, or choose another")))
        }
    }
}

/// Returns how many of the messages may be sent without the target dropping or dead-lettering any for its length. The
/// estimate is cautious: unsettled messages and stored properties count too.
async fn fitting(node: &Sessions, target: &QueueLocation, messages: &[(u64, Message)]) -> Result<usize> {
    // This also proves that the target has a quorum. Otherwise the copies would arrive long after the request has failed.
    let size = read_selected(node, target, ScanMode::Confirmed, &[], 0).await?;
    let configuration =
        node.catalogue.read(|it| it.configuration(target.id).filter(|_| it.log(target.id).is_none()))?;
    let attributes = configuration.as_ref().map(|it| &it.attributes);
    let Some(limits) = attributes.filter(|it| it.overflow != Some(Overflow::RejectPublish)) else {
        return Ok(messages.len());
    };
    let (mut length, mut bytes) = (size.total, size.total_bytes);
    let fitting = messages.iter().take_while(|(_, message)| {
        (length, bytes) = (length.saturating_add(1), bytes.saturating_add(message.body.len() as u64));
        limits.max_length.is_none_or(|most| length <= most) && limits.max_length_bytes.is_none_or(|most| bytes <= most)
    });
    Ok(fitting.count())
}
