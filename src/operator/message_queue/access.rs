//! Who may come to a listener, and how from elsewhere, while brokers have it with another port than the spec says, or without
//! its TLS. What is closed is closed at once; what is opened for TLS waits until that is spoken. Pure.

use ferrymq_api::{Cluster, ExposeType, ListenerPort};
use serde_json::Value;

use crate::plain;

/// Whether a broker that starts with this file speaks TLS at its listener of that name, where it has one.
pub(super) fn speaks_tls(file: &str, name: &str) -> Option<bool> {
    // The file may be of another version.
    let file: Value = plain::from_text(file)?;
    let listener = file.get("listeners")?.as_array()?.iter().find(|listener| listener["name"] == name)?;
    Some(!listener["tls"].is_null())
}

/// A listener that brokers still have, for those whom the spec's one of its name lets come.
pub(super) fn narrowed(cluster: &Cluster, old: &ListenerPort) -> ListenerPort {
    let new = cluster.listeners.iter().find(|new| new.name == old.name);
    new.map_or_else(|| old.clone(), |new| meanwhile(old, new, new.tls && !old.tls))
}

/// The old listener until it is the new one. It gets no new Services; and where it lacks the TLS that is asked for, no new peers.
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

/// Whether a list of who may come surely lets nobody in whom the old one does not. An empty one lets everybody in.
pub(super) fn is_within<T: PartialEq>(new: &[T], old: &[T]) -> bool {
    old.is_empty() || (!new.is_empty() && new.iter().all(|peer| old.contains(peer)))
}
