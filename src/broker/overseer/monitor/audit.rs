//! Merges the recent audit events of all brokers.

use std::collections::BTreeMap;

use ferrymq_overseer::{AuditEvent, Listing, MAX_ROWS, Query, Result};

use super::{
    brokers::Brokers,
    numeric_cursor,
    time_slice::TimeSlice,
    wire::{Request, Response},
};

/// Events by their time.
type Events = BTreeMap<u64, Vec<AuditEvent>>;

pub(super) async fn list(brokers: &Brokers<'_>, query: &Query) -> Result<Listing<AuditEvent>> {
    let (matcher, mut slice) = (query.matcher()?, TimeSlice::begin());
    let (mut events, mut total, mut silent) = (Events::new(), 0, Vec::new());
    for (node, response) in brokers.ask_all(&Request::Audit).await {
        let Some(Response::Audit(recent)) = response else {
            silent.push(brokers.name(node));
            continue;
        };
        total += recent.len() as u64;
        for event in recent {
            if [&event.user, &event.action, &event.object].into_iter().any(|text| matcher.matches(text)) {
                events.entry(event.time).or_default().push(AuditEvent { node: brokers.name(node), ..event });
            }
            slice.yield_if_over().await;
        }
    }
    Ok(Listing { total, silent, ..page(&events, query)? })
}

/// Picks a page. Its cursor is a time, and a position among the events of that time.
fn page(events: &Events, query: &Query) -> Result<Listing<AuditEvent>> {
    let numbered = events.values().flat_map(|equal| equal.iter().zip(0_u64..));
    let mut keyed: Vec<_> = numbered.map(|(event, position)| ((event.time, position), event)).collect();
    let matching = keyed.len() as u64;
    if let Some(after) = query.after.as_deref().map(numeric_cursor).transpose()? {
        keyed.retain(|(key, _)| if query.reverse { *key > after } else { *key < after });
    }
    if !query.reverse {
        keyed.reverse();
    }
    let rest = keyed.get(query.offset..).unwrap_or_default();
    let page = rest.get(..query.limit.min(MAX_ROWS)).unwrap_or(rest);
    let next =
        page.last().filter(|_| page.len() < rest.len()).map(|((time, position), _)| format!("{time}:{position}"));
    Ok(Listing { rows: page.iter().map(|(_, event)| (*event).clone()).collect(), matching, next, ..Listing::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_event_comes_first_and_a_newer_one_does_not_shift_the_next_page() {
        let event = |time, count| AuditEvent { time, count, ..AuditEvent::default() };
        let mut events = Events::from([(1, vec![event(1, 1), event(1, 2)]), (2, vec![event(2, 3)])]);
        let first = page(&events, &Query { limit: 2, ..Query::default() }).unwrap();
        assert_eq!(first.rows, [event(2, 3), event(1, 2)]);
        events.insert(3, vec![event(3, 4)]);
        assert_eq!(page(&events, &Query { after: first.next, ..Query::default() }).unwrap().rows, [event(1, 1)]);
    }
}
