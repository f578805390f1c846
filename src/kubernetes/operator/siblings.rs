//! Resources of one kind that are after the same name: the one that the brokers have it from goes first, and else the oldest.

use std::sync::Arc;

use ferrymq_admin_api::Owner;
use kube::ResourceExt;

/// The first of those that want the same, where it is another one than that of this uid; namespace and name. The brokers' owner is
/// known by its name alone: resources that are put back have new uids and new ages, and may be in another namespace.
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

/// What the resource of an owner is called, without its namespace.
pub(crate) fn resource_name(owner: &Owner) -> Option<&str> {
    owner.name.rsplit('/').next()
}
