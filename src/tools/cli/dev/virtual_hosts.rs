//! Sends `spec.virtualHosts` to the brokers.

use std::time::Instant;

use ferrymq_admin_api::{AdminError, Client, VirtualHostSet};
use ferrymq_api::{ConditionType, Reason};

use super::{
    conditions::{self, Condition},
    data_directory::{DataDirectory, PlaceError},
    reconciler::{TRY_AGAIN, refusal},
};

/// Exists once the file has named a virtual host. Until then a restored cluster keeps the policies that it came with.
const FILE: &str = "virtual-hosts.json";

/// The virtual hosts and policies of one cluster.
#[derive(Default)]
pub(super) struct VirtualHosts {
    /// `None` if the file has never named any.
    wanted: Option<VirtualHostSet>,
    /// When `wanted` was last sent, and the result.
    attempt: Option<(Instant, Result<(), AdminError>)>,
}

impl VirtualHosts {
    /// Replaces what is wanted.
    pub(super) fn want(&mut self, place: &DataDirectory, set: &VirtualHostSet) -> Result<(), PlaceError> {
        if place.read::<bool>(FILE)?.is_none() {
            if set.hosts.is_empty() {
                return Ok(());
            }
            place.write(FILE, &true)?;
        }
        *self = Self { wanted: Some(set.clone()), attempt: None };
        Ok(())
    }

    /// Sends the set until it is accepted. Once is enough, because the brokers refuse individual changes to it.
    pub(super) async fn pass(&mut self, client: &Client) {
        let is_due = self.attempt.as_ref().is_none_or(|(at, result)| result.is_err() && at.elapsed() >= TRY_AGAIN);
        if is_due && let Some(set) = &self.wanted {
            let result = client.declare_virtual_hosts(set).await.map(drop).map_err(refusal);
            self.attempt = Some((Instant::now(), result));
        }
    }

    /// Returns whether the brokers may still lack the default queue type that the file gives a virtual host.
    pub(super) fn awaits_queue_type(&self, host: &str) -> bool {
        let mut hosts = self.wanted.iter().flat_map(|set| &set.hosts);
        !matches!(self.attempt, Some((_, Ok(()))))
            && hosts.any(|it| it.host.name == host && it.host.default_queue_type.is_some())
    }

    /// Returns `VirtualHostsInSync`, unless neither the file nor the brokers have anything of it.
    pub(super) fn condition(&self, cluster: &str) -> Option<Condition> {
        let names: Vec<_> = self.wanted.as_ref()?.hosts.iter().map(|it| it.host.name.as_str()).collect();
        let (reason, message) = match self.attempt.as_ref().map(|(_, result)| result) {
            Some(Ok(())) if names.is_empty() => return None,
            Some(Ok(())) => (Reason::Declared, format!("virtual hosts {}", names.join(", "))),
            Some(Err(refused)) => (conditions::reason(refused.reason), refused.message.clone()),
            None => (Reason::ClusterNotReady, "waits for the cluster".to_owned()),
        };
        let (resource, kind) = (format!("messagequeue/{cluster}"), ConditionType::VirtualHostsInSync);
        Some(Condition { resource, kind, holds: reason == Reason::Declared, reason, message })
    }
}
