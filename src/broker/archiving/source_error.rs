//! Reasons why a cluster cannot be restored from an archive.

use ferrymq_archive::{ArchiveError, Trouble};

/// Why a cluster cannot be restored from an archive.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The archive cannot be opened.
    #[error("{0}")]
    Open(String),
    /// Something cannot be read.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The log of the catalogue cannot be read to its end.
    #[error("{0}")]
    Catalogue(String),
    /// There is no archive of that cluster.
    #[error("there is no archive of a cluster in {0}")]
    Nothing(String),
    /// The archive starts after the target, or its start is gone.
    #[error(
        "the archive of shard {group} has no base that serves for this: {reason}; restore to a later time, or from a backup"
    )]
    NoBase {
        /// The shard; 0 is the catalogue.
        group: u32,
        /// Why no base is usable.
        reason: String,
    },
    /// A base's record cannot be read, and neither another base nor the log can replace it.
    #[error(
        "object {name} is damaged or missing, and shard {group} has no other base that serves for this; put it back, restore \
         from a backup that has another one, or do without what is missing (allowPartial)"
    )]
    LostBase {
        /// The shard; 0 is the catalogue.
        group: u32,
        /// The object.
        name: String,
        /// The last base that would be usable if it had the log that was written during its creation.
        instead: Option<String>,
    },
    /// Every base lacks the log that was written during its creation, and the log before the bases is missing.
    #[error(
        "the archive of shard {group} lacks what was written while its base {base} was made; restore from an earlier archive \
         by its folder, or do without what is missing (allowPartial)"
    )]
    Unfinished {
        /// The shard; 0 is the catalogue.
        group: u32,
        /// The last base.
        base: String,
    },
    /// Archiving had only just started when the archive ended.
    #[error(
        "nothing of shard {group} is in the archive in {folder}, which ended before all was there that the cluster had; \
         restore from an earlier archive by its folder, or do without what is missing (allowPartial)"
    )]
    NotArchived {
        /// The shard.
        group: u32,
        /// The folder of the archive.
        folder: String,
    },
    /// A shard has no base yet, and may have more data than the shard that it replaced.
    #[error(
        "the archive has no base of shard {group} that serves for this, only shard {lost}, which had its queues until it was \
         given up; restore to another time, or take what that one had, and do without what came since (allowPartial)"
    )]
    GivenUp {
        /// The shard.
        group: u32,
        /// The one that was given up.
        lost: u32,
    },
    /// The archive lacks entries that were confirmed around the target time.
    #[error(
        "the archive of shard {group} has a gap at that time; restore to an earlier or a later time, or from a backup"
    )]
    Gap {
        /// The shard; 0 is the catalogue.
        group: u32,
    },
    /// The archive ends before the target time, in a gap that no base closes.
    #[error(
        "the archive of shard {group} has a gap at that time, and nothing behind it; restore to an earlier time, or from a \
         backup, or do without what came behind entry {last} (allowPartial)"
    )]
    OpenGap {
        /// The shard; 0 is the catalogue.
        group: u32,
        /// The base from which the data before the gap is restored.
        base: Option<String>,
        /// The last archived entry.
        last: u64,
    },
    /// A shard's archive ends earlier than a backup that was completed before the target.
    #[error(
        "the archive of shard {group} ends with entry {last}, though it had entry {cut} when backup {backup} was made, as in \
         a copy that is not complete; let the rest be copied, restore from an earlier backup, or do without what is missing \
         (allowPartial)"
    )]
    BehindBackup {
        /// The shard; 0 is the catalogue.
        group: u32,
        /// The last entry that would be restored.
        last: u64,
        /// The name of the backup.
        backup: String,
        /// The backup's last entry.
        cut: u64,
    },
    /// The archive has nothing from the target time: the cluster did not exist yet, or was not archived.
    #[error("the archive in {0} begins later than that; restore to a later time, or from a backup")]
    Later(String),
    /// Two folders belong to one cluster, and the later one does not continue everything in the earlier one.
    #[error(
        "the archive in {later} may lack what the earlier one in {earlier} has of the same cluster, as after its volumes were \
         brought back or recovered; name the folder that is to be restored, as spec.restoreFrom.cluster of a new MessageQueue \
         or by --cluster: {earlier} for what was confirmed before that, {later} for what the volumes held and what came since"
    )]
    TwoHistories {
        /// The folder that was begun first.
        earlier: String,
        /// The folder that would be taken.
        later: String,
    },
    /// Two clusters of one name ran side by side, and the one that began first went on for longer.
    #[error(
        "the archive in {later} was begun last, but the one in {earlier} went on after its end, as after a rehearsal under the \
         same name; name the folder that is to be restored, as spec.restoreFrom.cluster of a new MessageQueue or by --cluster"
    )]
    Outlived {
        /// The folder that was begun first.
        earlier: String,
        /// The folder that would be taken.
        later: String,
    },
    /// Several clusters of one name have a backup of this name.
    #[error(
        "there is a backup {name} in each of {}, the newest first; name the folder of the one that is to be restored, as \
         spec.restoreFrom.cluster of a new MessageQueue or by --cluster",
        .folders.join(", ")
    )]
    SeveralBackups {
        /// The name of the backups.
        name: String,
        /// The folders that have one, the newest first.
        folders: Vec<String>,
    },
    /// There is no such backup, or it cannot be read.
    #[error(transparent)]
    Backup(ArchiveError),
    /// The backup names a shard twice, or not the catalogue.
    #[error("backup {0} has no catalogue in it")]
    NoCatalogue(String),
}

impl SourceError {
    /// Whether the restore target may be in another folder.
    pub(super) fn is_elsewhere(&self) -> bool {
        match self {
            Self::Nothing(_) | Self::Later(_) => true,
            Self::Backup(ArchiveError::Destination(error)) => error.trouble == Trouble::NotFound,
            // Missing or damaged data is no reason to restore another cluster's data.
            _ => false,
        }
    }
}
