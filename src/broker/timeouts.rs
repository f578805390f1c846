//! How long requests between nodes wait.

use std::time::Duration;

/// How long a request waits for a leader before it is refused.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);
/// How long one attempt may take.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(5);
/// The timeout for an answer with messages while a slow link carries it: twice what 16 MiB take at 1 Mbit/s.
pub(crate) const LONGEST_ANSWER: Duration = Duration::from_secs(300);
/// The part of another node's timeout that is reserved for a journal read and its answer. The read does not begin with
/// less time left. It is kept short because a refused read loses its place in line, while this node's own clients keep
/// theirs.
pub(crate) const TO_READ: Duration = Duration::from_millis(1500);
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
/// How long an empty `basic.get` waits for the dead letters of its own session.
pub(crate) const FOR_DEAD_LETTERS: Duration = Duration::from_millis(500);
/// How long the deletion of a queue waits for the settlements of other nodes, and before that for its turn to ask them. Both
/// together are less than an attempt.
pub(crate) const TO_FLUSH: Duration = Duration::from_secs(2);
/// How long a backup waits for outbound messages. A target may stay away, or its disk full, and a backup is still wanted then.
pub(crate) const FOR_BACKUP: Duration = Duration::from_secs(10);
