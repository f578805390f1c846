//! Queues.

use std::time::Duration;

use ferrymq_overseer::{Change, ClientFilter, Error, Query, Queue, QueueKind, QueueOrder, Result, Scope};
use serde_json::Value;

use super::{
    Call, Reply, clients,
    list::{Columns, ListOptions, flag},
    rates::History,
    source::{Batch, source},
};
use crate::{
    Fields,
    definitions::{merge, object, read, write},
};

/// The longest wait for the list of a queue's consumers.
const DETAILS_TIMEOUT: Duration = Duration::from_millis(750);

/// What must be known of a queue for an answer to be true. Clients read a missing number as 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// No count.
    Declaration,
    /// The number of its messages, which every replica knows.
    Messages,
    /// What only its leader knows.
    Figures,
}

impl Need {
    /// An autoscaler asks for queues `by_name`, and may read any figure. A plain list may show a queue as `down`.
    pub(super) fn of(query: &Fields, by_name: bool) -> Result<Self> {
        if without_figures(query)? {
            return Ok(Self::Declaration);
        }
        let columns = Columns::parse(query)?;
        let needs = columns.names().iter().map(|name| match name.as_str() {
            "messages" => Self::Messages,
            _ if name.starts_with("message") || name.starts_with("consumer") => Self::Figures,
            _ => Self::Declaration,
        });
        Ok(needs.max().unwrap_or(if by_name { Self::Figures } else { Self::Messages }))
    }

    pub(super) fn check(self, queue: &Queue) -> Result<()> {
        if self == Self::Declaration || queue.figures.is_some() || (self == Self::Messages && queue.messages.is_some())
        {
            return Ok(());
        }
        Err(Error::Unavailable(format!(
            "queue '{}' in vhost '{}' has no leader that answers, so its figures are unknown; try again, or ask with \
             disable_stats=true",
            queue.definition.name, queue.definition.vhost
        )))
    }
}

fn without_figures(query: &Fields) -> Result<bool> {
    Ok(flag(query, "disable_stats")? && !flag(query, "enable_queue_totals")?)
}

fn order(key: &str) -> Option<QueueOrder> {
    Some(match key {
        "messages" => QueueOrder::Messages,
        "messages_ready" => QueueOrder::Ready,
        "messages_unacknowledged" => QueueOrder::Unacknowledged,
        "message_bytes" => QueueOrder::Bytes,
        "consumers" => QueueOrder::Consumers,
        "message_stats.publish_details.rate" => QueueOrder::PublishRate,
        "message_stats.deliver_get_details.rate" => QueueOrder::DeliverRate,
        "message_stats.ack_details.rate" => QueueOrder::AcknowledgeRate,
        _ => return None,
    })
}

/// Writes a queue. It has a state only if its leader was `asked`.
pub(super) fn row(queue: Queue, asked: bool, history: &History) -> Value {
    let limit = queue.effective.get("delivery-limit").and_then(Value::as_u64);
    let more = object! {
        "exclusive": queue.exclusive,
        "state": asked.then_some(if queue.figures.is_some() { "running" } else { "down" }),
        "node": queue.leader.clone(),
        "leader": queue.leader,
        "members": asked.then_some(queue.members),
        "online": asked.then_some(queue.online),
        "policy": queue.policy,
        "operator_policy": queue.operator_policy,
        "effective_policy_definition": queue.policy_definition,
        "delivery_limit": (queue.kind == QueueKind::Quorum).then(|| limit.map_or("unlimited".into(), Value::from)),
        "messages": queue.messages,
        "ferrymq_owner": queue.owner,
    };
    let row = merge(more, write::queue(queue.definition, queue.kind));
    let Some(figures) = queue.figures else { return row };
    let counted = object! {
        "consumers": figures.consumers,
        "message_bytes": figures.bytes,
        "message_stats": history.message_stats(&figures.traffic),
    };
    // The leader's own count of all messages wins over the sum of the ready and the unsettled ones.
    merge(merge(history.lengths(figures.ready, figures.unacknowledged), counted), row)
}

pub(super) async fn list(call: &Call) -> Reply {
    let options = ListOptions::of(call).await?;
    // Figures change between two batches, so a stream in their order would miss rows.
    let order = options.page.and(options.sort.as_deref()).and_then(order);
    let is_sorted = order.is_some() || options.is_by_name(call).await?;
    let need = Need::of(&call.query, !options.query.name.is_empty())?;
    let ask = order.is_some() || !without_figures(&call.query)?;
    let source = source(&call.access, move |access, query| async move {
        let listing = if ask {
            access.queues(&query, order.unwrap_or_default()).await?
        } else {
            access.declared_queues(&query).await?
        };
        listing.rows.iter().try_for_each(|queue| need.check(queue))?;
        Ok(Batch::new(listing, move |queue| Some(row(queue, ask, &History::default()))))
    });
    options.answer(source, is_sorted).await
}

pub(super) async fn get(call: &Call) -> Reply {
    let (vhost, name, need) = (call.part("vhost"), call.part("queue"), Need::of(&call.query, true)?);
    let mut queue = call.access.queue(vhost, name).await?;
    need.check(&queue)?;
    let samples = queue.figures.as_mut().map(|it| std::mem::take(&mut it.samples)).unwrap_or_default();
    let history = History::new(&call.query, samples)?;
    let is_consumed = queue.kind == QueueKind::Stream || queue.figures.as_ref().is_some_and(|it| it.consumers > 0);
    let consumers = match need {
        Need::Figures if is_consumed => {
            let query = Query { hosts: Scope::one(vhost), ..Query::default() };
            let filter = ClientFilter { queue: Some(name.to_owned()), ..ClientFilter::default() };
            // Asking all brokers takes two seconds while one hangs, and KEDA waits only three for the figures.
            let asked = tokio::time::timeout(DETAILS_TIMEOUT, clients::consumer_details(call, &query, &filter));
            asked.await.ok().and_then(Result::ok)
        }
        Need::Figures => Some(Vec::new()),
        _ => None,
    };
    call.show(merge(row(queue, true, &history), object! { "consumer_details": consumers }))
}

pub(super) async fn put(call: &Call) -> Reply {
    let entry = call.entry()?;
    if entry.flag("exclusive")? {
        return Err(Error::Invalid("an exclusive queue belongs to a connection; declare it over AMQP".to_owned()));
    }
    call.apply(Change::DeclareQueue(read::queue(&entry)?)).await
}

pub(super) async fn delete(call: &Call) -> Reply {
    let (if_unused, if_empty) = (call.flag("if-unused")?, call.flag("if-empty")?);
    call.set(Change::DeleteQueue {
        vhost: call.part("vhost").into(),
        name: call.part("queue").into(),
        if_unused,
        if_empty,
    })
    .await
}

pub(super) async fn purge(call: &Call) -> Reply {
    call.set(Change::PurgeQueue { vhost: call.part("vhost").into(), name: call.part("queue").into() }).await
}
