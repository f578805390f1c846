//! Typed access to the archived objects of one cluster.

mod cluster;
mod gaps;
mod unlisted;

use std::{
    collections::{BTreeSet, BinaryHeap},
    ops::Range,
    pin::pin,
};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Backup, Base, Destination, DestinationError, Key, LogPart, NeededEntry, Put, Trouble, base,
    sealed::{self, ObjectError, Problem},
    sealer::on_its_thread,
};

/// The archive of one cluster. Cheap to clone.
///
/// | object | what is in it |
/// |---|---|
/// | `<cluster>/cluster` | a [`ClusterRecord`](crate::ClusterRecord) |
/// | `<cluster>/shards/<group>/log/<first index>` | a [`LogPart`] |
/// | `<cluster>/shards/<group>/base/<id>/<number>` | a part of a [`Base`] |
/// | `<cluster>/shards/<group>/base/<id>/going` | nothing of worth: [`Archive::note_going`] |
/// | `<cluster>/shards/<group>/bases/<id>` | a [`Base`], once all of its parts are there |
/// | `<cluster>/shards/<group>/gaps/<first index>` | a [`GapNote`](crate::GapNote) |
/// | `<cluster>/shards/<group>/astray/<index>` | nothing of worth: [`Archive::note_astray`] |
/// | `<cluster>/shards/<group>/clock/now` | nothing of worth, for a moment: [`Archive::time`] |
/// | `<cluster>/backups/<name>` | a [`Backup`], once all that it names is there |
/// | `<cluster>/removed/<name>.<made for>` | nothing of worth: [`Archive::note_removal`] |
#[derive(Debug, Clone)]
pub struct Archive {
    destination: Destination,
    cluster: String,
    key: Option<Key>,
}

/// An error in writing to or reading from an archive.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A request to the destination failed.
    #[error(transparent)]
    Destination(#[from] DestinationError),
    /// An object is invalid.
    #[error(transparent)]
    Object(#[from] ObjectError),
}

impl ArchiveError {
    /// Returns whether the error means that archived data is missing or corrupt.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        match self {
            Self::Destination(error) => matches!(error.trouble, Trouble::NotFound | Trouble::TooLarge),
            Self::Object(error) => match error.problem {
                Problem::Damaged
                | Problem::Foreign
                | Problem::Plain
                | Problem::TooLarge { .. }
                | Problem::Malformed(_)
                | Problem::Incomprehensible(_)
                | Problem::Misplaced(_) => true,
                Problem::Newer { .. } | Problem::NoKey | Problem::OtherKey | Problem::Failed(_) => false,
            },
        }
    }
}

impl Archive {
    /// Creates a handle for the archive in the folder `cluster`, which is named after the cluster's name and id. With a
    /// key, it encrypts all writes and rejects unencrypted objects, which anyone with write access could forge without
    /// the key.
    #[must_use]
    pub fn new(destination: Destination, cluster: &str, key: Option<Key>) -> Self {
        Self { destination, cluster: cluster.to_owned(), key }
    }

    /// The archive of another cluster, at the same destination.
    #[must_use]
    pub fn of(&self, cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), ..self.clone() }
    }

    /// Whether both have the same key, or neither has one.
    #[must_use]
    pub fn has_key_of(&self, other: &Self) -> bool {
        self.key.as_ref().map(Key::id) == other.key.as_ref().map(Key::id)
    }

    /// Its folder.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns its destination.
    #[must_use]
    pub fn destination(&self) -> &Destination {
        &self.destination
    }

    /// Writes a log part, unless one with the same first index exists. The existing part has the same entries, because
    /// committed ones never change, but it may be longer or shorter.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn put_log(&self, part: LogPart) -> Result<Put, ArchiveError> {
        self.put(self.name_of_log(part.group, part.first), move |out| part.pack(out)).await
    }

    /// Returns the first indexes of a shard's log parts that start at or after `index`, in order.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]. An object that is not named like a part is [`Problem::Foreign`], because it may be a renamed
    /// part. Names that a [`Destination`] never lists are exempt.
    pub async fn log_from(&self, group: u32, index: u64) -> Result<Vec<u64>, ArchiveError> {
        Ok(self.log_and_bytes_from(group, index).await?.0)
    }

    /// Like [`Archive::log_from`], and also returns the stored, compressed size of these parts.
    ///
    /// # Errors
    ///
    /// As [`Archive::log_from`].
    pub async fn log_and_bytes_from(&self, group: u32, index: u64) -> Result<(Vec<u64>, u64), ArchiveError> {
        let (mut firsts, mut all) = (Vec::new(), 0_u64);
        let take = |first: u64, bytes: u64| {
            firsts.push(first);
            all = all.saturating_add(bytes);
        };
        self.list_log(group, index, take).await?;
        firsts.sort_unstable();
        Ok((firsts, all))
    }

    /// Returns the first indexes of a shard's oldest log parts that start in `within`, in order. Returns and buffers no
    /// more than `most`, but lists all parts, because listings are unordered.
    ///
    /// # Errors
    ///
    /// As [`Archive::log_from`].
    pub async fn oldest_log(&self, group: u32, within: Range<u64>, most: usize) -> Result<Vec<u64>, ArchiveError> {
        let mut oldest = BinaryHeap::new();
        let keep = |first: u64, _: u64| {
            if within.contains(&first) {
                oldest.push(first);
            }
            if oldest.len() > most {
                oldest.pop();
            }
        };
        self.list_log(group, within.start, keep).await?;
        Ok(oldest.into_sorted_vec())
    }

    /// Calls `take` with the first index and size of each part that starts at or after `index`, in no particular order.
    async fn list_log(&self, group: u32, index: u64, mut take: impl FnMut(u64, u64)) -> Result<(), ArchiveError> {
        let folder = self.folder_of_log(group);
        let after = index.checked_sub(1).map(|before| self.name_of_log(group, before));
        let mut objects = pin!(self.destination.objects_in(&folder, after.as_deref())?);
        // Drop each name once it is parsed: a shard that is active every second has millions after a month.
        while let Some(object) = objects.next().await {
            let object = object?;
            let (name, bytes) = (String::from(object.location), object.size);
            let number = name.strip_prefix(&folder).and_then(|rest| rest.strip_prefix('/')?.parse::<u64>().ok());
            take(number.ok_or(ObjectError { name, problem: Problem::Foreign })?, bytes);
        }
        Ok(())
    }

    /// Reads the part of a shard's log that starts at index `first`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]: there is none, or it is damaged, encrypted with another key, or not what its name says.
    pub async fn log_part(&self, group: u32, first: u64) -> Result<LogPart, ArchiveError> {
        let name = self.name_of_log(group, first);
        let content = self.get(&name).await?;
        let fails = |problem| ObjectError { name: name.clone(), problem };
        let part = LogPart::unpack(content).map_err(|error| fails(error.into()))?;
        if (part.group, part.first) != (group, first) {
            let found = format!("it has entries of shard {} from {} on", part.group, part.first);
            return Err(fails(Problem::Misplaced(found)).into());
        }
        Ok(part)
    }

    /// Removes the part of a shard's log that starts at index `first`. Succeeds if there is none.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn remove_log(&self, group: u32, first: u64) -> Result<(), ArchiveError> {
        Ok(self.destination.delete(&self.name_of_log(group, first)).await?)
    }

    /// Records that a shard's history has diverged from its archive, which ends before index `next`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn note_astray(&self, group: u32, next: u64) -> Result<Put, ArchiveError> {
        self.put(self.name_of_astray(group, next), |out| out.extend_from_slice(b"astray")).await
    }

    /// Returns whether a shard is marked as diverged from its archive, which ends before index `next`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn is_astray(&self, group: u32, next: u64) -> Result<bool, ArchiveError> {
        self.has(&self.name_of_astray(group, next)).await
    }

    /// Returns the highest `next` index at which a shard was marked as diverged from its archive.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn last_astray(&self, group: u32) -> Result<Option<u64>, ArchiveError> {
        let names = self.names_in(&format!("{}/astray", self.folder_of(group))).await?;
        Ok(names.iter().filter_map(|name| name.parse::<u64>().ok()).max())
    }

    /// Returns the shards that have data in the archive, in order; the catalogue is 0.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]. A folder that is not named like a shard is [`Problem::Foreign`].
    pub async fn groups(&self) -> Result<Vec<u32>, ArchiveError> {
        let folder = format!("{}/shards", self.cluster);
        let folders = self.destination.folders(&folder).await?;
        let number_of = |name: String| {
            let number = name.strip_prefix(&folder).and_then(|rest| rest.strip_prefix('/')?.parse::<u32>().ok());
            number.ok_or(ObjectError { name, problem: Problem::Foreign })
        };
        let mut groups = folders.into_iter().map(number_of).collect::<Result<Vec<u32>, _>>()?;
        groups.sort_unstable();
        Ok(groups)
    }

    /// Writes a part of a base: entries that its state needs.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn put_base_entries(
        &self,
        group: u32,
        id: &str,
        number: u32,
        entries: Vec<NeededEntry>,
    ) -> Result<Put, ArchiveError> {
        self.put(self.name_of_base_part(group, id, number), move |out| base::pack_entries(&entries, out)).await
    }

    /// Writes a part of a base's state.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn put_base_state(&self, group: u32, id: &str, number: u32, part: Bytes) -> Result<Put, ArchiveError> {
        self.put(self.name_of_base_part(group, id, number), move |out| out.extend_from_slice(&part)).await
    }

    /// Reads a base part that holds entries.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn base_entries(&self, base: &Base, number: u32) -> Result<Vec<NeededEntry>, ArchiveError> {
        let name = self.name_of_base_part(base.group, &base.id, number);
        let content = self.get(&name).await?;
        Ok(base::unpack_entries(content).map_err(|error| ObjectError { name, problem: error.into() })?)
    }

    /// Reads a part of a base's state.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn base_state(&self, base: &Base, number: u32) -> Result<Bytes, ArchiveError> {
        self.get(&self.name_of_base_part(base.group, &base.id, number)).await
    }

    /// Returns whether all parts of a base exist, without reading them.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn has_parts(&self, base: &Base) -> Result<bool, ArchiveError> {
        let folder = format!("{}/base/{}", self.folder_of(base.group), base.id);
        let there: BTreeSet<String> = self.destination.list(&folder)?.try_collect().await?;
        let parts = base.entry_parts.saturating_add(base.state_parts);
        Ok((0..parts).all(|number| there.contains(&self.name_of_base_part(base.group, &base.id, number))))
    }

    /// Writes a base's manifest. Call this once all its parts are written.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn put_base(&self, base: &Base) -> Result<Put, ArchiveError> {
        self.put_json(self.name_of_base(base.group, &base.id), base).await
    }

    /// Returns the ids of a shard's bases, in index order. Skips names that are not valid ids.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn bases(&self, group: u32) -> Result<Vec<String>, ArchiveError> {
        let mut ids = self.names_in(&format!("{}/bases", self.folder_of(group))).await?;
        ids.retain(|id| Base::is_id(id));
        Ok(ids)
    }

    /// Reads a base's manifest.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn base(&self, group: u32, id: &str) -> Result<Base, ArchiveError> {
        let name = self.name_of_base(group, id);
        let base: Base = self.get_json(&name).await?;
        if (base.group, &*base.id) != (group, id) {
            let found = format!("it is base {} of shard {}", base.id, base.group);
            return Err(ObjectError { name, problem: Problem::Misplaced(found) }.into());
        }
        Ok(base)
    }

    /// Returns the ids of a shard's unfinished bases that have had no part written since the time `since`, in
    /// milliseconds since 1970. Also deletes empty folders, so that each is examined only once. An interrupted removal
    /// leaves one, as did every removal by an earlier build.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn abandoned_bases(&self, group: u32, since: u64) -> Result<Vec<String>, ArchiveError> {
        let folder = format!("{}/base", self.folder_of(group));
        let bases = self.bases(group).await?;
        let mut abandoned = Vec::new();
        for begun in self.destination.folders(&folder).await? {
            let id = begun.strip_prefix(&folder).and_then(|rest| rest.strip_prefix('/'));
            let Some(id) = id.filter(|id| Base::is_id(id) && !bases.iter().any(|base| base == id)) else { continue };
            match self.destination.last_written(&begun).await? {
                Some(last) if last < since => abandoned.push(id.to_owned()),
                Some(_) => {}
                None => self.destination.delete_folder(&begun).await?,
            }
        }
        Ok(abandoned)
    }

    /// Returns a lower bound on the destination's clock, in milliseconds since 1970, by writing and removing an object
    /// in the shard's folder. Returns `None` if someone else removed it first.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn time(&self, group: u32) -> Result<Option<u64>, ArchiveError> {
        let folder = format!("{}/clock", self.folder_of(group));
        let name = format!("{folder}/now");
        self.put(name.clone(), |out| out.extend_from_slice(b"now")).await?;
        let time = self.destination.last_written(&folder).await?;
        self.destination.delete(&name).await?;
        Ok(time)
    }

    /// Marks a base as about to be removed, to warn anyone making a backup from it. The marker is removed with the
    /// base, as its last object.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn note_going(&self, group: u32, id: &str) -> Result<Put, ArchiveError> {
        self.put(self.name_of_going(group, id), |out| out.extend_from_slice(b"going")).await
    }

    /// Returns whether a base is marked as about to be removed.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn is_going(&self, group: u32, id: &str) -> Result<bool, ArchiveError> {
        self.has(&self.name_of_going(group, id)).await
    }

    /// Removes a base's manifest, which invalidates the base, so that its parts may be deleted. Succeeds if there is
    /// none.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn withdraw_base(&self, group: u32, id: &str) -> Result<(), ArchiveError> {
        let name = self.name_of_base(group, id);
        if !Base::is_id(id) {
            return Err(ObjectError { name, problem: Problem::Foreign }.into());
        }
        Ok(self.destination.delete(&name).await?)
    }

    /// Removes a base: first its manifest, then its parts and their folder. Leaves foreign objects there alone.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn remove_base(&self, group: u32, id: &str) -> Result<(), ArchiveError> {
        self.withdraw_base(group, id).await?;
        let folder = format!("{}/base/{id}", self.folder_of(group));
        for part in self.names_in(&folder).await? {
            let name = format!("{folder}/{part}");
            let is_part = part.parse::<u32>().is_ok_and(|number| name == self.name_of_base_part(group, id, number));
            if is_part || name == self.name_of_going(group, id) {
                self.destination.delete(&name).await?;
            }
        }
        Ok(self.destination.delete_folder(&folder).await?)
    }

    /// Writes a backup's manifest. Call this once everything it refers to is archived.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn put_backup(&self, backup: &Backup) -> Result<Put, ArchiveError> {
        self.put_json(self.name_of_backup(&backup.name), backup).await
    }

    /// Returns the names of the backups, in order. Skips names that are not valid for a backup.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn backups(&self) -> Result<Vec<String>, ArchiveError> {
        let mut names = self.names_in(&format!("{}/backups", self.cluster)).await?;
        names.retain(|name| Backup::is_name(name));
        Ok(names)
    }

    /// Reads a backup's manifest.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn backup(&self, name: &str) -> Result<Backup, ArchiveError> {
        self.get_json(&self.name_of_backup(name)).await
    }

    /// Removes a backup's manifest. The data it refers to stays until nothing needs it.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn remove_backup(&self, name: &str) -> Result<(), ArchiveError> {
        Ok(self.destination.delete(&self.name_of_backup(name)).await?)
    }

    /// Marks a backup as no longer wanted, for anyone who may still be making it.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn note_removal(&self, name: &str, made_for: &str) -> Result<Put, ArchiveError> {
        self.put(self.name_of_removal(name, made_for), |out| out.extend_from_slice(b"removed")).await
    }

    /// Returns whether the backup has a readable removal marker.
    pub async fn is_removed(&self, backup: &Backup) -> bool {
        let Some(made_for) = &backup.made_for else { return false };
        self.get(&self.name_of_removal(&backup.name, made_for)).await.is_ok()
    }

    async fn put(&self, name: String, pack: impl FnOnce(&mut BytesMut) + Send + 'static) -> Result<Put, ArchiveError> {
        let (key, named) = (self.key.clone(), name.clone());
        let sealed = on_its_thread(move |tools| sealed::seal(&named, pack, key.as_ref(), tools)).await;
        let object =
            sealed.ok_or_else(|| ObjectError { name: name.clone(), problem: Problem::Failed("compression") })??;
        Ok(self.destination.put_new(&name, object).await?)
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        let object = self.destination.get(name).await?;
        self.open(name, object).await
    }

    async fn open(&self, name: &str, object: Bytes) -> Result<Bytes, ArchiveError> {
        let (key, named) = (self.key.clone(), name.to_owned());
        let opened = on_its_thread(move |_| sealed::open(&named, &object, key.as_ref())).await;
        let failed = || ObjectError { name: name.to_owned(), problem: Problem::Failed("decompression") };
        Ok(opened.ok_or_else(failed)??)
    }

    async fn has(&self, name: &str) -> Result<bool, ArchiveError> {
        match self.destination.get(name).await {
            Ok(_) => Ok(true),
            Err(error) if error.trouble == Trouble::NotFound => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn put_json(&self, name: String, value: &impl Serialize) -> Result<Put, ArchiveError> {
        let content = serde_json::to_vec(value).map_err(|error| ObjectError {
            name: name.clone(),
            problem: Problem::Incomprehensible(error.to_string()),
        })?;
        self.put(name, move |out| out.extend_from_slice(&content)).await
    }

    async fn get_json<T: DeserializeOwned>(&self, name: &str) -> Result<T, ArchiveError> {
        let content = self.get(name).await?;
        Ok(serde_json::from_slice(&content).map_err(|error| ObjectError {
            name: name.to_owned(),
            problem: Problem::Incomprehensible(error.to_string()),
        })?)
    }

    async fn names_in(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        let names: Vec<String> = self.destination.list(folder)?.try_collect().await?;
        let last = |name: String| name.strip_prefix(folder)?.strip_prefix('/').map(str::to_owned);
        let mut names: Vec<String> = names.into_iter().filter_map(last).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Returns the object name of the cluster record.
    #[must_use]
    pub fn name_of_cluster(&self) -> String {
        format!("{}/cluster", self.cluster)
    }

    /// Returns the object name of a backup's manifest.
    #[must_use]
    pub fn name_of_backup(&self, name: &str) -> String {
        format!("{}/backups/{name}", self.cluster)
    }

    /// Returns the object name of a base's manifest.
    #[must_use]
    pub fn name_of_base(&self, group: u32, id: &str) -> String {
        format!("{}/bases/{id}", self.folder_of(group))
    }

    /// The name of a part of a base.
    #[must_use]
    pub fn name_of_base_part(&self, group: u32, id: &str, number: u32) -> String {
        format!("{}/base/{id}/{number:06}", self.folder_of(group))
    }

    fn name_of_astray(&self, group: u32, next: u64) -> String {
        format!("{}/astray/{next:020}", self.folder_of(group))
    }

    fn name_of_going(&self, group: u32, id: &str) -> String {
        format!("{}/base/{id}/going", self.folder_of(group))
    }

    fn name_of_removal(&self, name: &str, made_for: &str) -> String {
        format!("{}/removed/{name}.{made_for}", self.cluster)
    }

    /// Returns the folder that holds all objects of a shard.
    #[must_use]
    pub fn folder_of(&self, group: u32) -> String {
        format!("{}/shards/{group:010}", self.cluster)
    }

    fn folder_of_log(&self, group: u32) -> String {
        format!("{}/log", self.folder_of(group))
    }

    /// Returns the object name of the log part that starts at index `first`. The index is zero-padded, so that names
    /// sort numerically.
    #[must_use]
    pub fn name_of_log(&self, group: u32, first: u64) -> String {
        format!("{}/{first:020}", self.folder_of_log(group))
    }
}

#[cfg(test)]
mod tests;
