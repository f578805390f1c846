//! Budgets file descriptors. Without a free one a broker cannot write a snapshot and cannot continue, so clients are
//! refused before they run out.

use std::{
    io,
    os::fd::{AsRawFd, RawFd},
    time::Duration,
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{net::TcpStream, time::sleep};

/// The descriptors reserved for the journal, snapshots, peer links, the admin API and metrics: a quarter of the limit,
/// within these bounds.
const LEAST_KEPT: u64 = 512;
const MOST_KEPT: u64 = 4096;

/// The interval and number of checks for whether an evicted connection has closed.
const LOOK_EVERY: Duration = Duration::from_millis(1);
const LOOKS: usize = 100;

/// How many descriptors clients may use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Descriptors {
    for_clients: u64,
}

impl Descriptors {
    /// Raises the limit on open files to the hard limit. Containers often start with 1,024 but are allowed many more.
    pub(crate) fn raise() -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let mut limit = current;
        if current != maximum {
            match setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
                Ok(()) => limit = maximum,
                Err(error) => tracing::warn!(?current, ?maximum, %error, "the limit of open files cannot be raised"),
            }
        }
        let this = Self::of(limit.unwrap_or(u64::MAX));
        tracing::debug!(?limit, for_clients = this.for_clients, "open files");
        this
    }

    fn of(limit: u64) -> Self {
        Self { for_clients: limit - (limit / 4).clamp(LEAST_KEPT, MOST_KEPT).min(limit / 2) }
    }

    /// Whether a client's `socket` fits in the budget. A new descriptor gets the lowest free number, so its number
    /// tells how many are in use for any purpose.
    pub(crate) fn have_room_for(self, socket: &impl AsRawFd) -> bool {
        self.have_room_at(socket.as_raw_fd())
    }

    /// Moves an admitted client's socket to a descriptor that is not reserved. A client that arrived when there was no
    /// room has evicted an unauthenticated one, and takes its descriptor too. Otherwise the next client would mistake
    /// that descriptor for free room.
    ///
    /// # Errors
    ///
    /// No descriptor became free in time, for example because a file took it. The socket is closed.
    pub(crate) async fn move_into_room(self, socket: TcpStream) -> io::Result<TcpStream> {
        if self.have_room_for(&socket) {
            return Ok(socket);
        }
        let socket = socket.into_std()?;
        for _ in 0..LOOKS {
            sleep(LOOK_EVERY).await;
            let lowest = socket.try_clone()?;
            if self.have_room_for(&lowest) {
                return TcpStream::from_std(lowest);
            }
        }
        Err(io::Error::other("too many files are open; raise the limit (LimitNOFILE) of the container runtime"))
    }

    fn have_room_at(self, number: RawFd) -> bool {
        u64::try_from(number).is_ok_and(|number| number < self.for_clients)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_may_have_as_many_open_files_as_it_is_allowed() {
        let descriptors = Descriptors::raise();
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        assert_eq!(current, maximum);
        assert!(descriptors.have_room_for(&std::io::stdin()));
    }

    #[test]
    fn some_are_kept_from_clients() {
        for (limit, last) in [(320, 159), (1024, 511), (4096, 3071), (1 << 20, (1 << 20) - 4097)] {
            let descriptors = Descriptors::of(limit);
            assert!(descriptors.have_room_at(last) && !descriptors.have_room_at(last + 1), "{limit}");
        }
        assert!(Descriptors::of(u64::MAX).have_room_at(RawFd::MAX));
    }
}
