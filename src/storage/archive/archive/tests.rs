use std::path::Path;

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::{ArchiveLocation, Entry};

fn archive_in(directory: &Path, key: Option<Key>) -> Archive {
    let place = ArchiveLocation::Directory { path: directory.to_owned() };
    Archive::new(Destination::open(place).unwrap(), "d1c5", key)
}

fn part(group: u32, first: u64, entries: usize) -> LogPart {
    let entry = |number| Entry { term: 2, time: 1_700_000_000_000, command: Some(Bytes::from(format!("{number}"))) };
    LogPart { group, first, term_before: 1, entries: (0..entries).map(entry).collect() }
}

#[tokio::test]
async fn parts_are_written_once_and_found_in_order() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    assert_eq!(archive.log_from(3, 0).await.unwrap(), [] as [u64; 0]);
    for first in [11, 1, 101, 6] {
        assert_eq!(archive.put_log(part(3, first, 5)).await.unwrap(), Put::Written);
    }
    archive.put_log(part(4, 7, 1)).await.unwrap();
    assert_eq!(archive.put_log(part(3, 6, 2)).await.unwrap(), Put::Exists);
    assert_eq!(archive.log_part(3, 6).await.unwrap(), part(3, 6, 5));
    assert_eq!(archive.log_from(3, 0).await.unwrap(), [1, 6, 11, 101]);
    assert_eq!(archive.log_from(3, 7).await.unwrap(), [11, 101]);
    archive.remove_log(3, 11).await.unwrap();
    archive.remove_log(3, 11).await.unwrap();
    assert_eq!(archive.log_from(3, 0).await.unwrap(), [1, 6, 101]);
    let error = archive.log_part(3, 11).await.unwrap_err();
    assert!(matches!(&error, ArchiveError::Destination(error) if error.trouble == Trouble::NotFound), "{error}");
    let name = "d1c5/shards/0000000003/log/00000000000000000011";
    let place = directory.path().display();
    assert_eq!(error.to_string(), format!("cannot read {name} in {place}: there is no such object"));
}

#[tokio::test]
async fn no_more_of_the_oldest_parts_are_given_than_were_asked_for() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    for first in [11, 0, 101, 6, 16] {
        archive.put_log(part(3, first, 5)).await.unwrap();
    }
    assert_eq!(archive.oldest_log(3, 0..101, 2).await.unwrap(), [0, 6]);
    assert_eq!(archive.oldest_log(3, 6..101, 9).await.unwrap(), [6, 11, 16]);
}

#[tokio::test]
async fn one_flipped_bit_is_found_and_the_object_named() {
    let directory = TempDir::new().unwrap();
    let key = Key::new(b"a key of more than 16 bytes").unwrap();
    let archive = archive_in(directory.path(), Some(key));
    archive.put_log(part(3, 1, 5)).await.unwrap();
    let file = directory.path().join("d1c5/shards/0000000003/log/00000000000000000001");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[60] ^= 4;
    std::fs::write(&file, &bytes).unwrap();
    assert_eq!(
        archive.log_part(3, 1).await.unwrap_err().to_string(),
        "object d1c5/shards/0000000003/log/00000000000000000001: it is damaged: it is not what was written under this name"
    );
    bytes[60] ^= 4;
    std::fs::write(&file, &bytes).unwrap();
    assert_eq!(archive.log_part(3, 1).await.unwrap(), part(3, 1, 5));
    std::fs::rename(&file, file.with_file_name("00000000000000000002")).unwrap();
    assert!(archive.log_part(3, 2).await.unwrap_err().to_string().contains("damaged"), "it has another name");
}

#[tokio::test]
async fn what_is_of_somebody_else_is_said() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    archive.put_log(part(3, 1, 5)).await.unwrap();
    std::fs::write(directory.path().join("d1c5/shards/0000000003/log/notes.txt"), "mine").unwrap();
    assert_eq!(
        archive.log_from(3, 0).await.unwrap_err().to_string(),
        "object d1c5/shards/0000000003/log/notes.txt: it is no object of an archive of FerryMQ"
    );
}

#[tokio::test]
async fn what_file_systems_put_there_is_in_no_list() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    archive.put_log(part(3, 1, 5)).await.unwrap();
    for other in [
        "shards/0000000003/log/.DS_Store",
        "shards/0000000003/log/.snapshot/hourly/00000000000000000002",
        "shards/.snapshot/hourly",
        "backups/.nfs0001",
    ] {
        let file = directory.path().join(archive.cluster()).join(other);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, "mine").unwrap();
    }
    assert_eq!(archive.log_from(3, 0).await.unwrap(), [1]);
    assert_eq!(archive.groups().await.unwrap(), [3]);
    assert!(archive.backups().await.unwrap().is_empty());
}

#[tokio::test]
async fn only_what_the_archive_names_is_removed_as_a_base() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    let (shard, id) = (directory.path().join(archive.folder_of(3)), Base::id(5, 1));
    let others = [
        "bases/0".to_owned(),
        "base/0/000000".to_owned(),
        format!("base/{id}/node.json"),
        format!("base/{id}/below/000000"),
    ];
    for other in &others {
        let file = shard.join(other);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, "mine").unwrap();
    }
    assert!(archive.bases(3).await.unwrap().is_empty());
    assert_eq!(archive.abandoned_bases(3, u64::MAX).await.unwrap(), std::slice::from_ref(&id));
    archive.put_base_state(3, &id, 0, Bytes::new()).await.unwrap();
    archive.note_going(3, &id).await.unwrap();
    archive.remove_base(3, "0").await.unwrap_err();
    archive.remove_base(3, &id).await.unwrap();
    assert!(others.iter().all(|other| shard.join(other).exists()));
    assert!(!directory.path().join(archive.name_of_base_part(3, &id, 0)).exists());
    assert!(!archive.is_going(3, &id).await.unwrap());
}

#[tokio::test]
async fn the_folder_of_a_base_goes_with_it() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    let id = Base::id(5, 1);
    let folder = directory.path().join(archive.folder_of(3)).join("base").join(&id);
    // The second time as by a writer that goes on.
    for _ in 0..2 {
        archive.put_base_state(3, &id, 0, Bytes::new()).await.unwrap();
        archive.note_going(3, &id).await.unwrap();
        archive.remove_base(3, &id).await.unwrap();
        assert!(!folder.exists());
    }
    archive.remove_base(3, &id).await.unwrap();
}

#[tokio::test]
async fn an_empty_folder_that_a_base_has_left_goes_but_none_that_is_written_to() {
    let directory = TempDir::new().unwrap();
    let archive = archive_in(directory.path(), None);
    let bases = directory.path().join(archive.folder_of(3)).join("base");
    let folders = [Base::id(5, 1), Base::id(6, 1), "mine".to_owned()].map(|name| bases.join(name));
    for folder in &folders {
        std::fs::create_dir_all(folder).unwrap();
    }
    std::fs::write(folders[1].join("000000#1"), "half").unwrap();
    assert!(archive.abandoned_bases(3, u64::MAX).await.unwrap().is_empty());
    assert_eq!(folders.map(|folder| folder.exists()), [false, true, true]);
}

#[test]
fn a_directory_that_is_not_there_is_said() {
    let place = ArchiveLocation::Directory { path: "/nowhere/at/all".into() };
    let error = Destination::open(place).unwrap_err();
    assert_eq!(error.trouble, Trouble::Invalid);
    assert!(error.to_string().starts_with("cannot open the archive in /nowhere/at/all: "), "{error}");
}
