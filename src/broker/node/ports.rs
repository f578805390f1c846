//! Implements the `Broker` port that front ends call.

use ferrymq_core::{Broker, EventSender, Identity, Kind, Login, LoginRefused, Refusal, VirtualHostName};

use super::{Node, Parts};
use crate::{
    counters::Count,
    refusal::unavailable,
    session::{Purpose, Session},
};

impl Broker for Node {
    type Session = Session;

    async fn authenticate(&self, login: Login) -> Result<Identity, LoginRefused> {
        let checked = self.parts().sessions.check_password(login).await;
        self.parts().shards.counters().add(if checked.is_ok() { Count::Logins } else { Count::LoginsRefused }, 1);
        checked
    }

    async fn open(
        &self,
        identity: &Identity,
        virtual_host: VirtualHostName,
        events: EventSender,
    ) -> Result<Session, Refusal> {
        let name = virtual_host.as_str();
        check_host(self.parts(), name).await?;
        let sessions = &self.parts().sessions;
        let open = || Session::open(sessions.clone(), identity, virtual_host.clone(), events, Purpose::Connection);
        Box::pin(sessions.within_limits(&identity.user, name, open)).await
    }
}

/// Checks that sessions can be opened on a virtual host now.
pub(crate) async fn check_host(parts: &Parts, name: &str) -> Result<(), Refusal> {
    if parts.catalogue.read(|catalogue| catalogue.is_restoring())? {
        return Err(unavailable("the cluster is being restored; try again when it is ready"));
    }
    parts.catalogue.know_users().await?;
    let is_there = || parts.catalogue.read(|catalogue| catalogue.records.virtual_hosts.contains_key(name));
    if !is_there()? {
        // It may have been added at another node just now.
        parts.catalogue.catch_up_unless_cut_off().await?;
    }
    if !is_there()? {
        return Err(Refusal::NotFound {
            kind: Kind::VirtualHost,
            name: name.to_owned(),
            virtual_host: name.to_owned(),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ferrymq_core::Session as _;
    use ferrymq_replication::task::time_of_day;
    use tokio::time::{Instant, timeout};

    use crate::{
        node::fixture::{catalogue_of, consumer_of, form_with_queue, node, session_at},
        timeouts::PATIENCE,
    };

    #[tokio::test]
    async fn a_session_at_a_node_whose_clock_is_ahead_tells_the_time_of_the_others() {
        const HOUR: u64 = 3_600_000;
        let node = node().await;
        catalogue_of(&node).await;
        form_with_queue(&node, None);
        let session = session_at(&node);
        node.peers.link_to(BTreeMap::from([(2, 1), (3, 2)]));
        let theirs = time_of_day() - 2 * HOUR;
        for other in [2, 3] {
            node.peers.clocks.learn(other, theirs);
        }
        let agreed = session.agreed_time();
        assert!(agreed.is_some_and(|time| time.abs_diff(theirs) < HOUR), "{agreed:?}, and they told {theirs}");
    }

    #[tokio::test]
    async fn the_cancels_of_many_consumers_of_an_auto_delete_queue_without_a_leader_wait_as_long_as_one() {
        let node = node().await;
        let group = catalogue_of(&node).await;
        let queue = form_with_queue(&node, None);
        {
            let mut machine = group.machine();
            let records = &mut machine.catalogue.records;
            records.virtual_hosts.get_mut("/").unwrap().queues.get_mut("q").unwrap().auto_delete = true;
        }
        let session = session_at(&node);
        let consumers = [1, 2, 3].map(|channel| consumer_of(&node, &queue, channel));
        tokio::time::pause();
        let begun = Instant::now();
        let cancels = consumers.map(|consumer| session.cancel(consumer));
        let in_turn = async {
            for cancel in cancels {
                cancel.await;
            }
        };
        assert!(timeout(PATIENCE * 2, in_turn).await.is_ok(), "each had its own time");
        assert!(begun.elapsed() >= PATIENCE, "no leader was waited for");
    }
}
