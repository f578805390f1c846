//! The connection limits of users and virtual hosts, and the channel limits of users.
//!
//! Each node counts its own clients, and asks the other nodes only if a limit exists. A new connection is counted
//! before the others are asked, so two nodes never both grant the last slot. Channels open without a round trip: the
//! counts of the other nodes are refreshed in the background. A node that does not answer counts as empty, so that its
//! clients can fail over.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use ferrymq_core::Refusal;
use futures::future::join_all;
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

use super::Sessions;
use crate::{
    link::{Account, Call, Reply, Usage, decode, encode},
    refusal::unavailable,
    timeouts::ATTEMPT,
};

/// How long a node may take to report its counts.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// How often the channels at other nodes are counted, for connected users that have a limit.
const REFRESH_EVERY: Duration = Duration::from_millis(500);

/// The counts of this node's clients.
#[derive(Default)]
pub(crate) struct Limits {
    /// Only accounts that have a connection here.
    accounts: Mutex<BTreeMap<Account, Counts>>,
    /// Held while a limited connection is admitted. The connections of a burst would otherwise count and refuse each other.
    admitting: tokio::sync::Mutex<()>,
    admitted: Notify,
}

#[derive(Default)]
struct Counts {
    here: Usage,
    channels_elsewhere: u32,
}

impl Limits {
    /// Returns what these accounts use at this node.
    pub(crate) fn usage(&self, of: &[Account]) -> Vec<Usage> {
        let accounts = self.accounts();
        of.iter().map(|account| accounts.get(account).map(|counts| counts.here).unwrap_or_default()).collect()
    }

    fn accounts(&self) -> MutexGuard<'_, BTreeMap<Account, Counts>> {
        self.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts a connection and its channels until it is dropped.
pub(crate) struct Counted {
    node: Arc<Sessions>,
    user: Account,
    host: Account,
    /// Changed only while the accounts are locked.
    channels: AtomicU32,
}

impl Counted {
    pub(crate) fn new(node: &Arc<Sessions>, user: &str, host: &str) -> Self {
        let (user, host) = (Account::User(user.to_owned()), Account::VirtualHost(host.to_owned()));
        for account in [&user, &host] {
            node.limits.accounts().entry(account.clone()).or_default().here.connections += 1;
        }
        Self { node: node.clone(), user, host, channels: AtomicU32::new(0) }
    }

    pub(crate) fn open_channel(&self) -> Result<(), Refusal> {
        let user = self.user.name();
        let most = self.node.catalogue.read(|catalogue| catalogue.user_limits(user).max_channels)?;
        let mut accounts = self.node.limits.accounts();
        let Some(counts) = accounts.get_mut(&self.user) else { return Ok(()) };
        if let Some(most) = most.filter(|most| counts.here.channels.saturating_add(counts.channels_elsewhere) >= *most)
        {
            let reason = format!(
                "number of channels opened for user '{user}' has reached the maximum allowed user limit of ({most})"
            );
            return Err(Refusal::Forbidden { reason });
        }
        counts.here.channels += 1;
        self.channels.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn close_channel(&self) {
        if let Some(counts) = self.node.limits.accounts().get_mut(&self.user)
            && self.channels.load(Ordering::Relaxed) > 0
        {
            counts.here.channels -= 1;
            self.channels.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut accounts = self.node.limits.accounts();
        for (account, channels) in [(&self.user, *self.channels.get_mut()), (&self.host, 0)] {
            let Some(Counts { here, .. }) = accounts.get_mut(account) else { continue };
            here.channels -= channels;
            here.connections -= 1;
            if here.connections == 0 {
                accounts.remove(account);
            }
        }
    }
}

impl Sessions {
    /// Opens a session, which holds a [`Counted`], and drops it again if it exceeds a connection limit.
    pub(crate) async fn within_limits<S>(
        &self,
        user: &str,
        host: &str,
        open: impl FnOnce() -> Result<S, Refusal>,
    ) -> Result<S, Refusal> {
        let (of_host, of_user, channels) = self.catalogue.read(|catalogue| {
            let limits = catalogue.user_limits(user);
            (catalogue.host_settings(host).max_connections, limits.max_connections, limits.max_channels)
        })?;
        if of_host.or(of_user).or(channels).is_none() {
            return open();
        }
        let busy = |_| unavailable("too many connections wait to be counted; try again");
        let _turn = timeout(ATTEMPT, self.limits.admitting.lock()).await.map_err(busy)?;
        let session = open()?;
        let accounts = [Account::VirtualHost(host.to_owned()), Account::User(user.to_owned())];
        let totals = self.count_everywhere(&accounts).await;
        for ((account, total), most) in accounts.iter().zip(totals).zip([of_host, of_user]) {
            let Some(most) = most.filter(|most| total > *most) else { continue };
            let reason = match account {
                Account::VirtualHost(_) => {
                    format!("access to vhost '{host}' refused for user '{user}': connection limit ({most}) is reached")
                }
                Account::User(_) => {
                    format!("connection refused for user '{user}': user connection limit ({most}) is reached")
                }
            };
            return Err(Refusal::Forbidden { reason });
        }
        self.limits.admitted.notify_one();
        Ok(session)
    }

    /// Returns the connections of these accounts at all nodes, and notes their channels at the others.
    async fn count_everywhere(&self, accounts: &[Account]) -> Vec<u32> {
        let call = encode(&Call::Usage { accounts: accounts.to_vec() });
        let peers: BTreeMap<_, _> = self.peers.links.peers().into_iter().collect();
        // These calls must not queue behind messages, or a busy node would count as empty.
        let calls: Vec<_> = peers.values().map(|peer| peer.call_urgently(call.clone(), ANSWERS_WITHIN)).collect();
        let mut elsewhere = vec![Usage::default(); accounts.len()];
        for answer in join_all(calls).await.into_iter().flatten() {
            let Ok(Reply::Usage(theirs)) = decode(&answer) else { continue };
            for (sum, usage) in elsewhere.iter_mut().zip(theirs) {
                sum.connections = sum.connections.saturating_add(usage.connections);
                sum.channels = sum.channels.saturating_add(usage.channels);
            }
        }
        let mut known = self.limits.accounts();
        let totals = accounts.iter().zip(elsewhere).map(|(account, elsewhere)| {
            let Some(counts) = known.get_mut(account) else { return elsewhere.connections };
            counts.channels_elsewhere = elsewhere.channels;
            counts.here.connections.saturating_add(elsewhere.connections)
        });
        totals.collect()
    }

    /// Refreshes the channel counts until the node stops. It sleeps while no connected user has a channel limit.
    pub(crate) async fn keep_counting_channels(self: Arc<Self>, mut users: watch::Receiver<u64>) {
        while !self.local.is_stopping() {
            let mut accounts: Vec<Account> = self.limits.accounts().keys().cloned().collect();
            let limited = self.catalogue.read(|catalogue| {
                accounts.retain(
                    |it| matches!(it, Account::User(name) if catalogue.user_limits(name).max_channels.is_some()),
                );
                accounts
            });
            let limited = limited.unwrap_or_default();
            if limited.is_empty() {
                tokio::select! {
                    biased;
                    changed = users.changed() => if changed.is_err() { return },
                    () = self.limits.admitted.notified() => {}
                }
            } else {
                self.count_everywhere(&limited).await;
                sleep(REFRESH_EVERY).await;
            }
        }
    }
}
