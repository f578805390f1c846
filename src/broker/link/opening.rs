//! Opens a connection to another node: the lookup of its name, and the hello.

use std::{io, time::Duration};

use ferrymq_replication::NodeId;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::timeout;

use super::{
    Connecting, Network, Stream,
    frame::{self, Hello},
};

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a link waits for the lookup of a name. A name server that does not answer costs 5 s, for each search domain.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a single question: enough for three search domains, and less than the 20 s for which the operator waits while a
/// cluster is formed. So a name that is never found holds up no majority.
const QUESTION_LOOKUP_TIMEOUT: Duration = Duration::from_secs(16);
/// While no lookup ends, another one is asked for this often: a single question that was lost costs no more than that.
const LOOK_UP_AGAIN: Duration = Duration::from_secs(2);

/// Who answers at an address is not the node that was dialled.
#[derive(Debug, thiserror::Error)]
#[error("{address} is node {is}, and not node {wanted}")]
struct AnotherNode {
    address: String,
    is: NodeId,
    wanted: NodeId,
}

/// Whether a link failed because another node answered than the one that was dialled.
pub(crate) fn is_another_node(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|error| error.is::<AnotherNode>())
}

/// Opens a connection that is kept up. The lookup does not count towards the time for that: where each is slow, none would open.
pub(super) async fn link(network: &dyn Network, address: &str, hello: &Hello) -> io::Result<(Stream, Hello)> {
    let connecting = find_within(LOOKUP_TIMEOUT, network, address).await?;
    connect(connecting, address, hello).await
}

/// Looks up where a question is to go. That is a step of its own, so that it does not count towards the time for the answer.
pub(crate) async fn find<'a>(network: &'a dyn Network, address: &'a str) -> io::Result<Connecting<'a>> {
    find_within(QUESTION_LOOKUP_TIMEOUT, network, address).await
}

async fn find_within<'a>(limit: Duration, network: &'a dyn Network, address: &'a str) -> io::Result<Connecting<'a>> {
    let too_late = |_| io::Error::new(io::ErrorKind::TimedOut, "no lookup of its name ends");
    timeout(limit, first_lookup(network, address)).await.map_err(too_late)?
}

/// What the lookup gives that ends first. Earlier ones go on beside later ones.
async fn first_lookup<'a>(network: &'a dyn Network, address: &'a str) -> io::Result<Connecting<'a>> {
    let mut lookups = FuturesUnordered::new();
    loop {
        lookups.push(network.look_up(address));
        if let Ok(Some(found)) = timeout(LOOK_UP_AGAIN, lookups.next()).await {
            return found;
        }
    }
}

pub(super) async fn connect(connecting: Connecting<'_>, address: &str, hello: &Hello) -> io::Result<(Stream, Hello)> {
    let open = async {
        let mut socket = connecting.await?;
        frame::write_hello(&mut socket.output, &Ok(hello.clone())).await?;
        let theirs = frame::read_hello(&mut socket.input).await?;
        if hello.wanted != 0 && theirs.node != hello.wanted {
            return Err(io::Error::other(AnotherNode {
                address: address.to_owned(),
                is: theirs.node,
                wanted: hello.wanted,
            }));
        }
        Ok((socket, theirs))
    };
    timeout(CONNECT_TIMEOUT, open).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// The identity of whoever answers at an address; none where nobody does.
pub(crate) async fn who_is_at(network: &dyn Network, address: &str, hello: &Hello) -> Option<String> {
    let found = find(network, address).await.ok()?;
    connect(found, address, hello).await.ok().map(|(_, theirs)| theirs.uuid)
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        sync::atomic::{AtomicBool, Ordering},
    };

    use tokio::{
        io::sink,
        time::{Instant, sleep},
    };

    use super::*;
    use crate::link::Lookup;

    /// The first lookup takes one time, and all later ones another.
    struct Slow {
        first: Duration,
        later: Duration,
        has_looked: AtomicBool,
        answers: bool,
    }

    impl Slow {
        async fn open(&self) -> io::Result<Stream> {
            if !self.answers {
                return pending().await;
            }
            let mut hello = Vec::new();
            frame::write_hello(&mut hello, &Ok(Hello::default())).await?;
            Ok(Stream { input: Box::new(io::Cursor::new(hello)), output: Box::new(sink()) })
        }
    }

    impl Network for Slow {
        fn look_up<'a>(&'a self, _address: &'a str) -> Lookup<'a> {
            Box::pin(async move {
                let takes = if self.has_looked.swap(true, Ordering::Relaxed) { self.later } else { self.first };
                sleep(takes).await;
                let connecting: Connecting<'a> = Box::pin(self.open());
                Ok(connecting)
            })
        }
    }

    /// Whether a link is made where lookups take so many seconds, and after how many that is known.
    async fn attempt(first: u64, later: u64, answers: bool) -> (bool, u64) {
        let (first, later) = (Duration::from_secs(first), Duration::from_secs(later));
        let network = Slow { first, later, has_looked: AtomicBool::new(false), answers };
        let begun = Instant::now();
        let is_made = link(&network, "other:1", &Hello::default()).await.is_ok();
        (is_made, begun.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_link_is_made_where_every_lookup_is_slow() {
        assert_eq!(attempt(5, 5, true).await, (true, 5));
        assert_eq!(attempt(25, 25, true).await, (true, 25));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lookup_that_hangs_holds_up_no_later_one() {
        assert_eq!(attempt(3600, 0, true).await, (true, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_silent_does_not_get_the_time_of_a_lookup() {
        assert_eq!(attempt(0, 0, false).await, (false, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn lookups_that_never_end_are_given_up() {
        assert_eq!(attempt(3600, 3600, true).await, (false, 30));
    }

    #[tokio::test(start_paused = true)]
    async fn a_question_waits_for_a_slow_lookup_but_not_as_long_as_a_link() {
        for (seconds, expected) in [(15, (true, 15)), (3600, (false, 16))] {
            let takes = Duration::from_secs(seconds);
            let network = Slow { first: takes, later: takes, has_looked: AtomicBool::new(false), answers: true };
            let begun = Instant::now();
            let is_there = who_is_at(&network, "other:1", &Hello::default()).await.is_some();
            assert_eq!((is_there, begun.elapsed().as_secs()), expected);
        }
    }
}
