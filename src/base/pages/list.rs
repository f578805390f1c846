//! The list of a table's pages.

use std::collections::VecDeque;

/// A short list does not shrink if its capacity is at most this.
const SPARE: usize = 64;

/// An indexed list, split into parts. An insert or removal shifts only items of the same part. A single deque would
/// shift all items on one side, which is megabytes in the middle of a long table.
#[derive(Debug, Clone)]
pub(crate) enum List<T> {
    /// At most as many items as fit into one part.
    Short(VecDeque<T>),
    /// Boxed, so that this variant does not make a short list larger.
    Long(Box<Parts<T>>),
}

/// At least two parts, none of them empty.
#[derive(Debug, Clone)]
pub(crate) struct Parts<T>(VecDeque<Part<T>>);

#[derive(Debug, Clone)]
struct Part<T> {
    /// The previous part's `start` plus its length, wrapping. The first part may start at any value, so that a change
    /// at either end of the list leaves the other parts untouched.
    start: usize,
    items: VecDeque<T>,
}

impl<T> List<T> {
    pub(crate) fn new() -> Self {
        Self::Short(VecDeque::new())
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Short(items) => items.len(),
            Self::Long(parts) => parts.before(parts.last()) + parts.0[parts.last()].items.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        match self {
            Self::Short(items) => items.get(at),
            Self::Long(parts) => {
                let (part, within) = parts.place(at);
                parts.0[part].items.get(within)
            }
        }
    }

    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        match self {
            Self::Short(items) => items.get_mut(at),
            Self::Long(parts) => {
                let (part, within) = parts.place(at);
                parts.0[part].items.get_mut(within)
            }
        }
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.get(0)
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.get(self.len().checked_sub(1)?)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let (short, long) = match self {
            Self::Short(items) => (Some(items), None),
            Self::Long(parts) => (None, Some(&parts.0)),
        };
        short.into_iter().chain(long.into_iter().flatten().map(|part| &part.items)).flatten()
    }

    /// Returns the index of the first item for which `is` is false. It must be true for a prefix of the list and false
    /// for the rest.
    pub(crate) fn partition_point(&self, is: impl Fn(&T) -> bool) -> usize {
        match self {
            Self::Short(items) => items.partition_point(is),
            Self::Long(parts) => {
                let part = parts.0.partition_point(|part| part.items.front().is_some_and(&is)).saturating_sub(1);
                parts.before(part) + parts.0[part].items.partition_point(is)
            }
        }
    }

    /// Inserts `item` at index `at`, which may be at most the length. No part grows beyond `most`, which must be at
    /// least 2.
    pub(crate) fn insert(&mut self, at: usize, item: T, most: usize) {
        match self {
            Self::Short(items) if items.len() < most => items.insert(at, item),
            Self::Short(items) => {
                let mut parts = Parts(VecDeque::from([Part { start: 0, items: std::mem::take(items) }]));
                parts.insert(at, item, most);
                *self = Self::Long(Box::new(parts));
            }
            Self::Long(parts) => parts.insert(at, item, most),
        }
    }

    pub(crate) fn remove(&mut self, at: usize) -> Option<T> {
        match self {
            Self::Short(items) => remove_and_shrink(items, at, SPARE),
            Self::Long(parts) => {
                let item = parts.remove(at);
                if parts.0.len() == 1 {
                    let items = std::mem::take(&mut parts.0[0].items);
                    *self = Self::Short(items);
                }
                item
            }
        }
    }
}

impl<T> Parts<T> {
    fn last(&self) -> usize {
        self.0.len() - 1
    }

    /// Returns the number of items in the parts before `part`.
    fn before(&self, part: usize) -> usize {
        self.0[part].start.wrapping_sub(self.0[0].start)
    }

    /// Returns the part that holds index `at`, and the index within it. An index past the end maps to the last part.
    /// The first and last parts need no search.
    fn place(&self, at: usize) -> (usize, usize) {
        let first = &self.0[0];
        let part = if at < first.items.len() {
            0
        } else if at >= self.before(self.last()) {
            self.last()
        } else {
            self.0.partition_point(|part| part.start.wrapping_sub(first.start) <= at) - 1
        };
        (part, at - self.before(part))
    }

    fn insert(&mut self, at: usize, item: T, most: usize) {
        let (part, within) = self.place(at);
        let Part { start, items } = &mut self.0[part];
        if items.len() >= most {
            // Appending starts a new part and leaves the previous one full.
            let stay = if within < items.len() { most / 2 } else { items.len() };
            let behind = Part { start: start.wrapping_add(stay), items: items.split_off(stay) };
            items.shrink_to_fit();
            self.0.insert(part + 1, behind);
        }
        let (part, within) = self.place(at);
        self.0[part].items.insert(within, item);
        self.has_grown(part, 1);
    }

    fn remove(&mut self, at: usize) -> Option<T> {
        let (part, within) = self.place(at);
        // Parts are never merged, so they keep no spare capacity.
        let item = remove_and_shrink(&mut self.0[part].items, within, 0)?;
        self.has_grown(part, -1);
        if self.0[part].items.is_empty() {
            remove_and_shrink(&mut self.0, part, SPARE);
        }
        Some(item)
    }

    /// Adjusts the starts after the length of `part` changed by `by`. Updates the side with fewer parts.
    fn has_grown(&mut self, part: usize, by: isize) {
        let (side, by) = if part < self.0.len() / 2 { (0..part + 1, -by) } else { (part + 1..self.0.len(), by) };
        for other in self.0.range_mut(side) {
            other.start = other.start.wrapping_add_signed(by);
        }
    }
}

/// Removes the item at `at`. Shrinks `items` if its capacity exceeds `spare` and less than a quarter is used.
fn remove_and_shrink<T>(items: &mut VecDeque<T>, at: usize, spare: usize) -> Option<T> {
    let item = items.remove(at);
    if items.capacity() > spare && items.len() < items.capacity() / 4 {
        items.shrink_to(items.len() * 2);
    }
    item
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(list: &List<usize>, plain: &[usize], most: usize) {
        assert_eq!(list.iter().copied().collect::<Vec<_>>(), plain);
        assert_eq!((list.len(), list.front(), list.back()), (plain.len(), plain.first(), plain.last()));
        for at in 0..plain.len() + 2 {
            assert_eq!(list.get(at), plain.get(at));
        }
        for at in [0, 1, plain.len() / 2, plain.len()].map(|at| at.min(plain.len())) {
            assert_eq!(list.partition_point(|item| plain[..at].contains(item)), at);
        }
        match list {
            List::Short(items) => assert!(items.len() <= most),
            List::Long(parts) => {
                assert!(parts.0.len() > 1);
                assert!(parts.0.iter().all(|part| (1..=most).contains(&part.items.len())));
            }
        }
    }

    proptest! {
        #[test]
        fn a_list_in_parts_is_like_one_that_is_whole(
            acts in prop::collection::vec((any::<bool>(), any::<usize>(), 1..12_usize), 1..40),
            most in 2..7_usize,
        ) {
            let (mut list, mut plain) = (List::<usize>::new(), Vec::<usize>::new());
            let mut next = 0;
            for (comes, place, count) in acts {
                let from = place % (plain.len() + 1);
                for step in 0..count {
                    if comes {
                        next += 1;
                        list.insert(from + step, next, most);
                        plain.insert(from + step, next);
                    } else {
                        let expected = (from < plain.len()).then(|| plain.remove(from));
                        assert_eq!(list.get_mut(from).copied(), expected);
                        assert_eq!(list.remove(from), expected);
                    }
                }
                check(&list, &plain, most);
            }
        }
    }

    #[test]
    fn a_short_list_takes_no_more_than_a_queue_and_one_that_was_long_is_short_again() {
        assert_eq!(size_of::<List<usize>>(), size_of::<VecDeque<usize>>());
        let mut list = List::<usize>::new();
        (0..80).for_each(|at| list.insert(at, at, 8));
        assert!(matches!(&list, List::Long(parts) if parts.0.len() == 10));
        (0..72).for_each(|item| assert_eq!(list.remove(0), Some(item)));
        assert!(matches!(&list, List::Short(items) if items.len() == 8));
    }
}
