//! Deletes objects that the cluster's spec no longer asks for: Services of listeners that are no longer exposed that
//! way, and the NetworkPolicy. Nothing else is ever deleted merely for being unwanted.

use std::collections::BTreeSet;

use ferrymq_api::MessageQueue;
use kube::{
    ResourceExt,
    api::{DeleteParams, DynamicObject, ListParams, Preconditions},
    runtime::events::EventType,
};

use crate::{
    context::Context,
    error::ReconcileError,
    message_queue::{
        dereference::{Observed, controls},
        trouble::Trouble,
    },
    names,
    objects::{Kind, Object},
};

/// An object that is not asked for any more.
#[derive(Debug, Clone)]
pub(crate) struct OrphanedObject {
    kind: Kind,
    object: DynamicObject,
}

impl OrphanedObject {
    /// Whether it is not planned either.
    pub(super) fn goes(&self, planned: &[Object]) -> bool {
        let name = self.object.name_any();
        !planned.iter().any(|planned| planned.kind == self.kind && planned.name == name)
    }

    /// Returns the object if it is of `kind` and not planned.
    pub(super) fn going(&self, kind: Kind, planned: &[Object]) -> Option<&DynamicObject> {
        (self.kind == kind && self.goes(planned)).then_some(&self.object)
    }
}

/// Lists the cluster's own objects that are not `wanted`, of the kinds that come and go with its spec.
pub(crate) async fn read(
    context: &Context,
    resource: &MessageQueue,
    wanted: &BTreeSet<(Kind, String)>,
) -> Result<Vec<OrphanedObject>, ReconcileError> {
    let (name, namespace) = (resource.name_any(), resource.namespace().unwrap_or_default());
    let selected = ListParams::default().labels(&names::selector_text(&name));
    let mut surplus = Vec::new();
    for kind in [Kind::Service, Kind::NetworkPolicy] {
        let api = kind.api(&context.client, &namespace);
        let there = api.list(&selected).await.map_err(|source| {
            let what = format!("every {} of {name}", kind.as_str());
            ReconcileError::Read { what, source }
        })?;
        // Filter by owner: anybody can set labels.
        let ours = there.items.into_iter().filter(|object| {
            controls(resource, object)
                && object.metadata.deletion_timestamp.is_none()
                && !wanted.contains(&(kind, object.name_any()))
        });
        surplus.extend(ours.map(|object| OrphanedObject { kind, object }));
    }
    Ok(surplus)
}

/// Deletes the surplus objects of `kind`, but never other objects of the same names. Returns the problem to report if
/// that is refused.
///
/// `planned` objects stay. The wanted set depends on the status, which may lag behind the plan or be lost; the Service
/// of an existing broker would then be recreated with another address.
pub(crate) async fn remove(
    kind: Kind,
    resource: &MessageQueue,
    observed: &Observed,
    planned: &[Object],
    context: &Context,
) -> Option<Trouble> {
    let namespace = resource.namespace().unwrap_or_default();
    let mut refused = None;
    for surplus in &observed.surplus {
        let Some(object) = surplus.going(kind, planned) else { continue };
        let (name, title) = (object.name_any(), format!("{} {}", kind.as_str(), object.name_any()));
        let preconditions = Preconditions { uid: object.uid(), resource_version: None };
        let parameters = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
        let removal = async {
            match kind.api(&context.client, &namespace).delete(&name, &parameters).await {
                Ok(_) => {
                    let note = format!("{title} is taken away, as the spec does not ask for it any more");
                    context.tell(resource, EventType::Normal, "ObjectRemoved", "Reconcile", note).await;
                    Ok(())
                }
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
                Err(source) => Err(ReconcileError::Write { what: format!("the deletion of {title}"), source }),
            }
        };
        let what = format!("{namespace} {title} goes");
        refused = refused.or(context.refusals.attempt(&what, removal).await.err().flatten());
    }
    refused
}
