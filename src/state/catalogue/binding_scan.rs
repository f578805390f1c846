//! Lists bindings of all kinds in one order and in batches, so that no reader holds the catalogue for long.

use std::collections::BTreeSet;

use ferrymq_core::Headers;
use ferrymq_queue::QueueId;

use crate::{BindingRecord, Catalogue, Destination, ExtendedBinding};

/// Selects bindings of one virtual host.
#[derive(Clone, Copy)]
pub struct BindingScan<'a> {
    /// The virtual host.
    pub host: &'a str,
    /// Only those from this exchange.
    pub source: Option<&'a str>,
    /// Only those that lead here.
    pub destination: Option<&'a Destination>,
    /// Includes each queue's implicit binding to the default exchange.
    pub implicit: bool,
}

impl BindingScan<'_> {
    /// Returns the next bindings behind `after`, at most `most`.
    pub fn batch(self, catalogue: &Catalogue, after: Option<&ExtendedBinding>, most: usize) -> Vec<ExtendedBinding> {
        let (None, Some(destination)) = (self.source, self.destination) else {
            return self.adjacent(catalogue, after, most);
        };
        // The source of `after` may have no further binding, so one more is taken.
        let is_ahead = |source: &&str| after.is_none_or(|after| *source >= after.source.as_str());
        let mut sources = BTreeSet::from([""]);
        sources
            .extend(catalogue.sources_of(self.host, destination).map(String::as_str).filter(is_ahead).take(most + 1));
        if let Destination::Queue(name) = destination
            && let Some(id) = catalogue.queue(self.host, name).and_then(|queue| QueueId::new(queue.id))
        {
            sources.extend(catalogue.exchanges_of(id).filter(is_ahead).take(most + 1));
        }
        let from = |source| BindingScan { source: Some(source), ..self }.adjacent(catalogue, after, most);
        sources.into_iter().flat_map(from).take(most).collect()
    }

    /// As `batch`, for a selection that is one range of the order.
    fn adjacent(self, catalogue: &Catalogue, after: Option<&ExtendedBinding>, most: usize) -> Vec<ExtendedBinding> {
        let Some(content) = catalogue.records.virtual_hosts.get(self.host) else { return Vec::new() };
        let mut first = of_queue(self.source.unwrap_or_default(), "", "");
        if let Some(destination) = self.destination {
            first.destination = destination.clone();
        }
        let start = after.map_or(&first, |after| after.max(&first));
        let (exchange, queue, key) = match &start.destination {
            Destination::Queue(queue) => (start.source.clone(), queue.clone(), start.key.clone()),
            // A source's queues come before its exchanges, so plain bindings continue at the next source.
            Destination::Exchange(_) => (format!("{}\0", start.source), String::new(), String::new()),
        };
        let is_selected = |it: &ExtendedBinding| {
            self.source.is_none_or(|source| source == it.source)
                && self.destination.is_none_or(|to| *to == it.destination)
        };
        let mut found = Vec::new();
        let mut add = |sorted: &mut dyn Iterator<Item = ExtendedBinding>| {
            found.extend(sorted.skip_while(|it| Some(it) <= after).take_while(is_selected).take(most));
        };
        if self.implicit && exchange.is_empty() {
            let queues = content.queues.range(queue.clone()..).filter(|(name, it)| !catalogue.is_hidden(name, it));
            add(&mut queues.map(|(name, _)| of_queue("", name, name)));
        }
        let plain = content.bindings.range(BindingRecord { exchange, queue, key }..);
        add(&mut plain.map(|it| of_queue(&it.exchange, &it.queue, &it.key)));
        if let Some(extended) = catalogue.extensions.bindings.get(self.host) {
            add(&mut extended.range(start..).cloned());
        }
        found.sort_unstable();
        found.truncate(most);
        found
    }
}

fn of_queue(source: &str, queue: &str, key: &str) -> ExtendedBinding {
    let destination = Destination::Queue(queue.to_owned());
    ExtendedBinding { source: source.to_owned(), destination, key: key.to_owned(), arguments: Headers::new() }
}
