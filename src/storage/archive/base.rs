//! The state of a shard at an index: what a restore begins with, before the log behind it.

use bytes::{Bytes, BytesMut};
use ferrymq_wire::{Malformed, Reader, Write as _};
use serde::{Deserialize, Serialize};

/// What a base is, and of how many parts. It is written last: a base without it is none.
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
    /// Index and time of the last command that is in the state, where that was at hand: another history may have the same terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_command: Option<(u64, u64)>,
    /// The last entry that was committed when all of it was read. What the state needs and was given free up to there is not
    /// in the base: it serves for this index and later ones.
    pub complete_from: u64,
    /// When that was, in milliseconds since 1970.
    pub complete_at: u64,
    /// The part of the log that has the entry behind the base begins with this one.
    pub log_from: u64,
    /// What the archive has not got between the log before it and the base; none where there is no such gap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
    /// When the last gap ended that an earlier base follows, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_gap_at: Option<u64>,
    /// Parts with entries that the state needs: numbers 0, 1, ...
    pub entry_parts: u32,
    /// Parts of the state, which come after those.
    pub state_parts: u32,
    /// Bytes of all parts, before they are compressed.
    pub bytes: u64,
}

/// Some of a shard's log that is not in the archive, up to a base.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gap {
    /// The first entry that is missing.
    pub from: u64,
    /// All that was confirmed before this time is archived, in milliseconds since 1970; 0 where that is not known.
    pub complete_until: u64,
}

/// What is said of a gap before its base is there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GapNote {
    /// The gap. The archive may have some entries of it: those of a write whose answer was lost, or of a later leader.
    pub gap: Gap,
    /// The last entry that was committed then. The note is of no account once the archive has that, in its log or in a base.
    pub committed: u64,
}

impl Base {
    /// The name of a base at this index. Of two that are made at the same index, each has its own.
    #[must_use]
    pub fn id(index: u64, random: u32) -> String {
        format!("{index:020}-{random:08x}")
    }

    /// What stands in for the base that is to end a gap, so that the log can go on behind this entry before that is there. It has
    /// no parts and is never whole, so no restore begins with it, and none goes over the gap: also of a build that takes it for a
    /// base. Its name comes before that of a base at the same index, as long as that has another number than 0.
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

    /// Whether it is one of [`Base::stand_in`].
    #[must_use]
    pub fn is_stand_in(&self) -> bool {
        self.complete_from == u64::MAX
    }

    /// Whether a base can have this name: one that [`Base::id`] makes, or that of a base which it replaces at the same index
    /// with one more random number behind it, so that it sorts later.
    pub(crate) fn is_id(id: &str) -> bool {
        let Some((index, randoms)) = id.split_once('-') else { return false };
        let Ok(number) = index.parse::<u64>() else { return false };
        randoms.split('-').all(|random| {
            u32::from_str_radix(random, 16).is_ok_and(|parsed| Self::id(number, parsed) == format!("{index}-{random}"))
        })
    }

    /// The index in an id of [`Base::id`], which sorts as it does.
    #[must_use]
    pub fn index_in(id: &str) -> &str {
        id.split('-').next().unwrap_or(id)
    }

    /// When the last gap before it ended, in milliseconds since 1970.
    #[must_use]
    pub fn last_gap_at(&self) -> Option<u64> {
        self.gap.map(|_| self.complete_at).or(self.earlier_gap_at)
    }

    /// Whether all that its state needs is there where the log's last entry is the one before `log_ends`: what was given free
    /// while it was made is in the log behind it only.
    #[must_use]
    pub fn is_whole(&self, log_ends: u64) -> bool {
        self.complete_from == self.index || self.complete_from < log_ends
    }
}

/// Entries that a state needs, index and record.
pub type NeededEntry = (u64, Bytes);

/// Entries as a part of a base.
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
