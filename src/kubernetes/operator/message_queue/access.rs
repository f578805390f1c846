//! Decides who may reach a listener, and how it is exposed, while brokers still run it on another port than the spec
//! says, without its TLS, or after it was removed from the spec. Restrictions apply at once; wider access that is meant
//! for TLS waits until the brokers use TLS. Pure.

use ferrymq_api::{Cluster, ExposeType, ListenerPort};
use kube::ResourceExt;
use serde_json::Value;

use crate::{
    message_queue::{build::exposed_services, dereference::Observed, widening},
    names::WRITTEN_ANNOTATION,
    objects::{Kind, Object},
    plain,
};

/// Whether listener `name` uses TLS in the broker configuration `file`. `None` if there is no such listener.
pub(super) fn speaks_tls(file: &str, name: &str) -> Option<bool> {
    // The file may be of another version.
    let file: Value = plain::from_text(file)?;
    let listener = file.get("listeners")?.as_array()?.iter().find(|listener| listener["name"] == name)?;
    Some(!listener["tls"].is_null())
}

/// Returns the listener that brokers still run, with the access rules of the spec's listener of the same name.
pub(super) fn narrowed(cluster: &Cluster, old: &ListenerPort) -> ListenerPort {
    let new = cluster.listeners.iter().find(|new| new.name == old.name);
    new.map_or_else(|| old.clone(), |new| meanwhile(old, new, new.tls && !old.tls))
}

/// Prevents wider access to a listener whose last state is in neither the spec nor the record. If its Services were
/// last written with other content, or are gone, none is planned: the Service for all brokers stays as it is.
pub(super) fn open_no_wider(cluster: &Cluster, listener: &mut ListenerPort, observed: &Observed) {
    let_no_more_in(listener, observed);
    let mut alone = cluster.clone();
    alone.listeners = vec![listener.clone()];
    // The other brokers' Services look like the first broker's.
    let is_as_written = exposed_services(&alone, 1).into_iter().all(|(name, service)| {
        Object::new(Kind::Service, name, &service).is_ok_and(|planned| was_written(&planned, observed))
    });
    if !is_as_written {
        listener.exposure = None;
    }
}

/// Replaces a listener's peers with those in the NetworkPolicy, if its own might admit more clients.
pub(super) fn let_no_more_in(listener: &mut ListenerPort, observed: &Observed) {
    let peers = widening::policy_of(observed).and_then(|policy| widening::peers(policy, &listener.name));
    if let Some(peers) = peers.filter(|peers| !is_within(&listener.from, peers)) {
        listener.from = peers;
    }
}

/// Whether the object exists and was last written as `planned`.
fn was_written(planned: &Object, observed: &Observed) -> bool {
    // Without the status, Services of a listener that the spec does not have are found among the surplus.
    let surplus = observed.surplus.iter().filter_map(|surplus| surplus.going(planned.kind, &[]));
    let wanted = observed.objects.get(&(planned.kind, planned.name.clone()));
    let there = wanted.into_iter().chain(surplus).find(|there| there.name_any() == planned.name);
    let mark = there.and_then(|there| there.annotations().get(WRITTEN_ANNOTATION));
    mark.is_some_and(|mark| planned.value["metadata"]["annotations"][WRITTEN_ANNOTATION] == *mark)
}

/// Returns the listener to use during the change from `old` to `new`. It gets no new Services and, if it lacks the
/// requested TLS, no new peers.
pub(super) fn meanwhile(old: &ListenerPort, new: &ListenerPort, lacks_tls: bool) -> ListenerPort {
    let mut listener = old.clone();
    if !lacks_tls || is_within(&new.from, &old.from) {
        listener.from.clone_from(&new.from);
    }
    listener.exposure = old.exposure.as_ref().zip(new.exposure.as_ref()).map(|(had, asked)| {
        let mut exposure = if !lacks_tls || asked.kind == ExposeType::ClusterIp { asked.clone() } else { had.clone() };
        exposure.port = had.port;
        exposure.each_broker = had.each_broker && asked.each_broker;
        if is_within(&asked.load_balancer_source_ranges, &had.load_balancer_source_ranges) {
            exposure.load_balancer_source_ranges.clone_from(&asked.load_balancer_source_ranges);
        }
        exposure
    });
    listener
}

/// Whether the allowlist `new` is certain to admit nobody that `old` rejects. An empty list admits everybody.
pub(super) fn is_within<T: PartialEq>(new: &[T], old: &[T]) -> bool {
    old.is_empty() || (!new.is_empty() && new.iter().all(|peer| old.contains(peer)))
}
