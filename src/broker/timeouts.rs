//! How long requests between nodes wait.

use std::time::Duration;

/// How long a request waits for a leader before it is refused.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);
/// How long one attempt may take.
pub(crate) const ATTEMPT: Duration = Duration::from_secs(5);
/// How long an answer with messages is waited for while a narrow link carries it: twice what 16 MiB take at 1 Mbit/s.
pub(crate) const LONGEST_ANSWER: Duration = Duration::from_secs(300);
/// What is left for a read of the journal, and for its answer, of the time that another node waits: it does not begin later. No
/// more than that, as who is refused loses its place in the line, and the clients of this node keep theirs.
pub(crate) const TO_READ: Duration = Duration::from_millis(1500);
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
/// How long an empty `basic.get` waits for the dead letters of its own session.
pub(crate) const FOR_DEAD_LETTERS: Duration = Duration::from_millis(500);
/// How long the deletion of a queue waits for the settlements of other nodes, and before that for its turn to ask them. Both
/// together are less than an attempt.
pub(crate) const TO_FLUSH: Duration = Duration::from_secs(2);
