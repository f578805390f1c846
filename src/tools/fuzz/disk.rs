//! What lies on disks and in archives.

use std::path::Path;

use bytes::Bytes;
use ferrymq_journal::Disk as _;
use ferrymq_testkit::SimulatedDisk;

use crate::{of_parts, parts};

/// The segments of a journal, which is opened.
pub(crate) fn journal(input: &[u8]) {
    let (disk, directory) = (SimulatedDisk::new(0), Path::new("/journal"));
    disk.create_directory(directory).expect("the disk has room");
    ferrymq_journal::fuzz::recover(&disk, directory, &parts(input));
}

pub(crate) fn segments() -> Vec<Vec<u8>> {
    vec![of_parts(&ferrymq_journal::fuzz::segments())]
}

/// An object of an archive, as it lies there.
pub(crate) fn object(input: &[u8]) {
    ferrymq_archive::fuzz::open(input);
}

pub(crate) fn objects() -> Vec<Vec<u8>> {
    let contents = ferrymq_archive::fuzz::contents();
    contents.iter().map(|content| ferrymq_archive::fuzz::object(content).to_vec()).collect()
}

/// What is in an object: a part of a log or of a base, a base, a backup, a cluster.
pub(crate) fn content(input: &[u8]) {
    ferrymq_archive::fuzz::read(&Bytes::copy_from_slice(input));
}

pub(crate) fn contents() -> Vec<Vec<u8>> {
    ferrymq_archive::fuzz::contents().into_iter().map(Vec::from).collect()
}
