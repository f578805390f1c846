//! Picks the queues of a page, by name or by one of their figures.

use std::{
    collections::BTreeMap,
    ops::{
        Bound::{Excluded, Unbounded},
        ControlFlow,
    },
};

use ferrymq_catalogue::Catalogue;
use ferrymq_overseer::{Counter, Listing, MAX_ROWS, Query, QueueFigures, QueueOrder, Result};

use super::{
    brokers::Brokers,
    cache_lifetime, foreign_cursor, numeric_cursor,
    shards::{self, Pass},
    split_cursor,
    time_slice::TimeSlice,
    wire::{Request, Response},
};
use crate::node::Parts;

/// How many names are copied at a time. The catalogue is locked meanwhile.
const COPIED_AT_A_TIME: usize = 1024;
/// How many names are matched between two looks at the clock.
const MATCHED_AT_A_TIME: usize = 32;

/// The numbers of queues, each with one of its figures. A queue whose figure is 0 is left out.
pub(super) type Column = Vec<(u64, u64)>;

/// Takes a queue's virtual host, name and number.
type Visit<'a> = dyn FnMut(&str, &str, u64) -> ControlFlow<()> + Send + 'a;

/// Returns the numbers of the queues on a page. A queue whose figure is not known is sorted as if it were 0.
pub(super) async fn select(brokers: &Brokers<'_>, query: &Query, order: QueueOrder) -> Result<Listing<u64>> {
    if order == QueueOrder::Name {
        return by_name(brokers.parts, query).await;
    }
    let gathering = Box::pin(gather_column(brokers, order));
    let column = brokers.state.columns.get(order, cache_lifetime(brokers.parts), gathering).await;
    let mut keys = Vec::new();
    let total = walk_names(brokers.parts, query, None, &mut |_, _, id| {
        let found = column.binary_search_by_key(&id, |(queue, _)| *queue).ok().and_then(|index| column.get(index));
        keys.push((found.map_or(0, |(_, value)| *value), id));
        ControlFlow::Continue(())
    })
    .await?;
    Ok(Listing { total, ..by_value(keys, query)? })
}

async fn by_name(parts: &Parts, query: &Query) -> Result<Listing<u64>> {
    let after = query.after.as_deref().map(name_cursor).transpose()?;
    let (mut listing, mut last, limit) = (Listing::default(), None, query.limit.min(MAX_ROWS));
    let total = walk_names(parts, query, after, &mut |host, name, id| {
        listing.matching += 1;
        if listing.matching <= query.offset as u64 {
            return ControlFlow::Continue(());
        }
        if listing.rows.len() < limit {
            listing.rows.push(id);
            last = (listing.rows.len() == limit).then(|| format!("{}:{host}{name}", host.len()));
            return ControlFlow::Continue(());
        }
        listing.next = listing.next.take().or(last.take());
        // Only the first page needs the counts.
        if after.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
    .await?;
    Ok(Listing { total, ..listing })
}

/// Returns the virtual host and the name in a cursor. A length separates them, as both may have any character.
fn name_cursor(cursor: &str) -> Result<(&str, &str)> {
    let (length, names) = split_cursor(cursor)?;
    usize::try_from(length).ok().and_then(|length| names.split_at_checked(length)).ok_or_else(foreign_cursor)
}

/// Picks a page from the figures and numbers of all matching queues.
fn by_value(mut keys: Vec<(u64, u64)>, query: &Query) -> Result<Listing<u64>> {
    let matching = keys.len() as u64;
    if let Some(after) = query.after.as_deref().map(numeric_cursor).transpose()? {
        keys.retain(|key| if query.reverse { *key < after } else { *key > after });
    }
    keys.sort_unstable();
    if query.reverse {
        keys.reverse();
    }
    let rest = keys.get(query.offset..).unwrap_or_default();
    let page = rest.get(..query.limit.min(MAX_ROWS)).unwrap_or(rest);
    let next = page.last().filter(|_| page.len() < rest.len()).map(|(value, id)| format!("{value}:{id}"));
    Ok(Listing { rows: page.iter().map(|(_, id)| *id).collect(), matching, next, ..Listing::default() })
}

/// Visits the matching queues behind `after` in the order of their names. Returns how many names it has tried.
async fn walk_names(parts: &Parts, query: &Query, after: Option<(&str, &str)>, visit: &mut Visit<'_>) -> Result<u64> {
    let (matcher, mut slice, mut total) = (query.matcher()?, TimeSlice::begin(), 0);
    let host_behind = |host: Option<&str>| {
        parts
            .catalogue
            .read(|it| behind(&it.records.virtual_hosts, host, query.reverse).next().map(|(host, _)| host.clone()))
    };
    let (mut current, mut last) = match after {
        Some((host, name)) => (Some(host.to_owned()), Some(name.to_owned())),
        None => (host_behind(None)?, None),
    };
    // The names are matched outside the lock, because a user chooses the pattern.
    let mut copies: Vec<(String, u64)> = Vec::new();
    while let Some(host) = &current {
        let copy = |catalogue: &Catalogue| copy_names(catalogue, host, last.as_deref(), query.reverse, &mut copies);
        let copied = if query.hosts.contains(host) { parts.catalogue.read(copy)? } else { 0 };
        for chunk in copies.get(..copied).unwrap_or_default().chunks(MATCHED_AT_A_TIME) {
            for (name, id) in chunk {
                total += 1;
                if matcher.matches(name) && visit(host, name, *id).is_break() {
                    return Ok(total);
                }
            }
            slice.yield_if_over().await;
        }
        last = copies.last().filter(|_| copied == COPIED_AT_A_TIME).map(|(name, _)| name.clone());
        if last.is_none() {
            current = host_behind(Some(host))?;
            slice.yield_if_over().await;
        }
    }
    Ok(total)
}

/// Copies the next names and numbers to the front of `copies`, reusing its strings. Returns how many they are.
fn copy_names(
    catalogue: &Catalogue,
    host: &str,
    after: Option<&str>,
    reverse: bool,
    copies: &mut Vec<(String, u64)>,
) -> usize {
    let Some(content) = catalogue.records.virtual_hosts.get(host) else { return 0 };
    let visible = behind(&content.queues, after, reverse).filter(|(_, queue)| !catalogue.is_internal_queue(queue.id));
    let mut copied = 0;
    for (name, queue) in visible.take(COPIED_AT_A_TIME) {
        match copies.get_mut(copied) {
            Some((copy, id)) => {
                copy.clone_from(name);
                *id = queue.id;
            }
            None => copies.push((name.clone(), queue.id)),
        }
        copied += 1;
    }
    copied
}

/// Returns the entries that follow `key` in either direction.
fn behind<'a, V>(
    map: &'a BTreeMap<String, V>,
    key: Option<&str>,
    reverse: bool,
) -> impl Iterator<Item = (&'a String, &'a V)> {
    let bound = key.map_or(Unbounded, Excluded);
    let mut range = map.range::<str, _>(if reverse { (Unbounded, bound) } else { (bound, Unbounded) });
    std::iter::from_fn(move || if reverse { range.next_back() } else { range.next() })
}

/// Returns the column of the whole cluster, sorted by queue.
async fn gather_column(brokers: &Brokers<'_>, order: QueueOrder) -> Column {
    let mut column = Column::new();
    for (_, response) in brokers.ask_all(&Request::Column { order }).await {
        if let Some(Response::Column(part)) = response {
            column.extend(part);
        }
    }
    column.sort_unstable();
    column
}

/// Returns the column of the queues that this broker leads.
pub(super) async fn own_column(parts: &Parts, order: QueueOrder) -> Column {
    let mut column = Column::new();
    shards::walk(parts, Pass::Survey, &mut |catalogue, _, reading| {
        let value = value_of(&reading.figures, order);
        if value > 0 && !(order == QueueOrder::Unattended && shards::is_log(catalogue, reading.queue)) {
            column.push((reading.queue.get(), value));
        }
    })
    .await;
    column
}

fn value_of(figures: &QueueFigures, order: QueueOrder) -> u64 {
    let thousandths = |counter: Counter| (counter.rate * 1000.0) as u64;
    let messages = figures.ready + figures.unacknowledged;
    match order {
        QueueOrder::Name => 0,
        QueueOrder::Messages => messages,
        QueueOrder::Ready => figures.ready,
        QueueOrder::Unacknowledged => figures.unacknowledged,
        QueueOrder::Bytes => figures.bytes,
        QueueOrder::Consumers => figures.consumers.into(),
        QueueOrder::PublishRate => thousandths(figures.traffic.published),
        QueueOrder::DeliverRate => thousandths(figures.traffic.delivered),
        QueueOrder::AcknowledgeRate => thousandths(figures.traffic.acknowledged),
        QueueOrder::Unattended => figures.unconsumed_since.or(figures.stuck_since).map_or(0, |_| messages),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_catalogue::{QueueRecord, VirtualHostRecords};
    use ferrymq_overseer::Scope;

    use super::*;
    use crate::node::fixture::{catalogue_of, node};

    #[test]
    fn a_cursor_continues_among_equal_figures() {
        let keys = vec![(5, 1), (0, 2), (5, 3), (9, 4)];
        for (reverse, expected) in [(false, [2, 1, 3, 4]), (true, [4, 3, 1, 2])] {
            let query = Query { reverse, limit: 2, ..Query::default() };
            let first = by_value(keys.clone(), &query).unwrap();
            let second = by_value(keys.clone(), &Query { after: first.next, ..query }).unwrap();
            assert_eq!([first.rows, second.rows].concat(), expected);
            assert_eq!(second.next, None);
        }
        assert!(by_value(keys, &Query { offset: usize::MAX, ..Query::default() }).unwrap().rows.is_empty());
    }

    #[test]
    fn a_foreign_cursor_is_refused() {
        assert_eq!(name_cursor("2:a::b"), Ok(("a:", ":b")));
        for cursor in ["", "x:y", "9:a", "1:ü"] {
            assert!(name_cursor(cursor).is_err(), "{cursor}");
        }
    }

    #[tokio::test]
    async fn pages_by_name_cross_chunks_and_virtual_hosts() {
        let node = node().await;
        let group = catalogue_of(&node).await;
        for (host, ids) in [("a", 1..1501_u64), ("b", 1501..1601)] {
            let record = |id| QueueRecord { id, shard: 1, durable: true, auto_delete: false, exclusive: None };
            let queues = ids.map(|id| (format!("q{id:04}"), record(id))).collect();
            let content = VirtualHostRecords { queues, ..VirtualHostRecords::default() };
            group.machine().catalogue.records.virtual_hosts.insert(host.to_owned(), content);
        }
        for reverse in [false, true] {
            let query = Query { reverse, ..Query::default() };
            let first = by_name(&node, &query).await.unwrap();
            let second = by_name(&node, &Query { after: first.next, ..query }).await.unwrap();
            let expected: Vec<u64> = if reverse { (1..=1600).rev().collect() } else { (1..=1600).collect() };
            assert_eq!((first.total, [first.rows, second.rows].concat(), second.next), (1600, expected, None));
        }
        let query = Query { hosts: Scope::one("b"), name: "Q150".into(), offset: 7, ..Query::default() };
        let page = by_name(&node, &query).await.unwrap();
        assert_eq!((page.total, page.matching, page.rows), (100, 9, vec![1508, 1509]));
    }
}
