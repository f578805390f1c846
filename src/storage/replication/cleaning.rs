//! Decides how many of the oldest segments to clean, so that the journal's size stays close to the data needed.
//!
//! Only a journal's oldest segments can be deleted. Their needed records are rewritten at its end, and become the
//! oldest again only after the whole earlier journal, with all its garbage, is gone. So if cleaning starts only when
//! garbage exceeds needed data, it rewrites at most one byte per byte freed; when space is low, at most four.
//!
//! The state machines estimate the needed bytes, omitting a little of the overhead of messages within entries. If that
//! error were large, cleaning would never finish. So whatever the estimate, its write budget is that same factor times
//! the bytes that others have written. Under backpressure nobody writes, but consumed or purged messages must still be
//! freed. So bytes that are no longer needed add to the budget, and records that block the deletion of released ones,
//! which are counted exactly, are rewritten regardless.
//!
//! A segment is free only after every group in turn has rewritten its needed records, which takes space. Under
//! backpressure only the oldest segment is cleaned, because using up the last space wedges a node permanently. In the
//! last segment that the disk has space for, even that is done only if everything fits.

use ferrymq_journal::SegmentUse;

/// The garbage that is tolerated, in segments, however little data is needed.
const USELESS_SEGMENTS: u64 = 6;
/// The garbage that is tolerated, in segments, when space is low.
const FEWEST_USELESS_SEGMENTS: u64 = 1;
/// The maximum bytes rewritten per byte freed when space is low.
const MOST_WRITTEN_AGAIN: u64 = 4;

/// The figures of a journal that cleaning decides by.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Journal {
    /// The bytes that are still needed.
    pub(crate) needed: u64,
    /// How far `needed` is below its peak, in bytes.
    pub(crate) fallen: u64,
    /// The free bytes on its disk, if known.
    pub(crate) room: Option<u64>,
    /// Whether publishers are waiting for space.
    pub(crate) is_short: bool,
    /// The bytes left in its newest segment.
    pub(crate) left: u64,
    /// Bytes that were written by cleaning.
    pub(crate) written_again: u64,
    /// The bytes written other than by cleaning, plus those present at startup.
    pub(crate) written: u64,
}

impl Journal {
    /// Returns the segment before which all segments should be cleaned, or 0 for none.
    pub(crate) fn clean_before(&self, segments: &[SegmentUse]) -> u64 {
        let Some((newest, sealed)) = segments.split_last() else { return 0 };
        let useless = segments.iter().map(|segment| segment.bytes).sum::<u64>().saturating_sub(self.needed);
        let has_little_room = self.is_short || self.room.is_some_and(|room| room < useless);
        let (times, fewest) =
            if has_little_room { (MOST_WRITTEN_AGAIN, FEWEST_USELESS_SEGMENTS) } else { (1, USELESS_SEGMENTS) };
        let may_stay = (self.needed / times).max(newest.capacity.saturating_mul(fewest));
        let may_write =
            self.written.saturating_add(self.fallen).saturating_mul(times).saturating_sub(self.written_again);
        // Clean enough segments to add up to the surplus, since they may hold all of it: cleaning thus keeps pace with
        // the garbage. Stay within the write budget, because any excess would reduce what the next purge allows.
        let mut surplus = useless.saturating_sub(may_stay).min(may_write);
        let cleaned = sealed.iter().take_while(|segment| {
            let goes = surplus > 0;
            surplus = surplus.saturating_sub(segment.bytes);
            goes
        });
        cleaned.last().or_else(|| self.in_the_way(sealed)).map_or(0, |last| last.segment + 1)
    }

    /// Returns whether cleaning is idle, but would free at least a segment's worth if only `needed` bytes were needed.
    /// Less is not worthwhile: cleaning stops exactly at break-even, so a single byte less would restart it.
    pub(crate) fn pays_only_with(&self, needed: u64, segments: &[SegmentUse]) -> bool {
        let needed = needed.saturating_add(segments.last().map_or(0, |newest| newest.capacity));
        self.clean_before(segments) == 0 && Self { needed, ..*self }.clean_before(segments) > 0
    }

    /// Returns the oldest segment if publishers are waiting and enough was released between it and some later segment.
    /// Settlements take space too: on a large disk they would use up what is left before enough of the whole journal is
    /// garbage.
    ///
    /// Less than a segment is never enough: consumers may be working on the oldest one, and consuming those messages
    /// from the journal's end instead frees nothing.
    ///
    /// In the last segment, the oldest segment's live bytes may take half of the space left, and are not assumed to
    /// shrink. Consumers need the rest meanwhile, and permanently if something else pins the oldest segment.
    fn in_the_way<'a>(&self, sealed: &'a [SegmentUse]) -> Option<&'a SegmentUse> {
        let oldest = sealed.first()?;
        let fits = self.room.is_some_and(|room| room >= oldest.capacity || oldest.live_bytes <= self.left / 2);
        let (mut live, mut released) = (0_u64, 0_u64);
        let pays = |segment: &SegmentUse| {
            live += segment.live_bytes;
            released += segment.bytes.saturating_sub(segment.live_bytes);
            released >= oldest.capacity && released > live / MOST_WRITTEN_AGAIN
        };
        (self.is_short && fits && sealed.iter().any(pays)).then_some(oldest)
    }
}

/// The size of records in the oldest segment, before and after rewriting.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Again {
    pub(crate) read: u64,
    pub(crate) written: u64,
}

/// Returns whether a segment's `live` bytes fit into `left` after compaction. The compacted size of the skipped
/// records, `passed`, is known. All others are assumed to shrink by the same ratio as `these`: an entry counts as fully
/// live, however few of its messages are.
pub(crate) fn all_fits(live: u64, these: Again, passed: Again, left: u64) -> bool {
    let others = live.saturating_sub(passed.read).max(these.read);
    let fits = |left: u64| others.saturating_mul(these.written) <= left.saturating_mul(these.read);
    left.checked_sub(passed.written).is_some_and(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Full segments of 64 MiB, from number 7 on.
    fn segments(count: u64) -> Vec<SegmentUse> {
        let segment = |segment| SegmentUse {
            segment,
            capacity: 64 * MIB,
            bytes: 64 * MIB,
            live_bytes: 64 * MIB,
            live_records: 1,
        };
        (7..7 + count).map(segment).collect()
    }

    fn journal(needed: u64) -> Journal {
        Journal { needed: needed * MIB, written: u64::MAX, ..Journal::default() }
    }

    #[test]
    fn as_many_segments_are_cleaned_as_there_is_too_much_of_no_use() {
        assert_eq!(journal(1).clean_before(&segments(6)), 0);
        assert_eq!(journal(1).clean_before(&segments(7)), 8);
        assert_eq!(journal(1).clean_before(&segments(20)), 21);
        assert_eq!(journal(0).clean_before(&[]), 0);
    }

    #[test]
    fn nothing_is_cleaned_while_more_is_needed_than_is_of_no_use_unless_there_is_little_room() {
        let half = journal(1280);
        assert_eq!(half.clean_before(&segments(40)), 0);
        assert_eq!(half.clean_before(&segments(42)), 9);
        let much_room = Journal { room: Some(1300 * MIB), ..half };
        assert_eq!(much_room.clean_before(&segments(40)), 0);
        let little_room = Journal { room: Some(1200 * MIB), ..half };
        // 1,280 MiB are of no use, of which 320 may stay.
        assert_eq!(little_room.clean_before(&segments(40)), 7 + 15);
        let full = Journal { is_short: true, ..journal(2100) };
        assert_eq!(full.clean_before(&segments(40)), 0, "a fifth is not of no use");
    }

    #[test]
    fn to_need_less_pays_only_where_it_begins_a_cleaning_that_frees_a_segment() {
        let pays =
            |now, then: u64| Journal { is_short: true, ..journal(now) }.pays_only_with(then * MIB, &segments(40));
        assert!(pays(2560, 1950));
        assert!(!pays(2560, 2200), "a fifth would not be of no use");
        assert!(!pays(2050, 2040), "next to nothing would be freed");
        assert!(!pays(2000, 1000), "it is cleaned anyway");
    }

    #[test]
    fn a_wrong_count_does_not_have_the_same_written_again_and_again() {
        let wrong = Journal { written: 1000, written_again: 999, ..journal(0) };
        assert!(wrong.clean_before(&segments(40)) > 0);
        assert_eq!(Journal { written_again: 1000, ..wrong }.clean_before(&segments(40)), 0);
    }

    /// Far more is needed than is counted, cleaning has written all that it may, and publishers wait.
    fn spent() -> Journal {
        Journal {
            is_short: true,
            room: Some(150 * MIB),
            written: 2560 * MIB,
            written_again: 4 * 2560 * MIB,
            ..journal(100)
        }
    }

    #[test]
    fn what_was_released_is_cleaned_on_a_full_disk_though_a_wrong_count_has_had_all_written_that_may_be() {
        let mut segments = segments(40);
        assert_eq!(spent().clean_before(&segments), 0);
        segments[0].live_bytes = 1000;
        segments[1].live_bytes = 0;
        segments[2].live_bytes = 0;
        assert_eq!(spent().clean_before(&segments), 8);
    }

    /// No record is released where the messages of a purged queue share their entries with others.
    #[test]
    fn what_is_needed_no_more_lets_cleaning_write_four_times_as_much_and_no_more() {
        let purged = Journal { fallen: 64 * MIB, ..spent() };
        assert_eq!(purged.clean_before(&segments(40)), 7 + 4);
        let cleaned = Journal { written_again: purged.written_again + 4 * 64 * MIB, ..purged };
        assert_eq!(cleaned.clean_before(&segments(40)), 0);
    }

    /// A dead letter lies before a backlog of 10 GiB, of which three segments were consumed.
    #[test]
    fn a_little_in_the_oldest_segment_does_not_keep_what_consumers_free_from_a_full_disk() {
        let mut segments = segments(160);
        let full = Journal { is_short: true, room: Some(150 * MIB), ..journal(157 * 64) };
        assert_eq!(full.clean_before(&segments), 0);
        segments[0].live_bytes = 1000;
        segments[1].live_bytes = 0;
        segments[2].live_bytes = 0;
        assert_eq!(full.clean_before(&segments), 8);
        assert_eq!(Journal { is_short: false, ..full }.clean_before(&segments), 0);
        let in_last_segment = |left| Journal { room: Some(MIB), left, ..full }.clean_before(&segments);
        assert_eq!(in_last_segment(2000), 8);
        assert_eq!(in_last_segment(1999), 0, "too little would be left for consumers");
    }

    #[test]
    fn full_segments_are_cleaned_on_a_full_disk_where_enough_behind_them_is_free() {
        let mut segments = segments(160);
        let full = Journal { is_short: true, room: Some(150 * MIB), ..journal(158 * 64) };
        segments[7].live_bytes = 0;
        assert_eq!(full.clean_before(&segments), 0);
        segments[8].live_bytes = 0;
        assert_eq!(full.clean_before(&segments), 8);
    }

    #[test]
    fn a_segment_fits_by_what_is_left_of_its_entries() {
        let fits = |live, read, written, left| all_fits(live, Again { read, written }, Again::default(), left);
        assert!(!fits(64 * MIB, 4 * MIB, 4 * MIB, 63 * MIB), "a part frees nothing");
        assert!(fits(63 * MIB, 4 * MIB, 4 * MIB, 63 * MIB));
        assert!(fits(1000, 1000, 1000, 1000), "a lone dead letter");
        assert!(fits(64 * MIB, 4 * MIB, 1000, MIB), "a few among many that were consumed");
    }

    #[test]
    fn entries_that_did_not_shrink_need_their_room_though_later_ones_do() {
        let (whole, quarter) = (Again { read: 4 * MIB, written: 4 * MIB }, Again { read: 4 * MIB, written: MIB });
        assert!(!all_fits(64 * MIB, quarter, whole, 18 * MIB));
        assert!(all_fits(64 * MIB, quarter, whole, 19 * MIB));
        assert!(!all_fits(8 * MIB, Again { read: 4 * MIB, written: 0 }, whole, 3 * MIB));
    }

    #[test]
    fn a_backlog_that_is_consumed_in_its_order_is_not_written_again_just_before_that() {
        let mut segments = segments(160);
        for left in [48, 32, 8] {
            segments[0].live_bytes = left * MIB;
            let full = Journal { is_short: true, room: Some(150 * MIB), ..journal(159 * 64 + left) };
            assert_eq!(full.clean_before(&segments), 0);
        }
    }
}
