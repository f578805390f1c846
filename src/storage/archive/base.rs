//! A base: the state of a shard at an index. A restore loads it, then replays the log after it.

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader, Write as _};
use serde::{Deserialize, Serialize};

/// The manifest of a base. It is written last, and a base is invalid without it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Base {
    /// The shard; 0 is the catalogue.
    pub group: u32,
    /// Its name among the bases of the shard: see [`Base::id`].
    pub id: String,
    /// The term of the last entry that is in the state.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The index and time of the last command in the state, if available. Terms are not enough: another history may
    /// have the same ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_command: Option<(u64, u64)>,
    /// The commit index when the base had been read completely. The base lacks needed entries that were freed up to
    /// then, so it can restore only to this index or later.
    pub complete_from: u64,
    /// When the base had been read completely, in milliseconds since 1970.
    pub complete_at: u64,
    /// The first index of the log part that holds the entry after the base.
    pub log_from: u64,
    /// The gap between the archived log and this base, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
    /// When the last gap before an earlier base ended, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_gap_at: Option<u64>,
    /// The number of parts with entries that the state needs. They are numbered from 0.
    pub entry_parts: u32,
    /// The number of state parts, which follow the entry parts.
    pub state_parts: u32,
    /// Bytes of all parts, before they are compressed.
    pub bytes: u64,
}

/// A range of a shard's log that is missing from the archive, and ends at a base.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gap {
    /// The first entry that is missing.
    pub from: u64,
    /// Everything confirmed before this time is archived. In milliseconds since 1970; 0 if unknown.
    pub complete_until: u64,
}

/// Records a gap until the base that ends it exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GapNote {
    /// The gap. The archive may have some of its entries, from a write whose response was lost or from a later leader.
    pub gap: Gap,
    /// The commit index when the gap was noted. The note is obsolete once the archive has that entry, in its log or in
    /// a base.
    pub committed: u64,
}

impl Base {
    /// Returns the id of a base at `index`. `random` distinguishes bases made at the same index.
    #[must_use]
    pub fn id(index: u64, random: u32) -> String {
        format!("{index:020}-{random:08x}")
    }

    /// Returns a placeholder for the base that will end a gap, so that the archived log can continue after `index`
    /// before that base exists. It has no parts and is never complete, so no restore starts from it or crosses the gap,
    /// even in a build that treats it as a base. Its id sorts before that of a base at the same index, provided that
    /// one's random number is not 0.
    #[must_use]
    pub fn stand_in(group: u32, (term, index): (u64, u64), gap: Gap, now: u64) -> Self {
        Self {
            group,
            id: Self::id(index, 0),
            term,
            index,
            last_command: None,
            complete_from: u64::MAX,
            complete_at: now,
            log_from: index.saturating_add(1),
            gap: Some(gap),
            earlier_gap_at: None,
            entry_parts: 0,
            state_parts: 0,
            bytes: 0,
        }
    }

    /// Returns whether this is a placeholder from [`Base::stand_in`].
    #[must_use]
    pub fn is_stand_in(&self) -> bool {
        self.complete_from == u64::MAX
    }

    /// Returns whether `id` is a valid base id: either one from [`Base::id`], or the id of a replaced base at the same
    /// index with another random number appended, so that it sorts later.
    pub(crate) fn is_id(id: &str) -> bool {
        let Some((index, randoms)) = id.split_once('-') else { return false };
        let Ok(number) = index.parse::<u64>() else { return false };
        randoms.split('-').all(|random| {
            u32::from_str_radix(random, 16).is_ok_and(|parsed| Self::id(number, parsed) == format!("{index}-{random}"))
        })
    }

    /// Returns the index part of an id from [`Base::id`]. It sorts like the index.
    #[must_use]
    pub fn index_in(id: &str) -> &str {
        id.split('-').next().unwrap_or(id)
    }

    /// When the last gap before it ended, in milliseconds since 1970.
    #[must_use]
    pub fn last_gap_at(&self) -> Option<u64> {
        self.gap.map(|_| self.complete_at).or(self.earlier_gap_at)
    }

    /// Returns whether the base is complete with a log that ends just before `log_ends`. Only the log after the base
    /// records which entries were freed while it was made.
    #[must_use]
    pub fn is_whole(&self, log_ends: u64) -> bool {
        self.complete_from == self.index || self.complete_from < log_ends
    }
}

/// The index and record of an entry that a state needs.
pub type NeededEntry = (u64, Bytes);

/// Encodes `entries` as a base part.
pub(crate) fn pack_entries(entries: &[NeededEntry], out: &mut BytesMut) {
    out.reserve(entries.iter().map(|(_, record)| 12 + record.len()).sum());
    for (index, record) in entries {
        out.write_u64(*index);
        out.write_bytes(record);
    }
}

pub(crate) fn unpack_entries(content: Bytes) -> Result<Vec<NeededEntry>, Malformed> {
    let mut from = Reader::new(content);
    let mut entries = Vec::new();
    while !from.is_empty() {
        entries.push((from.u64("index")?, from.bytes("entry")?));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_base_that_replaces_another_has_the_name_of_a_base() {
        let first = Base::id(5, u32::MAX);
        for behind in ["", "-0000000a", "-0000000a-ffffffff"] {
            assert!(Base::is_id(&format!("{first}{behind}")), "{behind}");
        }
        for behind in ["-", "-a", "-0000000A", "-+000000a", "--0000000a", "-0000000a/..", ".old"] {
            assert!(!Base::is_id(&format!("{first}{behind}")), "{behind}");
        }
        for other in ["", "5-0000000a", Base::index_in(&first)] {
            assert!(!Base::is_id(other), "{other}");
        }
    }

    proptest! {
        #[test]
        fn entries_come_back(entries: Vec<(u64, Vec<u8>)>) {
            let entries: Vec<NeededEntry> = entries.into_iter().map(|(index, record)| (index, record.into())).collect();
            let mut out = BytesMut::new();
            pack_entries(&entries, &mut out);
            prop_assert_eq!(unpack_entries(out.freeze()).unwrap(), entries);
        }

        #[test]
        fn what_is_none_is_refused_or_read(content: Vec<u8>) {
            let _ = unpack_entries(content.into());
        }
    }
}
