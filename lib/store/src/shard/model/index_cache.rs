//! A shard's cache of index rows and definitions.
//!
//! Every selector searches the index of every shard, and most searches are the same as a moment
//! ago. New and late data leave all entries valid: a definition follows from its id, and an
//! index part does not change.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use tributary_model::Tenant;

use crate::family::dictionary::{Definition, SeriesRef};
use crate::family::index::PartKey;
use crate::index::Directory;
use crate::metrics::StoreMetrics;

/// The memory of an entry besides its encoded content: its slot in the cache, and the structures
/// into which it is decoded.
const ENTRY_BYTES: usize = 384;
/// A decoded directory takes up to this many times the size of its row.
const DIRECTORY_FACTOR: usize = 4;

pub(crate) struct IndexCache {
    entries: Mutex<Cache<CacheKey, Entry, EntryBytes>>,
    metrics: Arc<StoreMetrics>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CacheKey {
    /// A merged part takes the key of its last input. It differs from that one only if it has more
    /// series.
    IndexRow { part: PartKey, series_refs: u32, number: u32 },
    /// `last_expiry` is that of the catalogue, so that a removed definition is not found.
    Definition { tenant: Tenant, series_ref: SeriesRef, last_expiry: u64 },
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) content: Content,
    /// The size of the row's value.
    pub(crate) bytes: usize,
}

#[derive(Clone)]
pub(crate) enum Content {
    Directory(Arc<Directory>),
    /// Any other row of an index part.
    Row(Bytes),
    Definition(Definition),
}

#[derive(Clone)]
struct EntryBytes;

impl IndexCache {
    pub(crate) fn new(capacity_bytes: usize, metrics: Arc<StoreMetrics>) -> Self {
        let entries = Mutex::new(Cache::with_weighter(capacity_bytes as u64, EntryBytes));
        IndexCache { entries, metrics }
    }

    pub(crate) fn get(&self, keys: &[CacheKey]) -> Vec<Option<Entry>> {
        let entries = self.entries.lock();
        keys.iter().map(|key| entries.get(key).cloned()).collect()
    }

    pub(crate) fn insert(&self, key: CacheKey, entry: Entry) {
        let mut entries = self.entries.lock();
        let before = entries.weight();
        entries.insert(key, entry);
        self.metrics.index_cache_bytes.add(entries.weight());
        self.metrics.index_cache_bytes.sub(before);
    }
}

impl Drop for IndexCache {
    fn drop(&mut self) {
        self.metrics.index_cache_bytes.sub(self.entries.get_mut().weight());
    }
}

impl CacheKey {
    /// The key of its row in the database.
    pub(crate) fn row(&self) -> Vec<u8> {
        match self {
            CacheKey::IndexRow { part, number, .. } => part.row(*number),
            CacheKey::Definition { tenant, series_ref, .. } => series_ref.key(tenant),
        }
    }
}

impl Weighter<CacheKey, Entry> for EntryBytes {
    fn weight(&self, _: &CacheKey, Entry { content, bytes }: &Entry) -> u64 {
        let factor = if matches!(content, Content::Directory(_)) { DIRECTORY_FACTOR } else { 1 };
        (ENTRY_BYTES + factor * bytes) as u64
    }
}
