//! Where a queue is.

use ferrymq_catalogue::{Catalogue, QueueRecord};
use ferrymq_core::{Kind, Refusal};
use ferrymq_queue::QueueId;

/// A queue, and where it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct QueueLocation {
    pub(crate) virtual_host: String,
    pub(crate) name: String,
    pub(crate) shard: u32,
    pub(crate) id: QueueId,
}

impl QueueLocation {
    pub(crate) fn of(virtual_host: &str, name: &str, record: &QueueRecord) -> Option<Self> {
        let (virtual_host, name) = (virtual_host.to_owned(), name.to_owned());
        Some(Self { virtual_host, name, shard: record.shard, id: QueueId::new(record.id)? })
    }

    pub(crate) fn find(catalogue: &Catalogue, id: QueueId) -> Option<Self> {
        let (virtual_host, name, record) = catalogue.queue_by_id(id)?;
        Self::of(virtual_host, name, record)
    }

    pub(crate) fn not_found(&self) -> Refusal {
        Refusal::NotFound { kind: Kind::Queue, name: self.name.clone(), virtual_host: self.virtual_host.clone() }
    }
}
