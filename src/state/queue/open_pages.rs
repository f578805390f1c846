//! Tracks which queues of a shard have open pages, and bounds the total regardless of the number of queues.

use std::collections::{BTreeMap, VecDeque};

use crate::{Queue, QueueId};

/// How many pages of a shard commands may leave unpacked, at about 8 KiB each. A single queue has far fewer.
pub(crate) const OPEN_PAGES: usize = 256;

/// Local to each replica. The replicated state does not depend on it.
#[derive(Debug, Default)]
pub(crate) struct OpenPages {
    /// Queues, least recently changed first, each with its last non-zero count of open pages.
    queues: VecDeque<(QueueId, usize)>,
    /// The sum of the counts in `queues`.
    pages: usize,
}

impl OpenPages {
    /// Records that a queue changed. If too many pages are open now, packs those of the least recently changed queues.
    pub(crate) fn changed(&mut self, id: QueueId, queues: &mut BTreeMap<QueueId, Queue>) {
        let pages = queues.get(&id).map_or(0, Queue::unpacked_pages);
        if pages == 0 {
            return;
        }
        let at = self.queues.iter().rposition(|(other, _)| *other == id);
        let before = at.and_then(|at| self.queues.remove(at)).map_or(0, |(_, before)| before);
        self.queues.push_back((id, pages));
        self.pages = self.pages + pages - before;
        while self.pages > OPEN_PAGES
            && let Some((oldest, had)) = self.queues.pop_front()
        {
            self.pages -= had;
            if let Some(queue) = queues.get_mut(&oldest) {
                queue.close_pages();
            }
        }
    }
}
