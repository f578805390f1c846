//! Lists and closes the clients of all brokers. Each broker counts its rows first, so only those on the page travel.

mod pages;

use ferrymq_catalogue::Catalogue;
use ferrymq_overseer::{Channel, ClientFilter, Connection, Consumer, Error, Listing, Origin, Query, Register, Result};
use ferrymq_queue::QueueId;
use serde::{Deserialize, Serialize};

use self::pages::{PageMerge, Source};
use super::{
    brokers::Brokers,
    map_rows, queues, shards,
    time_slice::TimeSlice,
    wire::{Request, Response},
};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum ClientKind {
    Connections,
    Channels,
    Consumers,
}

/// A row of any of the three lists, which are merged by the same code.
#[derive(Serialize, Deserialize)]
pub(super) enum ClientRow {
    Connection(Connection),
    Channel(Channel),
    Consumer(Consumer),
}

impl ClientRow {
    fn origin(&mut self) -> &mut Origin {
        match self {
            Self::Connection(row) => &mut row.origin,
            Self::Channel(row) => &mut row.origin,
            Self::Consumer(row) => &mut row.origin,
        }
    }
}

pub(super) async fn connections(
    brokers: &Brokers<'_>,
    query: &Query,
    filter: &ClientFilter,
) -> Result<Listing<Connection>> {
    let listing = list(brokers, ClientKind::Connections, query, filter).await?;
    Ok(convert(listing, |row| if let ClientRow::Connection(row) = row { Some(row) } else { None }))
}

pub(super) async fn channels(brokers: &Brokers<'_>, query: &Query, filter: &ClientFilter) -> Result<Listing<Channel>> {
    let listing = list(brokers, ClientKind::Channels, query, filter).await?;
    Ok(convert(listing, |row| if let ClientRow::Channel(row) = row { Some(row) } else { None }))
}

pub(super) async fn consumers(
    brokers: &Brokers<'_>,
    query: &Query,
    filter: &ClientFilter,
) -> Result<Listing<Consumer>> {
    let listing = list(brokers, ClientKind::Consumers, query, filter).await?;
    let mut listing = convert(listing, |row| if let ClientRow::Consumer(row) = row { Some(row) } else { None });
    apply_queue_rules(brokers, &mut listing.rows).await?;
    Ok(listing)
}

/// Fills in what depends on a consumer's queue: its timeout, and whether it is active.
async fn apply_queue_rules(brokers: &Brokers<'_>, consumers: &mut [Consumer]) -> Result<()> {
    let (mut candidates, mut wanted, mut slice) = (Vec::new(), Vec::new(), TimeSlice::begin());
    for consumer in consumers {
        slice.yield_if_over().await;
        consumer.active = true;
        let find = |catalogue: &Catalogue| {
            let record = catalogue.client_queue(&consumer.origin.vhost, &consumer.queue)?;
            let queue = QueueId::new(record.id).filter(|queue| !shards::is_log(catalogue, *queue))?;
            Some((record.shard, queue, catalogue.configuration(queue)?))
        };
        let Some((shard, queue, configuration)) = brokers.parts.catalogue.read(find)? else { continue };
        consumer.timeout = consumer.timeout.or(configuration.attributes.consumer_timeout);
        if configuration.attributes.single_active_consumer == Some(true) {
            candidates.push((queue, consumer));
            if !wanted.contains(&(shard, queue)) {
                wanted.push((shard, queue));
            }
        }
    }
    let reports = queues::gather(brokers, wanted, false).await;
    for (queue, consumer) in candidates {
        let active = reports.get(&queue).and_then(|(_, report)| report.active);
        consumer.active =
            active.is_some_and(|(node, id)| id == consumer.id && brokers.name(node) == consumer.origin.node);
    }
    Ok(())
}

async fn list(
    brokers: &Brokers<'_>,
    kind: ClientKind,
    query: &Query,
    filter: &ClientFilter,
) -> Result<Listing<ClientRow>> {
    query.matcher()?;
    let request = |query| Request::Clients { kind, query, filter: filter.clone() };
    let (mut listing, mut sources) = (Listing::default(), Vec::new());
    for (node, response) in brokers.ask_all(&request(Query { after: None, offset: 0, limit: 0, ..query.clone() })).await
    {
        let (Some(Response::Clients(counted)), Some(ordinal)) = (response, brokers.ordinal(node)) else {
            listing.silent.push(brokers.name(node));
            continue;
        };
        listing.total += counted.total;
        listing.matching += counted.matching;
        let rows = usize::try_from(counted.matching).unwrap_or(usize::MAX);
        sources.push(Source { node, ordinal: ordinal.into(), rows });
    }
    let mut merge = PageMerge::new(query, sources)?;
    while let Some((node, part)) = merge.next_request() {
        let name = brokers.name(node);
        let part = match brokers.ask(node, &request(part)).await.1 {
            Some(Response::Clients(part)) => part,
            Some(Response::Invalid(reason)) => return Err(Error::Invalid(reason)),
            _ => {
                listing.silent.push(name.clone());
                Listing::default()
            }
        };
        for mut row in merge.accept(part) {
            row.origin().node.clone_from(&name);
            listing.rows.push(row);
        }
    }
    Ok(Listing { next: merge.cursor(), ..listing })
}

/// Lists this broker's clients.
pub(super) async fn own(
    register: &Register,
    kind: ClientKind,
    query: &Query,
    filter: &ClientFilter,
) -> Result<Listing<ClientRow>> {
    Ok(match kind {
        ClientKind::Connections => {
            convert(register.connections(query, filter).await?, |row| Some(ClientRow::Connection(row)))
        }
        ClientKind::Channels => convert(register.channels(query, filter).await?, |row| Some(ClientRow::Channel(row))),
        ClientKind::Consumers => {
            convert(register.consumers(query, filter).await?, |row| Some(ClientRow::Consumer(row)))
        }
    })
}

/// Closes connections on all brokers. Fails if a silent broker may still have one of them.
pub(super) async fn close(brokers: &Brokers<'_>, filter: &ClientFilter, reason: &str) -> Result<u64> {
    let (mut closed, mut silent) = (0, Vec::new());
    for (node, response) in brokers.ask_all(&Request::Close { filter: filter.clone(), reason: reason.to_owned() }).await
    {
        match response {
            Some(Response::Closed(count)) => closed += count,
            _ => silent.push(brokers.name(node)),
        }
    }
    if silent.is_empty() || (filter.connection.is_some() && closed > 0) {
        return Ok(closed);
    }
    Err(Error::Unavailable(format!(
        "{} did not answer, so connections there may still be open; the other brokers closed {closed}; try again later",
        silent.join(" and ")
    )))
}

fn convert<T, U>(listing: Listing<T>, row: fn(T) -> Option<U>) -> Listing<U> {
    map_rows(listing, |rows| rows.into_iter().filter_map(row).collect())
}
