//! Who did what to which object, from where, with which outcome.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use serde::{Deserialize, Serialize};

/// The number of events of each [`Category`] that a broker keeps for the console.
const KEPT: usize = 250;
/// An event that repeats within this many milliseconds is counted, and not recorded again.
const REPEATS_WITHIN: u64 = 10_000;
/// The number of different refusals of a category that are recorded in that time. Further ones are only counted.
const MAX_REFUSALS: usize = 20;
/// The longest text in memory, in bytes.
const MAX_TEXT_BYTES: usize = 600;
/// The longest detail in the log, in bytes. It has room for the numbers of a thousand messages.
const MAX_DETAIL_BYTES: usize = 14 << 10;

/// One action of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditEvent {
    /// When it happened first.
    pub time: u64,
    /// The broker that recorded it. It is filled in when events are listed.
    pub node: String,
    /// The user.
    pub user: String,
    /// The user's address.
    pub address: String,
    /// What was done, such as `queue.delete`.
    pub action: String,
    /// What it was done to, such as `queue 'jobs' in vhost '/'`.
    pub object: String,
    /// More about it. It never has a password or a body.
    pub detail: String,
    /// Why it failed, if it did.
    pub failure: Option<String>,
    /// How often it happened.
    pub count: u64,
}

impl AuditEvent {
    /// Whether the action may have taken effect in spite of its failure.
    #[must_use]
    pub fn outcome_is_unknown(&self) -> bool {
        self.failure.as_ref().is_some_and(|reason| reason.starts_with(UNKNOWN_OUTCOME))
    }
}

/// Events are kept by category, so that a flood of one displaces nothing of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Category {
    /// Something has changed, or may have. Each one is recorded, because their order matters.
    Change,
    /// What comes in large numbers: sign-ins, reads, publishes and imported definitions.
    Routine,
    /// A signed-in user was refused.
    Refusal,
    /// Somebody was not let in.
    Unauthenticated,
}

struct Entry {
    event: AuditEvent,
    /// Repeats that the log does not have yet.
    unlogged: u64,
}

impl Entry {
    fn take_unlogged(&mut self) -> Option<AuditEvent> {
        let count = std::mem::take(&mut self.unlogged);
        (count > 0).then(|| AuditEvent { count, ..self.event.clone() })
    }
}

/// A broker's audit trail: a line in its log for each event, and the latest events in memory.
#[derive(Default)]
pub struct AuditTrail(Mutex<[VecDeque<Entry>; 4]>);

impl AuditTrail {
    /// Records a sign-in, or a refusal to let somebody in. [`Access`](crate::Access) records everything else.
    pub fn record(&self, event: AuditEvent) {
        self.record_as(if event.failure.is_some() { Category::Unauthenticated } else { Category::Routine }, event);
    }

    pub(crate) fn record_as(&self, category: Category, mut event: AuditEvent) {
        event.count = 1;
        for text in [&mut event.user, &mut event.action, &mut event.object].into_iter().chain(&mut event.failure) {
            shorten(text, MAX_TEXT_BYTES);
        }
        shorten(&mut event.detail, MAX_DETAIL_BYTES);
        // Writing the log may block, so the lock is released first.
        let lines = insert(&mut self.entries()[category as usize], category, event);
        lines.iter().for_each(log);
    }

    /// Logs the repeats that were only counted so far. Call it every few seconds, and before stopping.
    pub fn flush(&self) {
        let lines: Vec<_> = self.entries().iter_mut().flatten().filter_map(Entry::take_unlogged).collect();
        lines.iter().for_each(log);
    }

    /// Returns the events in memory, in no particular order.
    #[must_use]
    pub fn recent(&self) -> Vec<AuditEvent> {
        self.entries().iter().flatten().map(|entry| entry.event.clone()).collect()
    }

    fn entries(&self) -> MutexGuard<'_, [VecDeque<Entry>; 4]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps or counts an event, and returns what to log.
fn insert(entries: &mut VecDeque<Entry>, category: Category, mut event: AuditEvent) -> Vec<AuditEvent> {
    let time = event.time;
    let recent = entries.iter().rev().take_while(|entry| entry.event.time.abs_diff(time) < REPEATS_WITHIN).count();
    let mut count_repeat = |event: &AuditEvent| {
        let Some(entry) = entries.iter_mut().rev().take(recent).find(|entry| is_same(&entry.event, event)) else {
            return false;
        };
        entry.event.count += 1;
        entry.unlogged += 1;
        true
    };
    if category != Category::Change && count_repeat(&event) {
        return Vec::new();
    }
    if matches!(category, Category::Refusal | Category::Unauthenticated) && recent >= MAX_REFUSALS {
        let failure = Some("more requests were refused than are recorded one by one".to_owned());
        event = AuditEvent { time, action: "audit.overflow".to_owned(), failure, count: 1, ..AuditEvent::default() };
        if count_repeat(&event) {
            return Vec::new();
        }
    }
    let mut lines = vec![event.clone()];
    if entries.len() >= KEPT {
        lines.extend(entries.pop_front().and_then(|mut oldest| oldest.take_unlogged()));
    }
    shorten(&mut event.detail, MAX_TEXT_BYTES);
    entries.push_back(Entry { event, unlogged: 0 });
    lines
}

fn is_same(a: &AuditEvent, b: &AuditEvent) -> bool {
    (&a.object, &a.user, &a.address, &a.action, &a.detail, &a.failure)
        == (&b.object, &b.user, &b.address, &b.action, &b.detail, &b.failure)
}

/// Cuts a text, and frees the rest.
pub(crate) fn shorten(text: &mut String, bytes: usize) {
    if text.len() > bytes {
        *text = format!("{}…", &text[..text.floor_char_boundary(bytes)]);
    }
}

/// Writes a line with the names of the Elastic Common Schema. Texts from outside go in fields, which are escaped.
fn log(event: &AuditEvent) {
    fn given(text: &str) -> Option<&str> {
        (!text.is_empty()).then_some(text)
    }
    tracing::info!(
        event.dataset = "ferrymq.audit",
        event.action = event.action.as_str(),
        event.outcome = match event.failure.as_deref() {
            None => "success",
            Some(_) if event.outcome_is_unknown() => "unknown",
            Some(_) => "failure",
        },
        event.reason = event.failure.as_deref(),
        user.name = given(&event.user),
        source.ip = given(&event.address),
        ferrymq.object = given(&event.object),
        ferrymq.detail = given(&event.detail),
        ferrymq.count = event.count,
        "audit"
    );
}

/// Begins the failure of an action that may have taken effect.
pub(crate) const UNKNOWN_OUTCOME: &str = "the outcome is not known";

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(time: u64, user: &str) -> AuditEvent {
        AuditEvent { time, user: user.to_owned(), failure: Some("no".to_owned()), count: 1, ..AuditEvent::default() }
    }

    #[test]
    fn equal_refusals_are_counted_for_ten_seconds() {
        let trail = AuditTrail::default();
        for time in [0, 1, 9_999, 10_000] {
            trail.record(refusal(time, "eve"));
        }
        assert_eq!(trail.recent().iter().map(|event| event.count).collect::<Vec<_>>(), [3, 1]);
    }

    #[test]
    fn a_flood_of_different_refusals_makes_few_lines_and_all_are_counted() {
        let (mut entries, mut lines) = (VecDeque::new(), Vec::new());
        for time in 0..5_000 {
            lines.extend(insert(&mut entries, Category::Unauthenticated, refusal(time, &time.to_string())));
        }
        lines.extend(entries.iter_mut().filter_map(Entry::take_unlogged));
        assert_eq!(lines.len(), MAX_REFUSALS + 2);
        assert_eq!(lines.iter().map(|line| line.count).sum::<u64>(), 5_000);
    }

    #[test]
    fn refusals_are_bounded_and_displace_no_change() {
        let trail = AuditTrail::default();
        trail.record_as(Category::Change, AuditEvent::default());
        for time in 0..1_000 {
            trail.record(refusal(time * REPEATS_WITHIN, &format!("a{}", "€".repeat(1_000))));
        }
        assert_eq!(trail.recent().len(), KEPT + 1);
        assert!(trail.recent().iter().all(|event| event.user.len() <= MAX_TEXT_BYTES + 3));
    }
}
