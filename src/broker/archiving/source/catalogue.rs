//! Replays an archived catalogue in memory.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ferrymq_archive::{Archive, Base, Entry, LogPart, StateDigest};
use ferrymq_catalogue::{OUTGROWN, ShardSource, Upto};
use ferrymq_replication::{Applied, Machine as _, StateReader, task};
use futures::StreamExt as _;

use super::{base_before, ends::is_endless};
use crate::{
    archiving::{Replay, ReplayError, SourceError, read_to_restore},
    metadata::CatalogueMachine,
};

/// The maximum size of a catalogue's state.
const MOST_STATE_BYTES: u64 = 1 << 30;

/// A catalogue, as far as it is replayed.
pub(super) struct Replayed {
    pub(super) machine: CatalogueMachine,
    /// Every heir since the base, with the given-up shard that it replaced. The catalogue itself forgets an heir once
    /// it has begun.
    pub(super) heirs: BTreeMap<u32, u32>,
    /// Its source, if more of that may still be archived and none of its log was omitted.
    pub(super) endless: Option<ShardSource>,
    /// The entry that comes next.
    next: u64,
}

impl Replayed {
    /// Continues the replay to the end of `source`, which must have the same base.
    pub(super) async fn go_on(
        &mut self,
        archive: &Archive,
        source: &ShardSource,
        allow_partial: bool,
        missing: &mut Vec<String>,
    ) -> Result<(), SourceError> {
        if matches!(source.upto, Upto::Index(last) if last < self.next) {
            return Ok(());
        }
        let replay = Replay::open(archive, source).await.map_err(of_replay)?;
        self.take_log(&replay, allow_partial, missing).await
    }

    async fn take_log(
        &mut self,
        replay: &Replay,
        allow_partial: bool,
        missing: &mut Vec<String>,
    ) -> Result<(), SourceError> {
        let mut parts = replay.parts(self.next);
        while let Some(part) = parts.next().await {
            match part {
                Ok(part) => {
                    self.next = part.next();
                    apply(&mut self.machine, part, &mut self.heirs)?;
                }
                // A retry may succeed.
                Err(ReplayError::Archive(error)) if !error.is_lost() => return Err(error.into()),
                Err(error) if allow_partial => {
                    missing
                        .push(format!("{error}; all that was declared from there on is left out, with its messages"));
                    self.endless = None;
                }
                Err(error) => return Err(of_replay(error)),
            }
        }
        Ok(())
    }
}

/// Replays the catalogue from `source`, and reports omissions in `missing`.
pub(super) async fn replay_catalogue(
    archive: &Archive,
    source: &ShardSource,
    allow_partial: bool,
    missing: &mut Vec<String>,
) -> Result<Replayed, SourceError> {
    // Check this first, because the target time may pass while the log is read.
    let may_go_on = is_endless(source.upto, task::time_of_day());
    let (mut machine, _) = CatalogueMachine::new();
    let mut from = source.clone();
    let replay = loop {
        let replay = match Replay::open(archive, &from).await {
            Err(ReplayError::Archive(error)) if allow_partial && error.is_lost() && from.base.is_some() => {
                missing.push(error.to_string());
                from.base = base_before(archive, &from).await?;
                continue;
            }
            replay => replay.map_err(of_replay)?,
        };
        let Some(base) = &replay.base else { break replay };
        match whole_state(archive, base).await {
            Ok(state) => {
                machine.restore(&mut StateReader::of(state)).map_err(SourceError::Catalogue)?;
                break replay;
            }
            Err(SourceError::Archive(error)) if allow_partial && error.is_lost() => missing.push(error.to_string()),
            Err(error) => return Err(error),
        }
        from.base = base_before(archive, &from).await?;
    };
    let heirs = machine.catalogue.heirs.clone();
    let mut replayed = Replayed { machine, heirs, endless: may_go_on.then_some(from), next: replay.first() };
    replayed.take_log(&replay, allow_partial, missing).await?;
    let now = StateDigest::of(&replayed.machine.saved());
    if let Some(then) = source.digest.as_ref().filter(|then| StateDigest::differ(then, &now)) {
        let different = format!("the catalogue is not as it was backed up: its digest is {now}, and was {then}");
        if !allow_partial {
            return Err(SourceError::Catalogue(different));
        }
        missing.push(different);
    }
    Ok(replayed)
}

fn apply(machine: &mut CatalogueMachine, part: LogPart, heirs: &mut BTreeMap<u32, u32>) -> Result<(), SourceError> {
    for (index, Entry { term, time, command }) in (part.first..).zip(part.entries) {
        if let Some(command) = command {
            machine.apply(Applied { index, term, time }, command, &mut Vec::new());
            heirs.extend(&machine.catalogue.heirs);
        }
    }
    if machine.is_outgrown() { Err(SourceError::Catalogue(OUTGROWN.to_owned())) } else { Ok(()) }
}

async fn whole_state(archive: &Archive, base: &Base) -> Result<Bytes, SourceError> {
    if base.bytes > MOST_STATE_BYTES {
        return Err(SourceError::Catalogue(format!("a catalogue of {} bytes is too much", base.bytes)));
    }
    let mut state = BytesMut::new();
    for number in base.entry_parts..base.entry_parts + base.state_parts {
        state.extend_from_slice(&read_to_restore(|| archive.base_state(base, number)).await?);
    }
    Ok(state.freeze())
}

fn of_replay(error: ReplayError) -> SourceError {
    match error {
        ReplayError::Archive(error) => SourceError::Archive(error),
        hole @ ReplayError::Hole { .. } => SourceError::Catalogue(hole.to_string()),
    }
}
