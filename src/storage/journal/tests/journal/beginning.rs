//! The oldest segments: those that vanish are missed, and those that the journal removes are not.

use std::{ops::RangeInclusive, path::Path};

use ferrymq_journal::{Disk, OpenError, verify};
use ferrymq_testkit::SimulatedDisk;

use crate::fixture::{DIRECTORY, open, path, put_all, try_open, wait_until};

fn is_there(disk: &SimulatedDisk, segment: u64) -> bool {
    disk.files().iter().any(|(file, _)| *file == path(segment))
}

fn vanish(disk: &SimulatedDisk, segments: RangeInclusive<u64>) {
    for segment in segments.filter(|segment| is_there(disk, *segment)) {
        disk.remove(&path(segment)).unwrap();
    }
}

/// The first segment that is missing, of which looking and opening say the same.
fn missed(disk: &SimulatedDisk) -> u64 {
    let report = verify(disk, Path::new(DIRECTORY)).unwrap();
    let refused = try_open(disk).map(|opened| opened.sequences()).unwrap_err();
    match (&report.problems[..], &refused) {
        ([OpenError::Missing { segment: told, .. }], OpenError::Missing { segment, .. }) if told == segment => *segment,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_oldest_segments_are_missed_where_they_vanish() {
    let disk = SimulatedDisk::new(1);
    let journal = open(&disk).journal;
    put_all(&journal, 0..10);
    journal.close();
    vanish(&disk, 1..=2);
    assert_eq!(missed(&disk), 1);
}

#[test]
fn only_a_segment_that_the_journal_kept_is_missed_wherever_the_power_fails() {
    for operation in 1.. {
        for is_opened_between in [false, true] {
            let disk = SimulatedDisk::new(operation);
            let journal = open(&disk).journal;
            let positions = put_all(&journal, 0..10);
            disk.lose_power_at(operation);
            journal.release_all(positions[..6].iter().copied());
            wait_until(|| disk.is_dead() || !is_there(&disk, 2));
            journal.close();
            let survived = !disk.is_dead();
            let disk = disk.power_loss();
            let report = verify(&disk, Path::new(DIRECTORY)).unwrap();
            assert!(report.problems.is_empty(), "{operation}: {:?}", report.problems);
            if is_opened_between {
                // What was left of the dead ones is live again.
                let oldest = open(&disk).found[0].0.segment;
                vanish(&disk, oldest..=oldest);
                assert_eq!(missed(&disk), oldest, "{operation}");
                if survived {
                    return;
                }
            } else {
                vanish(&disk, 1..=3);
                assert!([1, 3].contains(&missed(&disk)), "{operation}");
            }
        }
    }
}

#[test]
fn what_a_build_removes_that_notes_no_beginning_is_not_missed() {
    let disk = SimulatedDisk::new(1);
    let journal = open(&disk).journal;
    put_all(&journal, 0..10);
    journal.close();
    // As that build opens a journal, it removes each index that has no segment.
    for name in disk.list(Path::new(DIRECTORY)).unwrap() {
        let number = name.strip_suffix(".index").and_then(|number| number.parse::<u64>().ok());
        if number.is_some_and(|number| name == format!("{number:020}.index") && !is_there(&disk, number)) {
            disk.remove(&Path::new(DIRECTORY).join(name)).unwrap();
        }
    }
    vanish(&disk, 1..=1);
    assert_eq!(open(&disk).sequences(), (3..10).collect::<Vec<_>>());
    vanish(&disk, 2..=2);
    assert_eq!(missed(&disk), 2);
}
