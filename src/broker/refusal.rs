//! Converts the catalogue's denials into the port's refusals.

use ferrymq_catalogue::{Denied, argument_name};
use ferrymq_core::Refusal;

pub(crate) fn unavailable(reason: &str) -> Refusal {
    Refusal::Unavailable { reason: reason.to_owned() }
}

pub(crate) fn refusal_of(why: Denied, host: &str) -> Refusal {
    let virtual_host = host.to_owned();
    match why {
        Denied::NotFound { kind, name } => Refusal::NotFound { kind: kind.into(), name, virtual_host },
        Denied::Inequivalent { kind, name, argument, received, current } => Refusal::Inequivalent {
            kind: kind.into(),
            name,
            virtual_host,
            argument: argument_name(&argument),
            received: format!("'{received}'"),
            current: format!("'{current}'"),
        },
        Denied::InequivalentArgument { kind, name, argument, received, current } => {
            let argument = argument_name(&argument);
            Refusal::Inequivalent { kind: kind.into(), name, virtual_host, argument, received, current }
        }
        Denied::Precondition { reason } => Refusal::Precondition { reason },
        Denied::Locked { name } => Refusal::Locked { name, virtual_host },
        Denied::InUse { kind, name } => Refusal::InUse { kind: kind.into(), name, virtual_host },
        Denied::Owned { owner } => Refusal::Forbidden { reason: format!("it belongs to topic {owner}") },
        Denied::NotAdopted { name, .. } => Refusal::Forbidden { reason: format!("'{name}' was there before") },
        Denied::Not { reason } => Refusal::Unavailable { reason },
        Denied::Overtaken => unavailable(
            "another change came first, such as a declaration, a drain, or a broker that has come or gone; try again",
        ),
        Denied::UserOfCluster { name } => {
            Refusal::Forbidden { reason: format!("user '{name}' belongs to the cluster itself, and may do everything") }
        }
        Denied::FewerPartitions { name, partitions } => Refusal::Precondition {
            reason: format!(
                "topic '{name}' in vhost '{host}' has {partitions} partitions, which cannot be fewer: the messages of those \
                 that go would be lost"
            ),
        },
    }
}
