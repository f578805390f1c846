//! Rows by key.

use std::{cell::Cell, collections::VecDeque, fmt, ops::RangeInclusive, sync::Arc};

use crate::{PageStore, Row, Sizes, list::List, page::Page};

/// The number of void rows tolerated in `last` before they are dropped.
const VOID_ROWS: usize = 16;

/// A position in a table, valid until the table changes. It may be past the last row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct At {
    /// The page index. The index after the last page refers to the rows in `last`.
    page: usize,
    row: usize,
}

impl At {
    /// The first row.
    pub const FIRST: Self = Self { page: 0, row: 0 };
}

/// Rows in the order of their keys.
pub struct Table<R> {
    /// No page is empty.
    pages: List<Page<R>>,
    /// The tail: rows that are not in a page yet. Less than two pages' worth.
    last: VecDeque<R>,
    sizes: Sizes,
    /// The number of void rows in `last`.
    voids: usize,
    /// Keys of the first rows of the pages that are open, in the order in which they were opened.
    opened: Vec<u64>,
    /// Caches the most recently read cold page.
    looked: Cell<Option<Box<Unpacked<R>>>>,
    store: Option<Arc<dyn PageStore>>,
}

/// A cold page's rows, identified by the key of the first row.
struct Unpacked<R> {
    key: u64,
    rows: VecDeque<R>,
}

impl<R> Default for Table<R> {
    fn default() -> Self {
        Self::new(None)
    }
}

impl<R> Table<R> {
    /// Creates an empty table. Its cold pages go to `store`, if given.
    #[must_use]
    pub fn new(store: Option<Arc<dyn PageStore>>) -> Self {
        let sizes = store.as_ref().map_or_else(Sizes::default, |store| store.sizes());
        let (pages, last, opened) = (List::new(), VecDeque::new(), Vec::new());
        Self { pages, last, sizes, voids: 0, opened, looked: Cell::default(), store }
    }

    /// See [`PageStore::is_broken`].
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.is_broken())
    }

    /// Returns the number of unpacked pages in memory: the open ones, plus the cached cold one.
    #[must_use]
    pub fn unpacked_pages(&self) -> usize {
        let looked = self.looked.take();
        let pages = self.opened.len() + usize::from(looked.is_some());
        self.looked.set(looked);
        pages
    }

    /// Returns an empty table that uses the same store.
    #[must_use]
    pub fn emptied(&self) -> Self {
        Self::new(self.store.clone())
    }
}

impl<R: Row> Table<R> {
    /// Whether there is no row.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pages.is_empty() && self.last.is_empty()
    }

    /// Returns the number of rows, including void rows that are not dropped yet.
    #[must_use]
    pub fn len(&self) -> usize {
        self.pages.iter().map(Page::len).sum::<usize>() + self.last.len()
    }

    /// Returns the position of the first row for which `before` is false. It must be true for a prefix of the table and
    /// false for the rest.
    pub fn find(&self, before: impl Fn(&R) -> bool) -> At {
        let behind = self.pages.partition_point(|page| before(&page.first));
        let in_last = |row| At { page: self.pages.len(), row };
        if behind == self.pages.len() && self.last.front().is_some_and(&before) {
            return in_last(self.last.partition_point(before));
        }
        let Some(page) = behind.checked_sub(1) else { return At::FIRST };
        let row = self.rows(page, |rows| (rows.partition_point(before), rows.len()));
        if row.0 < row.1 { At { page, row: row.0 } } else { At { page: page + 1, row: 0 } }
    }

    /// Returns the position of the row with `key`, or where it would be inserted.
    #[must_use]
    pub fn find_key(&self, key: u64) -> At {
        self.find(|row| row.key() < key)
    }

    /// Returns the row with `key` and its position. Reads at most one page, even if the key falls between two.
    #[must_use]
    pub fn with_key(&self, key: u64) -> Option<(At, R)> {
        let page = if self.last.front().is_some_and(|row| row.key() <= key) {
            self.pages.len()
        } else {
            self.pages.partition_point(|page| page.first.key() <= key).checked_sub(1)?
        };
        self.rows(page, |rows| {
            let row = rows.binary_search_by_key(&key, R::key).ok()?;
            Some((At { page, row }, rows.get(row)?.clone()))
        })
    }

    /// Calls `look` on the row at `at`. Returns `None` past the last row.
    pub fn look<T>(&self, at: At, look: impl FnOnce(&R) -> T) -> Option<T> {
        self.rows(at.page, |rows| rows.get(at.row).map(look))
    }

    /// Returns the first row, unless it is in a cold page.
    #[must_use]
    pub fn first_at_hand(&self) -> Option<&R> {
        self.pages.front().map_or(Some(&self.last), Page::open_rows)?.front()
    }

    /// Returns a copy of the row at `at`.
    #[must_use]
    pub fn get(&self, at: At) -> Option<R> {
        self.look(at, R::clone)
    }

    /// Iterates over the rows, starting at `at`.
    #[must_use]
    pub fn iter_from(&self, at: At) -> Iter<'_, R> {
        Iter { table: self, at, page: self.pages.get(at.page), unpacked: None }
    }

    /// All rows.
    #[must_use]
    pub fn iter(&self) -> Iter<'_, R> {
        self.iter_from(At::FIRST)
    }

    /// Returns the last row for which `is` is true.
    pub fn last_that(&self, is: impl Fn(&R) -> bool) -> Option<R> {
        let of = |rows: &VecDeque<R>| rows.iter().rev().find(|row| is(row)).cloned();
        of(&self.last).or_else(|| (0..self.pages.len()).rev().find_map(|page| self.rows(page, of)))
    }

    /// Returns the last row for modification, or `None` if no row follows the pages. Its key must not change.
    pub fn last_mut(&mut self) -> Option<&mut R> {
        self.last.back_mut()
    }

    /// Appends a row. Its key must be greater than all others.
    pub fn push(&mut self, row: R) {
        self.last.push_back(row);
        if self.last.len() < self.sizes.page_rows * 2 {
            return;
        }
        self.leave_out_voids();
        if self.last.len() < self.sizes.page_rows * 2 {
            return;
        }
        let behind = self.last.split_off(self.sizes.page_rows);
        let rows = std::mem::replace(&mut self.last, behind);
        if let Some(mut page) = Page::new(rows) {
            page.pack(self.store.as_ref());
            self.pages.insert(self.pages.len(), page, self.sizes.part_pages());
        }
    }

    /// Inserts a row in key order. Returns the replaced row, if one had the same key.
    pub fn insert(&mut self, row: R) -> Option<R> {
        let key = row.key();
        let at = self.find_key(key);
        match self.look(at, Row::key) {
            Some(found) if found == key => return self.update(at, |old| std::mem::replace(old, row)),
            Some(_) => {}
            None => {
                self.push(row);
                return None;
            }
        }
        // An open page keeps its first row's key even after that row is removed, so no other page may get that key.
        let in_page = at.row > 0 || self.pages.get(at.page).is_some_and(|page| page.first.key() <= key);
        match at.page.checked_sub(1) {
            _ if in_page => self.insert_in(at.page, at.row, row),
            // Append to the previous page.
            Some(page) => self.insert_in(page, usize::MAX, row),
            None if self.pages.is_empty() => self.last.push_front(row),
            None => self.insert_first(row),
        }
        self.settle();
        None
    }

    /// Moves the tail rows into a page if there are more than `most`, because only pages are ever packed.
    pub fn page_last(&mut self, most: usize) {
        if self.last.len() <= most {
            return;
        }
        let rows = std::mem::take(&mut self.last);
        self.voids = 0;
        let pages = self.pages.len();
        if self.pages.back().is_some_and(|page| page.len() + rows.len() <= self.sizes.page_rows) {
            self.open(pages - 1).extend(rows);
        } else {
            self.add(pages, rows);
        }
        self.settle();
    }

    /// Applies `change` to the row at `at`. Its key must not change.
    pub fn update<T>(&mut self, at: At, change: impl FnOnce(&mut R) -> T) -> Option<T> {
        if at.page < self.pages.len() {
            let changed = self.open(at.page).get_mut(at.row).map(change);
            self.settle();
            return changed;
        }
        let row = self.last.get_mut(at.row)?;
        let before = row.is_void();
        let changed = change(row);
        if row.is_void() && !before {
            self.voids += 1;
            if self.voids > VOID_ROWS && self.voids > self.last.len() / 2 {
                self.leave_out_voids();
            }
        }
        Some(changed)
    }

    /// Removes a row.
    pub fn remove(&mut self, at: At) -> Option<R> {
        if at.page < self.pages.len() {
            let rows = self.open(at.page);
            let removed = rows.remove(at.row);
            if rows.is_empty() {
                self.remove_page(at.page);
            }
            self.settle();
            return removed;
        }
        let removed = self.last.remove(at.row)?;
        self.voids -= usize::from(removed.is_void() && self.voids > 0);
        self.shrink();
        Some(removed)
    }

    /// Removes the first row.
    pub fn pop_front(&mut self) -> Option<R> {
        self.remove(At::FIRST)
    }

    /// Removes the leading void rows.
    pub fn leave_out_front(&mut self) {
        while let Some(page) = self.pages.get_mut(0) {
            // A cold page has no void rows.
            if page.open_rows().is_none() {
                return;
            }
            let rows = page.open();
            while rows.front().is_some_and(Row::is_void) {
                rows.pop_front();
            }
            if !rows.is_empty() {
                return;
            }
            self.remove_page(0);
        }
        while self.last.front().is_some_and(Row::is_void) {
            self.last.pop_front();
            self.voids = self.voids.saturating_sub(1);
        }
        self.shrink();
    }

    /// Keeps only the rows for which `is` is true.
    pub fn retain(&mut self, is: impl FnMut(&R) -> bool) {
        self.retain_among(0..=u64::MAX, is);
    }

    /// Like `retain`, but keeps all rows outside `keys`.
    pub fn retain_among(&mut self, keys: RangeInclusive<u64>, mut is: impl FnMut(&R) -> bool) {
        let mut stays = |row: &R| !keys.contains(&row.key()) || is(row);
        let end = self.pages.partition_point(|page| page.first.key() <= *keys.end());
        let first = self.pages.partition_point(|page| page.first.key() <= *keys.start()).min(end).saturating_sub(1);
        self.looked.take();
        let mut at = first;
        for _ in first..end {
            let Some(page) = self.pages.get_mut(at) else { break };
            let key = page.first.key();
            self.opened.retain(|opened| *opened != key);
            page.open().retain(&mut stays);
            if page.pack(self.store.as_ref()) {
                at += 1;
            } else {
                self.pages.remove(at);
            }
        }
        self.last.retain(stays);
        self.voids = self.last.iter().filter(|row| row.is_void()).count();
        self.shrink();
    }

    /// Packs all pages. The tail rows stay unpacked.
    pub fn close(&mut self) {
        self.looked.take();
        self.pack_beyond(0);
    }

    /// Calls `look` on the rows of `page`, or on the tail rows if `page` is past the last page.
    fn rows<T>(&self, page: usize, look: impl FnOnce(&VecDeque<R>) -> T) -> T {
        let Some(page) = self.pages.get(page) else { return look(&self.last) };
        if let Some(rows) = page.open_rows() {
            return look(rows);
        }
        let unpacked = self.unpacked(page);
        let seen = look(&unpacked.rows);
        self.looked.set(Some(unpacked));
        seen
    }

    /// Returns a cold page unpacked. The caller should put it back into `looked`.
    fn unpacked(&self, page: &Page<R>) -> Box<Unpacked<R>> {
        let key = page.first.key();
        let looked = self.looked.take().filter(|looked| looked.key == key);
        looked.unwrap_or_else(|| Box::new(Unpacked { key, rows: page.unpacked() }))
    }

    /// Opens `page` and returns its rows. It stays open at least until the next [`Table::settle`].
    fn open(&mut self, page: usize) -> &mut VecDeque<R> {
        let Some(page) = self.pages.get_mut(page) else { return &mut self.last };
        if page.open_rows().is_none() {
            self.opened.push(page.first.key());
            self.looked.take();
        }
        page.open()
    }

    fn insert_in(&mut self, page: usize, at: usize, row: R) {
        let (is_page, page_rows) = (page < self.pages.len(), self.sizes.page_rows);
        let rows = self.open(page);
        rows.insert(at.min(rows.len()), row);
        if is_page && rows.len() >= page_rows * 2 {
            let behind = rows.split_off(page_rows);
            self.add(page + 1, behind);
        }
    }

    /// Inserts a row at the front of the first page. Otherwise rows inserted in reverse order would each get their own
    /// page.
    fn insert_first(&mut self, row: R) {
        self.open(0);
        if let Some(page) = self.pages.get_mut(0) {
            let before = std::mem::replace(&mut page.first, row.clone()).key();
            self.opened.retain(|key| *key != before);
            self.opened.push(row.key());
        }
        self.insert_in(0, 0, row);
    }

    /// Adds a page.
    fn add(&mut self, at: usize, rows: VecDeque<R>) {
        if let Some(page) = Page::new(rows) {
            self.opened.push(page.first.key());
            self.pages.insert(at, page, self.sizes.part_pages());
        }
    }

    fn remove_page(&mut self, at: usize) {
        if let Some(page) = self.pages.remove(at) {
            self.opened.retain(|key| *key != page.first.key());
        }
    }

    /// Packs pages until the number of open ones is within the limit.
    fn settle(&mut self) {
        self.pack_beyond(self.sizes.open_pages);
    }

    /// Packs pages, earliest opened first, until at most `most` are open.
    fn pack_beyond(&mut self, most: usize) {
        while self.opened.len() > most {
            let key = self.opened.remove(0);
            let at = self.pages.partition_point(|page| page.first.key() < key);
            let Some(page) = self.pages.get_mut(at).filter(|page| page.first.key() == key) else { continue };
            if !page.pack(self.store.as_ref()) {
                self.pages.remove(at);
            }
        }
    }

    fn leave_out_voids(&mut self) {
        self.last.retain(|row| !row.is_void());
        self.voids = 0;
        self.shrink();
    }

    fn shrink(&mut self) {
        if self.last.capacity() > 64 && self.last.len() < self.last.capacity() / 4 {
            self.last.shrink_to(self.last.len() * 2);
        }
    }
}

impl<R: Row> Clone for Table<R> {
    fn clone(&self) -> Self {
        let Self { pages, last, sizes, voids, opened, looked: _, store } = self;
        Self {
            pages: pages.clone(),
            last: last.clone(),
            sizes: *sizes,
            voids: *voids,
            opened: opened.clone(),
            looked: Cell::default(),
            store: store.clone(),
        }
    }
}

impl<R> fmt::Debug for Table<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (pages, last) = (self.pages.len(), self.last.len());
        f.debug_struct("Table").field("pages", &pages).field("last", &last).finish_non_exhaustive()
    }
}

/// An iterator over a table's rows, from a given position.
pub struct Iter<'a, R> {
    table: &'a Table<R>,
    at: At,
    /// The page of `at`, cached to avoid searching a long list for each row. `None` past the last page.
    page: Option<&'a Page<R>>,
    /// That page's rows, if it is cold.
    unpacked: Option<Box<Unpacked<R>>>,
}

impl<R: Row> Iterator for Iter<'_, R> {
    type Item = R;

    fn next(&mut self) -> Option<R> {
        loop {
            let page = self.page;
            let rows = match (page, page.map_or(Some(&self.table.last), Page::open_rows)) {
                (_, Some(rows)) => rows,
                (Some(page), None) => &self.unpacked.get_or_insert_with(|| self.table.unpacked(page)).rows,
                (None, None) => return None,
            };
            if let Some(row) = rows.get(self.at.row).cloned() {
                self.at.row += 1;
                return Some(row);
            }
            page?;
            self.unpacked = None;
            self.at = At { page: self.at.page + 1, row: 0 };
            self.page = self.table.pages.get(self.at.page);
        }
    }
}

impl<R> Drop for Iter<'_, R> {
    fn drop(&mut self) {
        // Cache the page: the next read is usually for the following rows.
        if let Some(unpacked) = self.unpacked.take() {
            self.table.looked.set(Some(unpacked));
        }
    }
}

#[cfg(test)]
mod tests;
