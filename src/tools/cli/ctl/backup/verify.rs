//! `ferrymq ctl backup verify`: every object of a backup, or of all that a cluster has in an archive.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_archive::{Archive, ArchiveError, Backup, Base, ShardCut, Trouble};
use ferrymq_server::absent_shards;

use super::{
    BackupError,
    checker::Checker,
    findings::{Finding, Kind},
    inspect,
    joined::Gaps,
};
use crate::{ctl::Answer, table::Table, told::told};

/// The shard that every cluster has.
const CATALOGUE: u32 = 0;

/// Verifies a backup, or everything.
pub(super) async fn run(archive: Archive, backup: Option<&str>) -> Result<Answer, BackupError> {
    let cluster = archive.cluster().to_owned();
    let mut checker = Checker::new(archive);
    let what = match backup {
        Some(name) => {
            let read = inspect::known(&checker.archive, name).await?;
            of_backup(&mut checker, name, read).await?;
            format!("backup {name} of {cluster}")
        }
        None => {
            everything(&mut checker).await?;
            absent(&mut checker).await?;
            format!("the archive of {cluster}")
        }
    };
    Ok(print(&what, &checker))
}

async fn of_backup(checker: &mut Checker, name: &str, read: Result<Backup, ArchiveError>) -> Result<(), ArchiveError> {
    let Some(backup) = keep_backup(checker, name, read)? else { return Ok(()) };
    for cut in &backup.shards {
        let (group, upto) = (cut.group, cut.last());
        let Some(base) = checker.base(group, &cut.base).await? else { continue };
        if base.index >= upto {
            continue;
        }
        let firsts = checker.archive.log_from(group, base.log_from).await;
        let Some(mut firsts) = checker.listed(firsts)? else { continue };
        firsts.truncate(firsts.partition_point(|first| *first <= upto));
        let next = base.index + 1;
        let ended = checker.log(group, &firsts, Some(next), &Gaps::default()).await?;
        if let Some(ended) = ended.filter(|ended| *ended <= upto) {
            checker.hole(group, ended, upto + 1);
        }
    }
    Ok(())
}

async fn everything(checker: &mut Checker) -> Result<(), ArchiveError> {
    let archive = checker.archive.clone();
    let record = archive.cluster_record().await;
    checker.keep(&archive.name_of_cluster(), record, |_| 0)?;
    let mut cuts: BTreeMap<u32, Vec<ShardCut>> = BTreeMap::new();
    for name in archive.backups().await? {
        let read = archive.backup(&name).await;
        let Some(backup) = keep_backup(checker, &name, read)? else { continue };
        for cut in backup.shards {
            cuts.entry(cut.group).or_default().push(cut);
        }
    }
    let groups = checker.listed(archive.groups().await)?.unwrap_or_default();
    let groups: BTreeSet<u32> = groups.into_iter().chain(cuts.keys().copied()).collect();
    for group in groups {
        shard(checker, group, &cuts.remove(&group).unwrap_or_default()).await?;
    }
    Ok(())
}

/// Finds shards that are missing entirely. No listing shows them; only the catalogue knows them.
async fn absent(checker: &mut Checker) -> Result<(), BackupError> {
    let found = Box::pin(absent_shards(&checker.archive)).await;
    let groups = match found {
        Ok(groups) => groups,
        // Verification has failed anyway, and the earlier findings may be the cause of this error.
        Err(_) if !checker.findings.is_empty() => return Ok(()),
        Err(error) => return Err(BackupError::ShardsUnknown { why: told(&error) }),
    };
    for group in groups {
        let why = match group {
            CATALOGUE => "nothing of the catalogue is there: it is gone, or not archived yet".to_owned(),
            _ => format!("nothing of shard {group} is there, which has queues: it is gone, or not archived yet"),
        };
        checker.findings.push(Finding::missing(&checker.archive.folder_of(group), why));
    }
    Ok(())
}

/// Checks all archived objects of a shard, and those that backups need.
async fn shard(checker: &mut Checker, group: u32, cuts: &[ShardCut]) -> Result<(), ArchiveError> {
    let archive = checker.archive.clone();
    let found_before = checker.findings.len();
    let there: BTreeSet<String> = archive.bases(group).await?.into_iter().collect();
    let needed = cuts.iter().map(|cut| cut.base.clone());
    let mut bases = Vec::new();
    for id in there.iter().cloned().chain(needed).collect::<BTreeSet<_>>() {
        let before = checker.findings.len();
        let base = checker.base(group, &id).await?;
        // A broker may be pruning a base that no backup needs any more.
        if checker.findings.len() > before
            && cuts.iter().all(|cut| cut.base != id)
            && is_gone(&archive, group, &id).await
        {
            checker.findings.truncate(before);
            continue;
        }
        bases.extend(base);
    }
    // The log is listed last, so that the check includes what was archived meanwhile.
    let Some(firsts) = checker.listed(archive.log_from(group, 0).await)? else { return Ok(()) };
    let gaps = Gaps::of(&bases);
    let oldest = bases.iter().min_by_key(|base| base.index);
    let begins = match (firsts.first(), oldest) {
        // A restore from this base reads the entries that follow it.
        (Some(first), Some(base)) if *first > base.index + 1 => Some(base.index + 1),
        (Some(_), None) if there.is_empty() => Some(0),
        _ => None,
    };
    let ended = checker.log(group, &firsts, begins, &gaps).await?;
    let with_base = |cut: &ShardCut| {
        let base = bases.iter().find(|base| base.id == cut.base && base.index < cut.last())?;
        Some((cut.last(), base.index + 1))
    };
    if let Some((upto, next)) = cuts.iter().filter_map(with_base).max() {
        let ended = if firsts.is_empty() { Some(next) } else { ended };
        if let Some(ended) = ended.filter(|ended| *ended <= upto) {
            checker.hole(group, ended, upto + 1);
        }
    }
    // Skipped if earlier findings may be the cause, or if the log is archived from its beginning and needs no base.
    if checker.findings.len() == found_before && firsts.first() != Some(&0) {
        checker.findings.extend(unfinished(&archive, &bases, ended.unwrap_or(0)));
    }
    Ok(())
}

/// Returns what a shard's last base lacks, if no base has the log that was written while it was made.
fn unfinished(archive: &Archive, bases: &[Base], log_ends: u64) -> Option<Finding> {
    // The same rule as in a restore: the log after a base ends where the next gap begins.
    let mut ends = log_ends;
    for base in bases.iter().rev() {
        if base.is_whole(ends) {
            return None;
        }
        ends = base.gap.map_or(ends, |gap| gap.from);
    }
    let last = bases.last()?;
    let Base { group, id, index, complete_from, .. } = last;
    if last.is_stand_in() {
        let why = format!(
            "the log of shard {group} has a gap up to entry {index}, and no base before it serves: the one behind it is gone, \
             or not archived yet"
        );
        return Some(Finding::missing(&archive.folder_of(*group), why));
    }
    let from = log_ends.max(index.saturating_add(1));
    let why = format!(
        "entries {from} to {complete_from} of the log of shard {group} were written while its base {id} was made, and no \
         other base serves: they are gone, or not archived yet"
    );
    Some(Finding::missing(&archive.name_of_log(*group, from), why))
}

fn keep_backup(
    checker: &mut Checker,
    name: &str,
    read: Result<Backup, ArchiveError>,
) -> Result<Option<Backup>, ArchiveError> {
    let object = checker.archive.name_of_backup(name);
    let Some(backup) = checker.keep(&object, read, |_| 0)? else { return Ok(None) };
    if backup.shards.iter().all(|cut| cut.group != CATALOGUE) {
        let why = "it has no catalogue in it".to_owned();
        checker.findings.push(Finding { kind: Kind::Damaged, object, why });
    }
    Ok(Some(backup))
}

async fn is_gone(archive: &Archive, group: u32, id: &str) -> bool {
    match archive.base(group, id).await {
        Err(ArchiveError::Destination(error)) => error.trouble == Trouble::NotFound,
        _ => false,
    }
}

fn print(what: &str, checker: &Checker) -> Answer {
    let read = format!("{} objects, {:.1} MB", checker.objects, checker.bytes as f64 / 1e6);
    if checker.findings.is_empty() {
        return format!("{what} is whole: {read}, all as they were written\n").into();
    }
    let mut table = Table::new(["PROBLEM", "OBJECT", "WHY"]);
    for finding in &checker.findings {
        table.row([finding.kind.to_string(), finding.object.clone(), finding.why.clone()]);
    }
    let text = format!(
        "{table}\n{what} is not whole: {} in {read}\nput back what is damaged or missing from a copy of the archive; \
         or restore another backup, or leave this out by --allow-partial\n",
        match checker.findings.len() {
            1 => "1 problem".to_owned(),
            many => format!("{many} problems"),
        },
    );
    Answer { text, exit_code: 1 }
}
