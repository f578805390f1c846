//! Storage for cold pages.

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;

/// How much of a table stays unpacked in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// The number of rows in a new page; at least one.
    pub page_rows: usize,
    /// The maximum number of open pages. Out-of-order settlements mostly fall within this many pages.
    pub open_pages: usize,
}

impl Sizes {
    /// Returns the maximum number of pages in one part of the page list: normally 1,024, and fewer if pages are small,
    /// as in tests.
    pub(crate) fn part_pages(self) -> usize {
        self.page_rows * 8
    }
}

impl Default for Sizes {
    fn default() -> Self {
        Self { page_rows: 128, open_pages: 16 }
    }
}

/// The location of a page in its store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Slot {
    /// The page's offset in bytes.
    pub offset: u64,
    /// The page's length in bytes.
    pub length: u32,
    /// The page's checksum, computed by the store.
    pub checksum: u32,
}

/// Stores pages for the lifetime of the process. A call blocks no longer than a write to the page cache or a read of a
/// few kilobytes.
pub trait PageStore: Debug + Send + Sync {
    /// Stores a page. Returns `None` if it cannot, which is not an error: the page then stays in memory.
    fn put(&self, page: &[u8]) -> Option<Slot>;

    /// Returns the page in `slot`. If the page is missing or corrupt, the store is broken from then on.
    fn get(&self, slot: Slot) -> Option<Bytes>;

    /// Frees a page that will not be read again.
    fn free(&self, slot: Slot);

    /// Whether a page was lost. If so, anything read from tables since may be wrong, and the state that they hold must
    /// be rebuilt.
    fn is_broken(&self) -> bool;

    /// Returns how much of a table stays unpacked in memory.
    fn sizes(&self) -> Sizes {
        Sizes::default()
    }
}

/// A handle to a stored page. Dropping the last clone frees the page.
#[derive(Debug, Clone)]
pub(crate) struct Stored(Arc<Held>);

#[derive(Debug)]
struct Held {
    store: Arc<dyn PageStore>,
    slot: Slot,
}

impl Stored {
    pub(crate) fn put(store: &Arc<dyn PageStore>, page: &[u8]) -> Option<Self> {
        let slot = store.put(page)?;
        Some(Self(Arc::new(Held { store: store.clone(), slot })))
    }

    pub(crate) fn get(&self) -> Option<Bytes> {
        self.0.store.get(self.0.slot)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.store.free(self.slot);
    }
}
