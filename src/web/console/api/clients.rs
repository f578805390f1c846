//! Connections, channels and consumers.

use ferrymq_overseer::{Channel, ClientFilter, Connection, Consumer, Error, Listing, Origin, Query, Result};
use serde_json::Value;

use super::{
    Call, Reply,
    list::ListOptions,
    no_content, not_found,
    source::{Batch, Source, source},
};
use crate::definitions::{merge, object};

fn origin(origin: &Origin) -> Value {
    object! {
        "name": &*origin.name,
        "node": &*origin.node,
        "vhost": &*origin.vhost,
        "user": &*origin.user,
        "peer_host": &*origin.peer_host,
        "peer_port": origin.peer_port,
    }
}

fn channel_details(of: &Origin, number: u16) -> Value {
    let name = format!("{} ({number})", of.name);
    merge(origin(of), object! { "name": name, "number": number, "connection_name": &*of.name })
}

fn connection_row(connection: Connection) -> Value {
    let row = origin(&connection.origin);
    let more = object! {
        "type": "network",
        "state": if connection.blocked { "blocked" } else { "running" },
        "user_provided_name": connection.origin.client_name,
        "protocol": connection.protocol,
        "host": connection.host,
        "port": connection.port,
        "ssl": connection.tls,
        "connected_at": connection.connected_at,
        "client_properties": connection.client_properties,
        "timeout": connection.heartbeat,
        "frame_max": connection.frame_max,
        "channel_max": connection.channel_max,
        "channels": connection.channels,
        "recv_oct": connection.received_bytes,
        "send_oct": connection.sent_bytes,
    };
    merge(more, row)
}

fn channel_row(channel: Channel) -> Value {
    let more = object! {
        "state": "running",
        "confirm": channel.confirm,
        "transactional": channel.transactional,
        "prefetch_count": channel.prefetch,
        "consumer_count": channel.consumers,
        "messages_unacknowledged": channel.unacknowledged,
        "messages_unconfirmed": channel.unconfirmed,
        "message_stats": object! { "publish": channel.published, "deliver_get": channel.delivered },
        "connection_details": origin(&channel.origin),
    };
    merge(more, channel_details(&channel.origin, channel.number))
}

fn consumer_row(consumer: Consumer) -> Value {
    object! {
        "consumer_tag": consumer.tag,
        "active": consumer.active,
        "activity_status": if consumer.active { "up" } else { "waiting" },
        "ack_required": consumer.ack_required,
        "prefetch_count": consumer.prefetch,
        "exclusive": consumer.exclusive,
        "arguments": consumer.arguments,
        // rabbitmqadmin insists on a number. As for the prefetch, 0 means no limit.
        "consumer_timeout": consumer.timeout.unwrap_or(0),
        "queue": object! { "name": consumer.queue, "vhost": &*consumer.origin.vhost },
        "channel_details": channel_details(&consumer.origin, consumer.channel),
    }
}

fn filter(call: &Call) -> ClientFilter {
    let part = |name| call.optional(name).map(str::to_owned);
    ClientFilter { user: part("user"), connection: part("connection"), ..ClientFilter::default() }
}

/// Returns the one row of a listing. That it does not exist is known only if all brokers have answered.
fn only<T>(mut listing: Listing<T>) -> Result<T> {
    listing.rows.pop().ok_or_else(|| match listing.silent.first() {
        Some(node) => Error::Unavailable(format!("it may be on broker {node}, which does not answer; try again")),
        None => not_found(),
    })
}

async fn named_connection(call: &Call) -> Result<Connection> {
    only(call.access.connections(&Query::default(), &filter(call)).await?)
}

async fn answer(call: &Call, source: Source) -> Reply {
    let options = ListOptions::of(call).await?;
    let is_sorted = options.is_unordered();
    options.answer(source, is_sorted).await
}

pub(super) async fn connections(call: &Call) -> Reply {
    let filter = filter(call);
    let source = source(&call.access, |access, query| async move {
        Ok(Batch::new(access.connections(&query, &filter).await?, |it| Some(connection_row(it))))
    });
    answer(call, source).await
}

pub(super) async fn connection(call: &Call) -> Reply {
    call.show(connection_row(named_connection(call).await?))
}

pub(super) async fn close(call: &Call) -> Reply {
    let reason = call.headers.get("x-reason").map(|value| String::from_utf8_lossy(value.as_bytes()));
    let filter = filter(call);
    let closed = call.access.close(&filter, reason.as_deref().unwrap_or("Closed via management API")).await?;
    if closed == 0 && filter.connection.is_some() {
        named_connection(call).await?;
        return Err(Error::Unavailable("the connection is still open; try again".to_owned()));
    }
    no_content()
}

pub(super) async fn channels(call: &Call) -> Reply {
    let filter = filter(call);
    if filter.connection.is_some() {
        named_connection(call).await?;
    }
    let source = source(&call.access, |access, query| async move {
        Ok(Batch::new(access.channels(&query, &filter).await?, |it| Some(channel_row(it))))
    });
    answer(call, source).await
}

pub(super) async fn channel(call: &Call) -> Reply {
    let (name, number) =
        call.part("channel").strip_suffix(')').and_then(|it| it.rsplit_once(" (")).ok_or_else(not_found)?;
    let channel = Some(number.parse().map_err(|_| not_found())?);
    let filter = ClientFilter { connection: Some(name.to_owned()), channel, ..ClientFilter::default() };
    let row = channel_row(only(call.access.channels(&Query::default(), &filter).await?)?);
    let consumers = consumer_details(call, &Query::default(), &filter).await?;
    call.show(merge(row, object! { "consumer_details": consumers }))
}

pub(super) async fn consumers(call: &Call) -> Reply {
    let source = source(&call.access, |access, query| async move {
        Ok(Batch::new(access.consumers(&query, &ClientFilter::default()).await?, |it| Some(consumer_row(it))))
    });
    answer(call, source).await
}

/// Returns the first batch of the consumers of a queue or a channel.
pub(super) async fn consumer_details(call: &Call, query: &Query, filter: &ClientFilter) -> Result<Vec<Value>> {
    Ok(call.access.consumers(query, filter).await?.rows.into_iter().map(consumer_row).collect())
}
