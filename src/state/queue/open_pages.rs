//! Which queues of a shard have pages open: together no more than so many, however many queues there are.

use std::collections::{BTreeMap, VecDeque};

use crate::{Queue, QueueId};

/// Pages of a shard that commands may leave unpacked, of some 8 KiB each. One queue has far fewer.
pub(crate) const OPEN_PAGES: usize = 256;

/// It differs between replicas, and nothing of their state depends on it.
#[derive(Debug, Default)]
pub(crate) struct OpenPages {
    /// Queues, the one that was changed last at the end, and the pages that each had when it last had any.
    queues: VecDeque<(QueueId, usize)>,
    /// Of all these.
    pages: usize,
}

impl OpenPages {
    /// A queue was changed. Where too many pages are open now, those of the queues that were changed longest ago are packed.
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
