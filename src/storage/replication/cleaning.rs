//! How many of the oldest segments are emptied, so that the journal takes about what is needed of it.
//!
//! Only the oldest segments of a journal can go: what is needed of them is written again at its end, and comes to be among the
//! oldest only when all of the journal that there was has gone. By then everything that was of no use is free. So where no
//! segment is emptied before more of the journal is of no use than is needed, at most one byte is written again for each that
//! is freed; where there is little room, at most four.
//!
//! What is needed is what the machines count, which leaves out a little of how messages lie in their entries. Were that ever
//! much, cleaning would never be done: so it writes no more than that many times what others have written, whatever is counted.
//! Nobody writes where publishers wait, and yet what is consumed or purged then has to go: so what is needed no more adds to what
//! cleaning may write, and what is in the way of records that were released, which is no estimate, is written in any case.
//!
//! No segment is free before all groups, one after the other, have written again what they need of it, and that takes room. Where
//! publishers wait for room it is the oldest segment alone that is emptied: what takes the last room wedges a node for good.
//! In the last segment that the disk has room for, even that is done only where all of it fits.

use ferrymq_journal::SegmentUse;

/// So many segments' worth may be of no use, however little is needed.
const USELESS_SEGMENTS: u64 = 6;
/// Where there is little room.
const FEWEST_USELESS_SEGMENTS: u64 = 1;
/// Bytes that are written again for each that is freed, at most, where there is little room.
const MOST_WRITTEN_AGAIN: u64 = 4;

/// What is known of a journal.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Journal {
    /// Bytes of it that somebody needs.
    pub(crate) needed: u64,
    /// Bytes by which that is less than the most that it has been.
    pub(crate) fallen: u64,
    /// Bytes that are free on its disk, where that is known.
    pub(crate) room: Option<u64>,
    /// Publishers wait for more of them.
    pub(crate) is_short: bool,
    /// Bytes that its newest segment still takes.
    pub(crate) left: u64,
    /// Bytes that were written by cleaning.
    pub(crate) written_again: u64,
    /// Bytes that were written by others, and those that there were before.
    pub(crate) written: u64,
}

impl Journal {
    /// Segments before this one are to be emptied; 0 where none is.
    pub(crate) fn clean_before(&self, segments: &[SegmentUse]) -> u64 {
        let Some((newest, sealed)) = segments.split_last() else { return 0 };
        let useless = segments.iter().map(|segment| segment.bytes).sum::<u64>().saturating_sub(self.needed);
        let has_little_room = self.is_short || self.room.is_some_and(|room| room < useless);
        let (times, fewest) =
            if has_little_room { (MOST_WRITTEN_AGAIN, FEWEST_USELESS_SEGMENTS) } else { (1, USELESS_SEGMENTS) };
        let may_stay = (self.needed / times).max(newest.capacity.saturating_mul(fewest));
        let may_write =
            self.written.saturating_add(self.fallen).saturating_mul(times).saturating_sub(self.written_again);
        // As many as have that much together, for all of it may be in them: what comes faster is cleaned faster. No more than may
        // be written: what went beyond that would be missing from what the next purge allows.
        let mut surplus = useless.saturating_sub(may_stay).min(may_write);
        let cleaned = sealed.iter().take_while(|segment| {
            let goes = surplus > 0;
            surplus = surplus.saturating_sub(segment.bytes);
            goes
        });
        cleaned.last().or_else(|| self.in_the_way(sealed)).map_or(0, |last| last.segment + 1)
    }

    /// Whether nothing is cleaned, and a segment's worth or more would be freed were only so many bytes `needed`. Less is not worth
    /// it: cleaning stops just where it does not pay, so that any byte less would begin it again.
    pub(crate) fn pays_only_with(&self, needed: u64, segments: &[SegmentUse]) -> bool {
        let needed = needed.saturating_add(segments.last().map_or(0, |newest| newest.capacity));
        self.clean_before(segments) == 0 && Self { needed, ..*self }.clean_before(segments) > 0
    }

    /// The oldest segment, where publishers wait and enough was released from it up to some other one. What consumers settle takes
    /// room, too: on a large disk more than is left, before enough of all the journal is of no use.
    ///
    /// Less than a segment is never enough: consumers may be at the oldest one, and what they take from the journal's end instead
    /// frees nothing.
    ///
    /// In the last segment, what is live of it may take half of what is left, and is not taken to shrink: consumers need the rest
    /// meanwhile, and for good where something else holds the oldest segment.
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

/// Bytes of records as they lie in the oldest segment, and as they would be written again.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Again {
    pub(crate) read: u64,
    pub(crate) written: u64,
}

/// Whether the `live` bytes of a segment fit into `left`. Of those that were `passed` over it is known what they come to; all
/// others are taken to shrink as much as `these`: entries are live as a whole, however few of their messages are.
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
