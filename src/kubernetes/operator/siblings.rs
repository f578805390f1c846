//! Decides between resources of one kind that want the same name: the owner known to the brokers wins, or else the
//! oldest.

use std::sync::Arc;

use ferrymq_admin_api::Owner;
use kube::ResourceExt;

/// Returns the namespace and name of the winning resource, unless that is the one with `uid`. `owner` is matched by
/// name alone: restored resources have new uids and creation times, and may be in another namespace.
pub(crate) fn rival<K: ResourceExt>(
    all: &[Arc<K>],
    uid: &str,
    owner: Option<&Owner>,
    wants_the_same: impl Fn(&K) -> bool,
) -> Option<String> {
    let had_it = owner.and_then(resource_name);
    let wanting = all.iter().filter(|resource| wants_the_same(resource));
    let first = wanting.min_by_key(|resource| {
        let is_newcomer = had_it != Some(resource.name_any().as_str());
        (is_newcomer, resource.creation_timestamp().map(|time| time.0), resource.uid())
    })?;
    let is_another = first.uid().as_deref() != Some(uid);
    is_another.then(|| format!("{}/{}", first.namespace().unwrap_or_default(), first.name_any()))
}

/// Returns the name of an owner's resource, without its namespace.
pub(crate) fn resource_name(owner: &Owner) -> Option<&str> {
    owner.name.rsplit('/').next()
}
