//! Tells abandoned queues from dead-letter queues, which need no consumer.
//!
//! Bindings cannot tell, because a dead-letter exchange may feed work queues too. So a queue's oldest message is read,
//! once for as long as the queue stays unconsumed.

use std::{collections::HashMap, time::Duration};

use ferrymq_overseer::Browse;
use ferrymq_queue::{QueueId, decode_message};
use tokio::time::{Instant, timeout};

use super::{MonitorState, time_slice::TimeSlice};
use crate::{
    link::Reply,
    node::Parts,
    shard::{Scan, ScanMode, browse_here},
};

/// A sample begins no further read after this time.
const READ_FOR: Duration = Duration::from_millis(50);
/// How long one read may take. It may wait behind a user's search.
const TO_READ: Duration = Duration::from_secs(1);

/// A queue that has messages, and nothing that takes them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Candidate {
    /// It comes first, so that queues that come and go cannot keep an older one from being read.
    pub(super) since: u64,
    pub(super) shard: u32,
    pub(super) queue: QueueId,
}

/// Whether each candidate that was read is a dead-letter queue.
#[derive(Default)]
pub(super) struct Verdicts(HashMap<Candidate, bool>);

impl Verdicts {
    /// Counts the candidates that are not dead-letter queues. One that cannot be read counts, and one that waits for its
    /// turn does not.
    pub(super) async fn count(&mut self, parts: &Parts, state: &MonitorState, candidates: Vec<Candidate>) -> u64 {
        let (known, mut unread, mut slice) = (std::mem::take(&mut self.0), Vec::new(), TimeSlice::begin());
        for candidate in candidates {
            match known.get(&candidate) {
                Some(verdict) => self.0.extend([(candidate, *verdict)]),
                None => unread.push(candidate),
            }
            slice.yield_if_over().await;
        }
        unread.sort_unstable();
        let (begun, mut unreadable) = (Instant::now(), 0);
        for candidate in unread {
            match timeout(TO_READ, Box::pin(has_dead_letters(parts, state, candidate))).await {
                Ok(Some(verdict)) => self.0.extend([(candidate, verdict)]),
                Ok(None) | Err(_) => unreadable += 1,
            }
            if begun.elapsed() >= READ_FOR {
                break;
            }
            slice.yield_if_over().await;
        }
        self.0.values().filter(|verdict| !**verdict).count() as u64 + unreadable
    }
}

/// Whether the oldest message is another queue's dead letter. One that has died in this queue has come back as work.
async fn has_dead_letters(parts: &Parts, state: &MonitorState, candidate: Candidate) -> Option<bool> {
    let Candidate { shard, queue, .. } = candidate;
    let wanted = Browse { limit: 1, body_bytes: 0, ..Browse::default() };
    let scan = Scan { shard, queue, mode: ScanMode::Applied, wanted, only: None };
    let reply = browse_here(&parts.replicas, scan, state.settings.translator.clone()).await;
    let Reply::Browsed(Ok(mut found)) = reply else { return None };
    let oldest = decode_message(found.messages.pop()?.encoded.into()).ok()?;
    let Some(annotations) = &oldest.annotations else { return Some(false) };
    let name = parts.catalogue.read(|catalogue| Some(catalogue.queue_by_id(queue)?.1.to_owned())).ok()??;
    Some(!annotations.deaths.is_empty() && annotations.deaths.iter().all(|death| death.queue.as_str() != name))
}
