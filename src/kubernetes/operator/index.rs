//! An index of resources by the names they mention. Without it, finding the resources that share a name would take a
//! full scan for each of thousands of resources.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ferrymq_api::{Backup, MessageQueue, Topic, User};

/// A kind of resource that can be indexed by name.
pub(crate) trait Indexed {
    /// Returns the names to index this resource under, whatever they refer to.
    fn names(&self) -> BTreeSet<&str> {
        BTreeSet::new()
    }
}

impl Indexed for MessageQueue {}
impl Indexed for User {}
impl Indexed for Backup {}

impl Indexed for Topic {
    /// Its exchange, its queues, and the exchanges of its bindings.
    fn names(&self) -> BTreeSet<&str> {
        let queues = self.spec.queues.iter().map(|queue| queue.name.as_str());
        let sources = self.spec.bindings.iter().map(|binding| binding.source.as_str());
        name_of(self).into_iter().chain(queues).chain(sources).collect()
    }
}

/// Returns the name of a topic, and of its exchange, in the broker.
pub(crate) fn name_of(topic: &Topic) -> Option<&str> {
    topic.spec.name.as_deref().or(topic.metadata.name.as_deref())
}

/// Shares its resources with the store, and identifies them by pointer.
pub(crate) struct Index<K>(BTreeMap<Box<str>, Vec<Arc<K>>>);

impl<K> Default for Index<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Indexed> Index<K> {
    pub(crate) fn add(&mut self, resource: &Arc<K>) {
        for name in resource.names() {
            self.0.entry(name.into()).or_insert_with(|| Vec::with_capacity(1)).push(Arc::clone(resource));
        }
    }

    pub(crate) fn remove(&mut self, resource: &Arc<K>) {
        for name in resource.names() {
            let Some(named) = self.0.get_mut(name) else { continue };
            named.retain(|other| !Arc::ptr_eq(other, resource));
            if named.is_empty() {
                self.0.remove(name);
            }
        }
    }

    /// Returns the resources that mention any of `names`, without duplicates.
    pub(crate) fn find<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Vec<Arc<K>> {
        let mut seen = BTreeSet::new();
        let named = names.into_iter().filter_map(|name| self.0.get(name)).flatten();
        named.filter(|resource| seen.insert(Arc::as_ptr(resource))).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use kube::{ResourceExt, runtime::watcher::Event};

    use super::*;
    use crate::{
        fixture::topic_resource,
        watched::{Resources, Watched, resources},
    };

    fn watched(name: &str, fields: &str) -> Watched<Topic> {
        let mut topic = topic_resource(&format!("{{cluster: orders, {fields}}}"));
        topic.metadata.name = Some(name.to_owned());
        Watched::Readable(Arc::new(topic))
    }

    fn found(all: &Resources<Topic>, names: &[&str]) -> Vec<String> {
        let mut found: Vec<_> = all.naming(names.iter().copied(), |_| true).iter().map(|it| it.name_any()).collect();
        found.sort();
        found
    }

    #[test]
    fn a_topic_is_found_by_what_it_mentions_now() {
        let (all, mut writer, _) = resources::<Topic>();
        writer.apply_watcher_event(&Event::Apply(watched("a", "queues: [{name: paid}, {name: sent}]")));
        writer.apply_watcher_event(&Event::Apply(watched("b", "name: events, bindings: [{source: a}]")));
        assert_eq!(found(&all, &["a", "paid", "sent"]), ["a", "b"]);
        assert_eq!(found(&all, &["events"]), ["b"]);
        assert!(found(&all, &["b"]).is_empty());

        writer.apply_watcher_event(&Event::Apply(watched("a", "queues: [{name: sent}]")));
        assert!(found(&all, &["paid"]).is_empty());
        assert_eq!(found(&all, &["sent"]), ["a"]);

        // It is told of as it was last, which need not be as it is known.
        writer.apply_watcher_event(&Event::Delete(watched("a", "queues: [{name: billed}]")));
        assert_eq!(found(&all, &["a", "sent", "billed"]), ["b"]);

        let later = serde_json::json!({"metadata": {"name": "b", "namespace": "shop"}, "spec": {"cluster": 7}});
        writer.apply_watcher_event(&Event::Apply(serde_json::from_value(later).unwrap()));
        assert!(found(&all, &["a", "events"]).is_empty(), "it cannot be read any more");
    }

    #[test]
    fn a_new_list_counts_once_it_is_whole() {
        let (all, mut writer, _) = resources::<Topic>();
        writer.apply_watcher_event(&Event::Apply(watched("went", "queues: [{name: paid}]")));
        writer.apply_watcher_event(&Event::Init);
        writer.apply_watcher_event(&Event::InitApply(watched("came", "queues: [{name: paid}]")));
        assert_eq!(found(&all, &["paid"]), ["went"]);
        writer.apply_watcher_event(&Event::InitDone);
        assert_eq!(found(&all, &["paid"]), ["came"]);
    }
}
