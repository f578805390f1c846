//! Converts the raw spec to validated types, and checks that what the cluster needs is available.

use std::collections::BTreeMap;

use ferrymq_api::{Cluster, GROUP, InvalidResource, MessageQueue, Reason};
use kube::{ResourceExt, api::DynamicObject};

use crate::{
    message_queue::{dereference::Observed, stopping, trouble::Trouble},
    names::CLUSTER_LABEL,
    objects::{Kind, controller},
};

/// Why a resource cannot be reconciled.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    /// Its spec is invalid. Admission rejects that, so this occurs only if the admission rules were changed or omitted.
    #[error("{0}")]
    Invalid(#[from] InvalidResource),
    /// An object of a name that it needs belongs to somebody else.
    #[error("{0}")]
    NameTaken(String),
    /// An object of a name that it needs is still there, and about to go.
    #[error("{0}")]
    Going(String),
}

impl Obstacle {
    /// Returns the problem to report.
    pub(crate) fn trouble(&self) -> Trouble {
        let (reason, stalls) = match self {
            Self::Invalid(_) => (Reason::Invalid, true),
            Self::NameTaken(_) => (Reason::NameTaken, true),
            Self::Going(_) => (Reason::BeingDeleted, false),
        };
        Trouble { reason, message: self.to_string(), stalls }
    }
}

/// A resource that can be reconciled.
#[derive(Debug)]
pub(crate) struct Checked {
    /// With the brokers that [are to run](stopping::as_it_runs).
    pub(crate) cluster: Cluster,
    /// Foreign objects with names that the cluster needs. They are not written.
    pub(crate) withheld: BTreeMap<(Kind, String), Obstacle>,
}

/// Checks all prerequisites. A formed cluster is still reconciled if somebody else holds one of its names, except the
/// StatefulSet's, whose pods would be mistaken for brokers.
pub(crate) fn check(resource: &MessageQueue, observed: &Observed) -> Result<Checked, Obstacle> {
    let cluster = stopping::as_it_runs(Cluster::check(resource)?, observed);
    let formation = resource.status.as_ref().and_then(|status| status.formation.as_ref());
    let is_there = formation.is_some_and(|formation| formation.complete);
    let mut withheld = BTreeMap::new();
    for ((kind, name), object) in &observed.objects {
        match of_others(&cluster, &format!("{} {name}", kind.as_str()), object, is_there) {
            Some(obstacle) if is_there && *kind != Kind::StatefulSet => {
                withheld.insert((*kind, name.clone()), obstacle);
            }
            Some(obstacle) => return Err(obstacle),
            None => {}
        }
    }
    Ok(Checked { cluster, withheld })
}

/// Returns why an object is not the cluster's own, or `None` if it is.
fn of_others(cluster: &Cluster, title: &str, object: &DynamicObject, is_there: bool) -> Option<Obstacle> {
    let otherwise = if is_there {
        ". Keep this MessageQueue: its messages do not come along to one of another name"
    } else {
        ", or make this MessageQueue under another name"
    };
    let is_going = object.metadata.deletion_timestamp.is_some();
    Some(match controller(object) {
        Some(owner) if owner.uid == cluster.uid => return None,
        // Kubernetes removes the object shortly after `kubectl delete`, and the new resource may be applied before
        // that.
        Some(owner)
            if owner.kind == "MessageQueue"
                && owner.name == cluster.name
                && owner.api_version.split('/').next() == Some(GROUP) =>
        {
            Obstacle::Going(format!(
                "{title} is of an earlier MessageQueue of this name, which was deleted, and goes with it; waiting until it is \
                 gone"
            ))
        }
        _ if is_going => Obstacle::Going(format!("{title} is being deleted; waiting until it is gone")),
        Some(owner) => {
            let advice =
                if is_there { "have that one call it otherwise" } else { "make this MessageQueue under another name" };
            let keep = if is_there { otherwise } else { "" };
            Obstacle::NameTaken(format!(
                "{title} belongs to {} {}; {advice}. Deleting that owner can delete its volumes and all its data{keep}",
                owner.kind, owner.name
            ))
        }
        // Do not adopt it: anybody can set labels, and whoever put a Secret there knows its content.
        None if object.labels().get(CLUSTER_LABEL).is_some_and(|name| *name == cluster.name) => {
            Obstacle::NameTaken(format!(
                "{title} has the labels of this MessageQueue and no owner. Where you have put it back from a copy of this \
                 namespace, delete no Secret, as clients would get another password and authority: give the objects their \
                 owner, as docs/troubleshooting.md says for NameTaken. Else delete it"
            ))
        }
        None => Obstacle::NameTaken(format!(
            "{title} is there already and was not made for this MessageQueue; delete it{otherwise}"
        )),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fixture::resource;

    /// What is said of a Service of the name that the cluster needs.
    fn said(metadata: Value) -> Obstacle {
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata});
        let mut observed = Observed::default();
        observed.objects.insert((Kind::Service, "orders".to_owned()), serde_json::from_value(service).unwrap());
        check(&resource("{storage: {size: 1Gi}}"), &observed).unwrap_err()
    }

    #[test]
    fn a_cluster_that_is_there_goes_on_though_somebody_else_has_a_name_of_it() {
        let mut resource = resource("{storage: {size: 1Gi}}");
        let formation = json!({"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true});
        resource.status = serde_json::from_value(json!({"formation": formation})).unwrap();
        let withheld = |kind: Kind| {
            let mut observed = Observed::default();
            // Such as a Secret that was put back from a copy.
            let theirs = json!({"metadata": {"name": "orders", "uid": "s"}});
            observed.objects.insert((kind, "orders".to_owned()), serde_json::from_value(theirs).unwrap());
            check(&resource, &observed).map(|checked| checked.withheld.into_values().collect::<Vec<_>>())
        };
        for kind in [Kind::Secret, Kind::Service] {
            assert!(matches!(withheld(kind).unwrap().as_slice(), [Obstacle::NameTaken(_)]));
        }
        assert!(matches!(withheld(Kind::StatefulSet), Err(Obstacle::NameTaken(_))));
    }

    #[test]
    fn a_cluster_that_is_there_is_not_told_to_take_another_name() {
        let mut resource = resource("{storage: {size: 1Gi}}");
        let formation = json!({"clusterId": "c", "time": "2026-11-22T12:00:00Z", "complete": true});
        resource.status = serde_json::from_value(json!({"formation": formation})).unwrap();
        let owner = json!({"apiVersion": "v1", "kind": "Shop", "name": "shop", "uid": "o", "controller": true});
        for metadata in [json!({"name": "orders"}), json!({"name": "orders", "ownerReferences": [owner]})] {
            assert!(said(metadata.clone()).to_string().contains("under another name"));
            let mut observed = Observed::default();
            let theirs = serde_json::from_value(json!({"metadata": metadata})).unwrap();
            observed.objects.insert((Kind::StatefulSet, "orders".to_owned()), theirs);
            let why = check(&resource, &observed).unwrap_err().to_string();
            assert!(!why.contains("under another name"), "{why}");
        }
    }

    #[test]
    fn nobody_is_told_to_delete_the_owner_of_what_has_the_name() {
        let owner = json!({"apiVersion": "v1", "kind": "Shop", "name": "shop", "uid": "o", "controller": true});
        let why = said(json!({"name": "orders", "ownerReferences": [owner]})).to_string();
        assert!(why.contains("Shop shop; make this MessageQueue under another name"), "{why}");
        assert!(why.contains("can delete its volumes"), "{why}");
    }

    #[test]
    fn what_may_have_been_put_back_is_not_taken_and_nobody_is_told_just_to_delete_it() {
        let labelled = |cluster: &str| said(json!({"name": "orders", "labels": {CLUSTER_LABEL: cluster}}));
        assert!(matches!(labelled("orders"), Obstacle::NameTaken(why) if why.contains("delete no Secret")));
        assert!(matches!(labelled("others"), Obstacle::NameTaken(why) if why.contains("was not made for")));
    }

    #[test]
    fn what_an_earlier_cluster_of_the_name_left_is_waited_for_and_what_is_of_others_is_not() {
        let owned = |kind: &str, name: &str| {
            let owner = json!({"apiVersion": "ferrymq.io/v1alpha1", "kind": kind, "name": name, "uid": "before",
                "controller": true});
            json!({"name": "orders", "uid": "s", "ownerReferences": [owner]})
        };
        assert!(matches!(said(owned("MessageQueue", "orders")), Obstacle::Going(why) if why.contains("earlier")));
        assert!(matches!(said(owned("MessageQueue", "others")), Obstacle::NameTaken(_)));
        let mut going = owned("Shop", "orders");
        assert!(matches!(said(going.clone()), Obstacle::NameTaken(why) if why.contains("belongs to Shop orders")));
        going["deletionTimestamp"] = json!("2026-11-22T12:00:00Z");
        assert!(matches!(said(going), Obstacle::Going(_)));
    }
}
