//! Any bytes for everything that reads bytes from outside: none may bring a node down, take more memory than it is worth, or be
//! read as something else than what is written of it.
//!
//! ```text
//!   cargo xtask fuzz, test ──> program.rs (libFuzzer) ──> TARGETS ──> a parser, and what must hold of it
//!                                   │  ^                     ^
//!                                   v  │ inputs that lead    │ seeds, and inputs that once failed
//!                         $FERRYMQ_CACHE/fuzz/TARGET     unit tests
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `amqp.rs` | what AMQP clients send |
//! | `nodes.rs` | what other nodes say, and what they have kept of their cluster |
//! | `queues.rs` | what is kept of queues and bindings |
//! | `disk.rs` | what lies on disks and in archives |
//! | `resources.rs` | files of resources, calls of the admin API, permissions |
//! | `failed.rs` | inputs that once failed: a new one goes there |
//! | `memory.rs` | how much memory something takes |
//! | `program.rs` | the one program of all targets |
//! | `rustc-with-coverage` | what the workspace is compiled by for it, so that libFuzzer sees which way an input went |
//!
//! Parsers that are their crate's own are reached by its feature `fuzz`, which no release is built with.

mod amqp;
mod disk;
mod failed;
mod memory;
mod nodes;
mod queues;
mod resources;

/// Something that reads bytes from outside, and what holds whatever they are.
#[derive(Debug)]
pub struct Target {
    /// Its name.
    pub name: &'static str,
    /// What holds, as a sentence.
    pub holds: &'static str,
    run: fn(&[u8]),
    seeds: fn() -> Vec<Vec<u8>>,
    /// The most memory that it may take: KiB in any case, and KiB for each byte of an input.
    memory: (usize, usize),
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target {
        name: "amqp-connection",
        holds: "a connection ends, whatever its client sends, and leaves neither a session nor memory behind",
        run: amqp::connection,
        seeds: amqp::connections,
        memory: (16 << 10, 16),
    },
    Target {
        name: "amqp-frames",
        holds: "methods, headers and tables that can be read are read again as they were written",
        run: amqp::frames,
        seeds: amqp::all_frames,
        memory: (1 << 10, 4),
    },
    Target {
        name: "links",
        holds: "a link ends, whatever another node says, and all that it asks and tells is read again as it was written",
        run: nodes::links,
        seeds: nodes::said_by_nodes,
        memory: (16 << 10, 16),
    },
    Target {
        name: "replication",
        holds: "entries and messages of replicas that can be read are read again as they were written",
        run: nodes::replication,
        seeds: nodes::messages,
        memory: (1 << 10, 4),
    },
    Target {
        name: "catalogue",
        holds: "whatever commands and snapshots do to the catalogue, it is the same once it was saved and restored",
        run: nodes::catalogue,
        seeds: nodes::recorded,
        memory: (64 << 10, 64),
    },
    Target {
        name: "queue-commands",
        holds: "a live, prepared or routed message is found in its entry, also once that was compacted or the queue restored",
        run: queues::commands,
        seeds: queues::logs,
        memory: (16 << 10, 16),
    },
    Target {
        name: "queue-snapshots",
        holds: "a queue that can be restored is the same once it was saved again, and can be worked with",
        run: queues::snapshot,
        seeds: queues::snapshots,
        memory: (64 << 10, 16),
    },
    Target {
        name: "routing",
        holds: "a message goes to the queues whose patterns take its key, one by one, in a bounded time",
        run: queues::routing,
        seeds: queues::bindings,
        memory: (1 << 10, 16),
    },
    Target {
        name: "journal",
        holds: "a journal is refused, or each record that opening tells of can be read, and the next opening tells the same",
        run: disk::journal,
        seeds: disk::segments,
        memory: (16 << 10, 16),
    },
    Target {
        name: "archive-objects",
        holds: "an object is refused, or its content comes back once it is an object again",
        run: disk::object,
        seeds: disk::objects,
        // A content may be of 128 MiB, and says so before it comes.
        memory: (300 << 10, 4),
    },
    Target {
        name: "archive-contents",
        holds: "parts, bases and backups that can be read are read again as they were written",
        run: disk::content,
        seeds: disk::contents,
        memory: (1 << 10, 4),
    },
    Target {
        name: "admin-api",
        holds: "requests and answers that can be read are read again as they were written",
        run: resources::call,
        seeds: resources::calls,
        memory: (1 << 10, 4),
    },
    Target {
        name: "resources",
        holds: "a file of resources is refused with its line, or read again as it was written",
        run: resources::file,
        seeds: resources::examples,
        // Aliases may make 200,000 values of a few bytes.
        memory: (512 << 10, 16),
    },
    Target {
        name: "permissions",
        holds: "brokers take the expressions that the operator takes, and match them in a bounded time",
        run: resources::permission,
        seeds: resources::permissions,
        memory: (64 << 10, 16),
    },
];

impl Target {
    /// The target of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        TARGETS.iter().find(|target| target.name == name)
    }

    /// Gives it an input.
    ///
    /// Panics where what it holds does not, or where that took too much memory.
    pub fn check(&self, input: &[u8]) {
        let most = memory::most_during(|| (self.run)(input)) >> 10;
        let (in_any_case, each) = self.memory;
        let allowed = in_any_case + each * input.len();
        assert!(most <= allowed, "{} bytes took {most} KiB of memory, and {allowed} are allowed", input.len());
    }

    /// Inputs to begin with: what somebody who means well sends, and what once failed.
    #[must_use]
    pub fn seeds(&self) -> Vec<Vec<u8>> {
        let failed = failed::inputs().into_iter().filter(|(target, _)| *target == self.name);
        (self.seeds)().into_iter().chain(failed.map(|(_, input)| input)).collect()
    }
}

/// In the place of a piece's length: two bytes follow that have it.
const LONG: u8 = 254;

/// Pieces of an input, each behind a byte that says how long it is, or [`LONG`]; 255 is all that is left.
fn parts(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let [length, rest @ ..] = input {
        let (length, rest) = match (*length, rest) {
            (u8::MAX, _) => (rest.len(), rest),
            (LONG, [low, high, rest @ ..]) => (u16::from_le_bytes([*low, *high]).into(), rest),
            (length, _) => (length.into(), rest),
        };
        let (part, after) = rest.split_at(length.min(rest.len()));
        parts.push(part);
        input = after;
    }
    parts
}

/// The input that has these pieces. Only the last may have more than 65,535 bytes.
fn of_parts(parts: &[Vec<u8>]) -> Vec<u8> {
    let mut input = Vec::new();
    for (left, part) in (0..parts.len()).rev().zip(parts) {
        let length = if left == 0 { u8::MAX } else { u8::try_from(part.len()).unwrap_or(LONG).min(LONG) };
        input.push(length);
        if length == LONG {
            input.extend(u16::try_from(part.len()).expect("a piece that others follow is short").to_le_bytes());
        }
        input.extend_from_slice(part);
    }
    input
}

fn of_texts(texts: &[&str]) -> Vec<u8> {
    of_parts(&texts.iter().map(|text| text.as_bytes().to_vec()).collect::<Vec<_>>())
}

/// Runs something for which time passes only while there is nothing to do.
fn paused(future: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime of one thread needs nothing").block_on(future);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_targets_hold_does_for_their_seeds_and_for_what_once_failed() {
        for target in TARGETS {
            let seeds = target.seeds();
            assert!(!seeds.is_empty(), "{} has nothing to begin with", target.name);
            for seed in seeds {
                println!("{}: {}", target.name, seed.escape_ascii());
                target.check(&seed);
            }
        }
    }

    #[test]
    fn each_target_has_a_name_of_its_own_and_what_failed_is_of_one() {
        for (at, target) in TARGETS.iter().enumerate() {
            assert!(TARGETS[..at].iter().all(|other| other.name != target.name), "{}", target.name);
        }
        assert!(failed::inputs().iter().all(|(name, _)| Target::named(name).is_some()));
    }

    #[test]
    fn pieces_are_divided_as_they_were_put_together() {
        let pieces = [vec![], vec![6; 253], vec![7; 254], vec![8; 600], vec![1, 2], vec![9; 300]];
        assert_eq!(parts(&of_parts(&pieces)), pieces.each_ref().map(Vec::as_slice));
        assert_eq!(parts(&[9, 1, 2]), [[1, 2]]);
    }
}
