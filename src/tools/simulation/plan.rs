//! What a seed has: so many brokers, and at most one thing beside what all seeds have, as each of these takes time.

use ferrymq_testkit::Chance;

use crate::Flaw;

/// Bytes of a segment: few, so that segments come and go.
const SEGMENT_BYTES: u64 = 64 << 10;
/// Bytes of the log that wait for the archive at most: few, so that a long outage leaves a gap.
const MOST_HELD_BYTES: u64 = 200_000;
/// The same where bases are to be outrun. Clients write some 30,000 a second, which wait for up to a second and a half where
/// nothing is wrong.
const LITTLE_HELD_BYTES: u64 = 80_000;
/// The first seed in which the rules of queues may change. Tests rely on the stories of lower ones.
pub const RULES_CHANGE_FROM: u64 = 1000;

/// What a seed has beside what all have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extra {
    /// Links that carry little, and some messages that take longer on them than a heartbeat.
    SlowLinks,
    /// A message or two that are as big as any may be.
    BigMessages,
    /// More brokers than vote in the catalogue.
    EightBrokers,
    /// A queue that is purged while it is used.
    Purges,
    /// Queues that go with their last consumer, or with their connection.
    PassingQueues,
    /// Logs, and those who read them.
    Logs,
    /// An archive, of which another cluster is made at the end.
    Archive,
    /// Queues that are left by their last consumer, and must go.
    DesertedQueues,
    /// Messages that no binding takes, and those that one takes which was made a moment ago.
    Bindings,
    /// A broker that is taken out while other faults are thrown.
    Removal,
    /// An archive with backups, of one of which another cluster is made at the end.
    Backups,
}

/// Messages that are bigger than the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Big {
    /// How many there are, at most.
    pub(crate) count: u64,
    /// The most bytes of each; the least are three quarters.
    pub(crate) bytes: u64,
}

/// What a seed has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) brokers: u32,
    pub(crate) extra: Option<Extra>,
    /// It has an archive, and the logs cannot wait for the bases that end their gaps.
    pub(crate) outruns_bases: bool,
    /// Tokens move by transactions, dead letters and delays, so the cluster is raised to level 9.
    pub(crate) has_tokens: bool,
    /// The faults do not wait for the tokens, so the level is raised among them.
    pub(crate) raises_among_faults: bool,
}

/// Whether tokens move in this seed: by transactions, dead letters and delays.
#[must_use]
pub fn has_tokens(seed: u64, flaw: Option<Flaw>) -> bool {
    Plan::new(&mut Chance::new(seed), flaw).has_tokens
}

/// Whether policies change the rules of the queues of tokens, if this seed has any. The choice uses up no number.
pub(crate) fn changes_rules(seed: u64, flaw: Option<Flaw>) -> bool {
    flaw.is_none() && seed >= RULES_CHANGE_FROM && Chance::new(seed).branch(4).one_in(2)
}

impl Plan {
    /// What this seed has. Where a promise is broken on purpose, it has what that shows with.
    pub(crate) fn new(chance: &mut Chance, flaw: Option<Flaw>) -> Self {
        // Those that take long are seldom.
        let extra = match chance.below(64) {
            0 => Some(Extra::BigMessages),
            1 => Some(Extra::EightBrokers),
            2..=5 => Some(Extra::SlowLinks),
            6..=13 => Some(Extra::Purges),
            14..=21 => Some(Extra::PassingQueues),
            22..=29 => Some(Extra::Logs),
            30..=33 => Some(Extra::Archive),
            34..=38 => Some(Extra::DesertedQueues),
            39..=43 => Some(Extra::Bindings),
            44..=46 => Some(Extra::Removal),
            47..=50 => Some(Extra::Backups),
            _ => None,
        };
        let extra = flaw.map_or(extra, Extra::that_shows);
        let brokers: u32 =
            if extra == Some(Extra::EightBrokers) { 8 } else { *chance.pick(&[3, 3, 3, 4, 5]).unwrap_or(&3) };
        // Three are to stay.
        let brokers = if extra == Some(Extra::Removal) { brokers.max(4) } else { brokers };
        // No flaw shows by it, and some want backups that are complete.
        let outruns_bases = flaw.is_none() && extra.is_some_and(Extra::has_archive) && chance.one_in(2);
        let has_tokens = match flaw {
            Some(flaw) => matches!(flaw, Flaw::ForgetDecision | Flaw::ForgetResult | Flaw::RouteTwice),
            // The choice uses up no number, so it changes nothing else of a seed.
            None => extra.is_none_or(Extra::goes_with_tokens) && chance.clone().branch(2).one_in(2),
        };
        let raises_among_faults = flaw.is_none() && chance.clone().branch(3).one_in(3);
        Self { brokers, extra, outruns_bases, has_tokens, raises_among_faults }
    }

    /// So many brokers, and nothing beside what all seeds have.
    pub(crate) fn plain(brokers: u32) -> Self {
        Self { brokers, extra: None, outruns_bases: false, has_tokens: false, raises_among_faults: false }
    }

    /// Bytes of the log that a broker keeps for the archive at most.
    pub(crate) fn most_held_bytes(&self) -> u64 {
        if self.outruns_bases { LITTLE_HELD_BYTES } else { MOST_HELD_BYTES }
    }

    /// Bytes of a segment of a journal: whatever is put into a shard together fits into one.
    pub(crate) fn segment_bytes(&self) -> u64 {
        match self.extra {
            Some(Extra::SlowLinks) => 4 << 20,
            Some(Extra::BigMessages) => 32 << 20,
            _ => SEGMENT_BYTES,
        }
    }

    /// Bytes a second that each connection carries in each direction; no limit where there is none.
    pub(crate) fn bandwidth(&self) -> Option<u64> {
        match self.extra {
            Some(Extra::SlowLinks) => Some(300 << 10),
            Some(Extra::BigMessages) => Some(40 << 20),
            _ => None,
        }
    }

    /// The messages that are bigger than the others.
    pub(crate) fn big(&self) -> Big {
        match self.extra {
            Some(Extra::SlowLinks) => Big { count: 6, bytes: 160 << 10 },
            Some(Extra::BigMessages) => Big { count: 2, bytes: 16 << 20 },
            _ => Big::default(),
        }
    }
}

impl Extra {
    pub(crate) fn has_archive(self) -> bool {
        matches!(self, Self::Archive | Self::Backups)
    }

    /// Whether it changes what happens to the cluster, and is no workload of its own.
    fn goes_with_tokens(self) -> bool {
        self.has_archive() || matches!(self, Self::SlowLinks | Self::EightBrokers | Self::Removal)
    }

    /// What a promise that is broken on purpose shows with, where it takes anything for that.
    fn that_shows(flaw: Flaw) -> Option<Self> {
        match flaw {
            Flaw::EntryInAHeartbeat => Some(Self::SlowLinks),
            Flaw::AskOldState => Some(Self::Archive),
            Flaw::OnlyVotersAreMembers => Some(Self::EightBrokers),
            Flaw::PurgeKeepsCredit => Some(Self::Purges),
            Flaw::DeleteWithoutLooking => Some(Self::PassingQueues),
            Flaw::ConfirmIntoDeleted => Some(Self::PassingQueues),
            Flaw::BelieveOwnClock => Some(Self::Logs),
            Flaw::DesertedStays => Some(Self::DesertedQueues),
            Flaw::UnroutableByOwnCopy => Some(Self::Bindings),
            Flaw::RemovedKeepsVote => Some(Self::Removal),
            Flaw::BackupOfOldCuts => Some(Self::Backups),
            _ => None,
        }
    }
}
