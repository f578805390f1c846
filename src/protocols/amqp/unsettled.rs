//! A channel's unsettled deliveries.

use std::collections::VecDeque;

use ferrymq_core::{ConsumerId, DeliveryId, Settlement};

/// The capacity that a connection retains for settlements: enough for repeated batches with a prefetch of a thousand.
/// No more, because each of thousands of connections can reach its peak in turn.
const ROOM: usize = 1024;

/// A connection's batch of settlements that are not passed to the session yet.
#[derive(Debug)]
pub(crate) struct Settling {
    pub(crate) how: Settlement,
    pub(crate) ids: Vec<DeliveryId>,
}

impl Settling {
    /// Flushes the batch to `settle`, unless it is empty.
    pub(crate) fn tell(&mut self, settle: impl FnOnce(&[DeliveryId], Settlement)) {
        if !self.ids.is_empty() {
            settle(&self.ids, self.how);
            self.ids.clear();
            self.ids.shrink_to(ROOM);
        }
    }
}

/// A delivery that its client has to settle.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sent {
    pub(crate) delivery_tag: u64,
    pub(crate) id: DeliveryId,
    /// `None` for a `basic.get`.
    pub(crate) consumer: Option<ConsumerId>,
    /// Its start position in the output stream.
    pub(crate) position: u64,
    /// When its consumer timeout starts, by the clock of `timeouts.rs`.
    pub(crate) since: u32,
    /// About when it was delivered, in seconds since 1970.
    pub(crate) at: u32,
}

#[derive(Debug)]
struct Entry {
    sent: Sent,
    settled: bool,
}

impl Entry {
    fn unsettled(&self) -> Option<Sent> {
        (!self.settled).then_some(self.sent)
    }
}

/// Deliveries by their tags, oldest first.
///
/// A delivery settled out of order stays as a gap until it is the oldest, or until half the entries are gaps. This
/// avoids shifting the others on every settlement.
#[derive(Debug, Default)]
pub(crate) struct Unsettled {
    entries: VecDeque<Entry>,
    gaps: usize,
    /// Settlements of the open transaction. Their deliveries use up prefetch and memory until it has committed.
    deferred: Vec<(Sent, Settlement)>,
    /// The number of settlements in a commit that is in flight.
    committing: usize,
    /// The highest tag revoked by a consumer timeout.
    revoked_up_to: u64,
    /// If the channel ends now, that does not count against the delivery limit.
    pub(crate) is_excused: bool,
}

/// No such delivery is unsettled.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnknownTag(pub(crate) u64);

impl Unsettled {
    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.gaps + self.deferred.len() + self.committing
    }

    /// Returns about when the oldest was delivered, in milliseconds since 1970.
    pub(crate) fn oldest_at(&self) -> Option<u64> {
        let oldest = [self.deferred.first().map(|(sent, _)| *sent), self.entries.iter().find_map(Entry::unsettled)];
        oldest.into_iter().flatten().map(|sent| u64::from(sent.at) * 1000).min()
    }

    /// Tags must grow.
    pub(crate) fn push(&mut self, sent: Sent) {
        self.entries.push_back(Entry { sent, settled: false });
    }

    /// Removes the delivery `tag`, or with `multiple` all up to it. Tag 0 with `multiple` means all deliveries.
    pub(crate) fn settle(&mut self, tag: u64, multiple: bool, ids: &mut Vec<DeliveryId>) -> Result<(), UnknownTag> {
        let mut add = |sent: Sent| ids.push(sent.id);
        match self.take(tag, multiple, &mut add) {
            // A consumer that has timed out may still finish its work. That must not close the channel for the others.
            Err(_) if (1..=self.revoked_up_to).contains(&tag) => {
                if multiple {
                    self.take_first(self.entries.partition_point(|entry| entry.sent.delivery_tag <= tag), add);
                }
                Ok(())
            }
            taken => taken,
        }
    }

    /// As [`Self::settle`], but keeps the settlement until the transaction ends.
    pub(crate) fn defer(&mut self, tag: u64, multiple: bool, settlement: Settlement) -> Result<(), UnknownTag> {
        let mut deferred = std::mem::take(&mut self.deferred);
        let taken = self.take(tag, multiple, |sent| deferred.push((sent, settlement)));
        self.deferred = deferred;
        taken
    }

    /// Returns the deferred settlements. They count as unsettled until [`Self::end_commit`].
    pub(crate) fn begin_commit(&mut self) -> Vec<(DeliveryId, Settlement)> {
        self.committing = self.deferred.len();
        std::mem::take(&mut self.deferred).into_iter().map(|(sent, settlement)| (sent.id, settlement)).collect()
    }

    /// Returns the number of settlements that the commit had.
    pub(crate) fn end_commit(&mut self) -> usize {
        std::mem::take(&mut self.committing)
    }

    /// Forgets the deferred settlements, so that their deliveries can be settled again.
    pub(crate) fn roll_back(&mut self) {
        if self.deferred.is_empty() {
            return;
        }
        self.remove_gaps();
        self.entries
            .extend(std::mem::take(&mut self.deferred).into_iter().map(|(sent, _)| Entry { sent, settled: false }));
        self.entries.make_contiguous().sort_by_key(|entry| entry.sent.delivery_tag);
    }

    /// Takes out the deliveries of consumers that have timed out. Late settlements of these are ignored.
    pub(crate) fn revoke(&mut self, has_timed_out: impl Fn(ConsumerId) -> bool) -> Vec<DeliveryId> {
        let mut ids = Vec::new();
        for entry in &mut self.entries {
            if !entry.settled && entry.sent.consumer.is_some_and(&has_timed_out) {
                entry.settled = true;
                ids.push(entry.sent.id);
                self.revoked_up_to = self.revoked_up_to.max(entry.sent.delivery_tag);
            }
        }
        self.remove_gaps();
        ids
    }

    fn take(&mut self, tag: u64, multiple: bool, mut each: impl FnMut(Sent)) -> Result<(), UnknownTag> {
        if multiple && tag == 0 {
            self.take_all(each);
            return Ok(());
        }
        let at =
            self.entries.binary_search_by_key(&tag, |entry| entry.sent.delivery_tag).map_err(|_| UnknownTag(tag))?;
        let entry = self.entries.get_mut(at).filter(|entry| !entry.settled).ok_or(UnknownTag(tag))?;
        if multiple {
            self.take_first(at + 1, each);
        } else {
            each(entry.sent);
            entry.settled = true;
            self.gaps += 1;
        }
        self.close_gaps();
        Ok(())
    }

    /// Takes out all whose settlement is not deferred.
    pub(crate) fn take_all(&mut self, each: impl FnMut(Sent)) {
        self.take_first(self.entries.len(), each);
    }

    fn take_first(&mut self, entries: usize, mut each: impl FnMut(Sent)) {
        for entry in self.entries.drain(..entries) {
            match entry.unsettled() {
                Some(sent) => each(sent),
                None => self.gaps -= 1,
            }
        }
    }

    fn remove_gaps(&mut self) {
        self.entries.retain(|entry| !entry.settled);
        self.gaps = 0;
    }

    fn close_gaps(&mut self) {
        while self.entries.front().is_some_and(|entry| entry.settled) {
            self.entries.pop_front();
            self.gaps -= 1;
        }
        if self.gaps > 64 && self.gaps * 2 > self.entries.len() {
            self.remove_gaps();
        }
    }

    /// Releases the capacity beyond `deliveries` entries.
    pub(crate) fn shrink_to(&mut self, deliveries: usize) {
        self.entries.shrink_to(deliveries);
    }

    /// Returns all unsettled deliveries, except those of a commit in flight, which the session owns.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Sent> + '_ {
        self.deferred.iter().map(|(sent, _)| *sent).chain(self.entries.iter().filter_map(Entry::unsettled))
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use super::*;

    fn id(message: u64) -> DeliveryId {
        DeliveryId { shard: 1, queue: NonZeroU64::MIN, message, returns: 0, reader: None }
    }

    fn sent(tag: u64) -> Sent {
        Sent { delivery_tag: tag, id: id(tag), consumer: None, position: 0, since: 0, at: 0 }
    }

    fn unsettled(tags: impl IntoIterator<Item = u64>) -> Unsettled {
        let mut unsettled = Unsettled::default();
        for tag in tags {
            unsettled.push(sent(tag));
        }
        unsettled
    }

    fn settle(unsettled: &mut Unsettled, tag: u64, multiple: bool) -> Result<Vec<u64>, UnknownTag> {
        let mut ids = Vec::new();
        unsettled.settle(tag, multiple, &mut ids)?;
        Ok(ids.into_iter().map(|id| id.message).collect())
    }

    #[test]
    fn multiple_settles_all_that_came_before_and_are_still_there() {
        let mut unsettled = unsettled([1, 2, 4, 5, 9]);
        assert_eq!(settle(&mut unsettled, 2, false), Ok(vec![2]));
        assert_eq!(settle(&mut unsettled, 5, true), Ok(vec![1, 4, 5]));
        assert_eq!(unsettled.len(), 1);
        assert_eq!(settle(&mut unsettled, 0, true), Ok(vec![9]));
        assert_eq!(settle(&mut unsettled, 0, true), Ok(vec![]));
    }

    #[test]
    fn a_tag_that_is_settled_or_was_never_given_is_unknown() {
        let mut unsettled = unsettled([1, 2, 3]);
        assert_eq!(settle(&mut unsettled, 2, false), Ok(vec![2]));
        assert_eq!(settle(&mut unsettled, 2, false), Err(UnknownTag(2)));
        assert_eq!(settle(&mut unsettled, 0, false), Err(UnknownTag(0)));
        assert_eq!(settle(&mut unsettled, 4, true), Err(UnknownTag(4)));
    }

    #[test]
    fn one_that_is_never_settled_does_not_keep_the_others() {
        let mut unsettled = unsettled([1]);
        for tag in 2..10_000 {
            unsettled.push(sent(tag));
            assert_eq!(settle(&mut unsettled, tag, false), Ok(vec![tag]));
        }
        assert_eq!(unsettled.len(), 1);
        assert!(unsettled.entries.len() < 200);
    }

    #[test]
    fn no_room_is_kept_for_many_that_were_settled_together() {
        let mut settling = Settling { how: Settlement::Requeue, ids: (1..=10_000).map(id).collect() };
        let mut told = None;
        settling.tell(|ids, how| told = Some((ids.len(), how)));
        assert_eq!(told, Some((10_000, Settlement::Requeue)));
        assert!(settling.ids.is_empty() && (1000..=ROOM).contains(&settling.ids.capacity()));
    }
}
