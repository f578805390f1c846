//! The objects that make up a backup, and their storage in an object store or a directory.
//!
//! ```text
//!   the entries of a shard's log --pack--> LogPart --seal--> an object, whole --put--> Destination
//!                                                                                         |
//!   the same entries            <--unpack-- LogPart <--open-- checked, or refused <--get--+
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `archive.rs` | [`Archive`]: typed access to the objects of one cluster |
//! | `archive/cluster.rs` | records which cluster owns the archive, and checks whether the destination overwrites objects |
//! | `archive/gaps.rs` | markers for log gaps that no base has closed yet |
//! | `archive/unlisted.rs` | finds a log part that a listing missed because it was written meanwhile |
//! | `base.rs` | [`Base`]: a snapshot of a shard at a log index |
//! | `backup.rs` | [`Backup`]: a base and an index for each shard |
//! | `digest.rs` | [`StateDigest`]: a digest that verifies a restored state |
//! | `log_part.rs` | [`LogPart`]: consecutive entries of a shard's log |
//! | `sealed.rs` | the stored format of an object: compression, optional encryption, integrity check |
//! | `sealer.rs` | the one thread that encodes and decodes objects |
//! | `key.rs` | [`Key`]: the encryption key |
//! | `destination.rs` | [`Destination`]: writes objects once, reads and lists them, and explains errors |
//! | `store.rs` | configures the object store library for each kind of location |
//! | `directory.rs` | refuses to follow symbolic links below the root directory |
//! | `turns.rs` | limits concurrent calls to a directory, so that a hung one blocks few threads |
//! | `location.rs` | [`ArchiveLocation`]: the location of an archive: an object store or a directory |
//! | `hindrances.rs` | fault injection for `cargo xtask simulate`: an unavailable destination, or slow bases |
//! | `fuzz.rs` | fuzzes archive objects, for `cargo xtask fuzz` |
//!
//! Invariants: an object is written once and never changed. A read returns only an intact object that an archive wrote
//! under that name, and with the key if there is one; otherwise it fails with the object's name. Keys and passwords
//! never appear in messages or `Debug` output. The rationale is in `docs/decisions/0016-what-a-backup-is-made-of.md`.

mod archive;
mod backup;
mod base;
mod destination;
mod digest;
mod directory;
#[cfg(feature = "fuzz")]
pub mod fuzz;
#[cfg(feature = "simulation")]
mod hindrances;
mod key;
mod location;
mod log_part;
mod sealed;
mod sealer;
mod store;
mod turns;

pub use archive::{Archive, ArchiveError};
pub use backup::{Backup, ClusterRecord, ShardCut};
pub use base::{Base, Gap, GapNote, NeededEntry};
pub use destination::{Destination, DestinationError, Put, Trouble};
pub use digest::StateDigest;
#[cfg(feature = "simulation")]
pub use hindrances::Hindrances;
pub use key::{Key, KeyError};
pub use location::{ArchiveLocation, Secret};
pub use log_part::{Entry, LogPart};
pub use sealed::{MOST_BYTES, ObjectError, Problem};
#[cfg(feature = "simulation")]
pub use sealer::seal_here;
