//! Chooses the broker image when the spec names none, until somebody asks for the operator's. Pure.
//!
//! Why: `docs/decisions/0033-an-image-that-nobody-asks-for.md`.

use ferrymq_api::Cluster;

use crate::message_queue::{
    build::input,
    dereference::Observed,
    recipe::{self, Recipe},
    restart::serves_clients,
};

/// Returns the image to record. Pods use `kept`, or else a new recipe with `image`. If that comes from a spec that
/// names no image, the pods' image is recorded.
pub(super) fn to_note(
    cluster: &Cluster,
    before: Option<&Recipe>,
    kept: Option<&Recipe>,
    image: &str,
) -> Option<String> {
    if cluster.pods.image.is_some() || kept.is_some_and(|kept| kept.mark != input(cluster)) {
        return before?.unnamed_image.clone();
    }
    kept.map_or(Some(image), Recipe::image).map(str::to_owned)
}

/// Returns the image to roll back to from the current one. `is_given_up` means that nobody asks for the current one any
/// more.
pub(super) fn way_back<'a>(before: &'a Recipe, is_given_up: bool, observed: &Observed) -> Option<&'a str> {
    let served = before.served.as_ref().and_then(|served| recipe::image(&served.template));
    // `served` dates from the last reconcile that wrote. In a paused cluster, all brokers may have moved on since.
    let has_served = before.image().is_some_and(|image| is_in_use(image, observed));
    let served = served.filter(|image| !has_served || is_in_use(image, observed));
    // Once the last broker has left an image, the cluster may be at a level that the image does not support.
    let unnamed = before.unnamed_image.as_deref().filter(|image| served == Some(*image) || is_in_use(image, observed));
    unnamed.or(served.filter(|_| is_given_up))
}

/// Whether a broker serves with an image, and is not about to leave it.
fn is_in_use(image: &str, observed: &Observed) -> bool {
    observed.pods.iter().any(|(ordinal, pod)| {
        pod.metadata.deletion_timestamp.is_none()
            && pod.spec.as_ref().and_then(recipe::image_in) == Some(image)
            && serves_clients(observed, *ordinal)
    })
}
