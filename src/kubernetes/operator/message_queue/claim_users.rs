//! Finds other pods that use a broker's claim. Kubernetes keeps a deleted claim while any scheduled pod uses it, even a
//! completed one, and until then the broker gets no new pod. Part of the reads of a reconcile.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod},
    apimachinery::pkg::apis::meta::v1::ListMeta,
};
use kube::{Api, api::ListParams, core::Request};
use serde::Deserialize;

use crate::{
    context::Context,
    error::chain,
    message_queue::{scale::is_emptied, trouble::shortened},
    names,
};

/// Pods that are read at a time.
const PAGE: u32 = 100;

/// Pages that are read at most.
const MOST_PAGES: usize = 50;

/// Another user of a claim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClaimUser {
    /// The pod of this name.
    Pod(String),
    /// Listing the pods failed with this error.
    Unread(String),
}

/// A page of pods with only the fields needed here. A fully parsed pod takes many times the memory of its text, and
/// these can be anybody's pods.
#[derive(Deserialize)]
struct Page {
    metadata: ListMeta,
    items: Option<Vec<Listed>>,
}

#[derive(Deserialize)]
struct Listed {
    metadata: Named,
    spec: Option<Spec>,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    node_name: Option<String>,
    volumes: Option<Vec<Volume>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Volume {
    persistent_volume_claim: Option<PersistentVolumeClaimVolumeSource>,
}

/// Returns the other users of claims, by ordinal. No selector finds such pods, so this lists the whole namespace, but
/// only while a broker runs on a claim that is deleted or about to be.
pub(super) async fn read(
    context: &Context,
    namespace: &str,
    cluster: &str,
    pods: &BTreeMap<u32, Pod>,
    claims: &BTreeMap<u32, PersistentVolumeClaim>,
) -> BTreeMap<u32, ClaimUser> {
    let goes = |claim: &PersistentVolumeClaim| claim.metadata.deletion_timestamp.is_some() || is_emptied(claim);
    let asked: Vec<u32> = pods
        .iter()
        .filter(|(ordinal, pod)| pod.metadata.deletion_timestamp.is_none() && claims.get(ordinal).is_some_and(goes))
        .map(|(ordinal, _)| *ordinal)
        .collect();
    let mut users = BTreeMap::new();
    if asked.is_empty() {
        return users;
    }
    let mut parameters = ListParams::default().limit(PAGE);
    for _ in 0..MOST_PAGES {
        let page = match list(context, namespace, &parameters).await {
            Ok(page) => page,
            // This blocks only actions that stop a broker, not the rest of the reconcile.
            Err(error) => {
                let unread = ClaimUser::Unread(shortened(&chain(&error)));
                return asked.iter().map(|ordinal| (*ordinal, unread.clone())).collect();
            }
        };
        for &ordinal in &asked {
            let (own, claim) = (names::pod(cluster, ordinal), names::claim(cluster, ordinal));
            let user = page.items.iter().flatten().find(|pod| keeps(pod, &claim) && pod.metadata.name != own);
            users.extend(user.map(|pod| (ordinal, ClaimUser::Pod(pod.metadata.name.clone()))));
        }
        parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if parameters.continue_token.is_none() || users.len() == asked.len() {
            break;
        }
    }
    users
}

async fn list(context: &Context, namespace: &str, parameters: &ListParams) -> Result<Page, kube::Error> {
    let api = Api::<Pod>::namespaced(context.client.clone(), namespace);
    let request = Request::new(api.resource_url()).list(parameters).map_err(kube::Error::BuildRequest)?;
    context.client.request::<Page>(request).await
}

/// As `podUsesPVC` in Kubernetes' `pvc_protection_controller.go`.
fn keeps(pod: &Listed, claim: &str) -> bool {
    let placed = pod.spec.iter().filter(|spec| spec.node_name.is_some());
    let mut volumes = placed.flat_map(|spec| spec.volumes.iter().flatten());
    volumes.any(|volume| volume.persistent_volume_claim.as_ref().is_some_and(|it| it.claim_name == claim))
}
