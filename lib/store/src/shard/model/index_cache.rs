//! A shard's cache of index rows, and of listings that were made from them.
//!
//! Every selector searches the index of every shard, and most searches are the same as a moment
//! ago. New and late data leave all entries valid, since a run does not change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use tributary_model::Tenant;

use crate::index::{Directory, MemberRow, TermRow};
use crate::metrics::StoreMetrics;
use crate::shard::model::kept_listing::KeptListing;

/// The memory of an entry besides its content, such as its slot in the cache.
const ENTRY_BYTES: usize = 192;

/// The estimated memory of a decoded directory, as a multiple of the size of its row.
const DECODED_FACTOR: usize = 4;

pub(crate) struct IndexCache {
    entries: Mutex<Cache<CacheKey, Entry, EntryBytes>>,
    /// The known fields of each tenant. They are never evicted: they are small, and finding them
    /// again would read a row for each day.
    fields: Mutex<BTreeMap<Tenant, KnownFields>>,
    metrics: Arc<StoreMetrics>,
}

/// The dimensions and external labels in the index parts that a tenant had at a checkpoint.
#[derive(Clone, Default)]
pub(crate) struct KnownFields {
    pub(crate) names: BTreeSet<String>,
    pub(crate) checkpoint: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CacheKey {
    Row {
        run: u64,
        row: u32,
    },
    /// A listing, by the hash of its request.
    Listing(u64),
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) row: CachedRow,
    /// The size of the row's value.
    pub(crate) bytes: usize,
}

#[derive(Clone)]
pub(crate) enum CachedRow {
    Directory(Arc<Directory>),
    Terms(Arc<TermRow>),
    Members(Arc<MemberRow>),
    Listing(Arc<KeptListing>),
}

#[derive(Clone)]
struct EntryBytes;

impl IndexCache {
    pub(crate) fn new(capacity_bytes: usize, metrics: Arc<StoreMetrics>) -> Self {
        let entries = Mutex::new(Cache::with_weighter(capacity_bytes as u64, EntryBytes));
        IndexCache { entries, fields: Mutex::default(), metrics }
    }

    pub(crate) fn get(&self, keys: impl Iterator<Item = CacheKey>) -> Vec<Option<Entry>> {
        let entries = self.entries.lock();
        keys.map(|key| entries.get(&key).cloned()).collect()
    }

    pub(crate) fn listing(&self, hash: u64) -> Option<Arc<KeptListing>> {
        match &self.entries.lock().get(&CacheKey::Listing(hash))?.row {
            CachedRow::Listing(kept) => Some(Arc::clone(kept)),
            _ => None,
        }
    }

    pub(crate) fn keep_listing(&self, hash: u64, kept: KeptListing) {
        let bytes = kept.bytes();
        self.insert(CacheKey::Listing(hash), Entry { row: CachedRow::Listing(kept.into()), bytes });
    }

    pub(crate) fn fields(&self, tenant: &Tenant) -> KnownFields {
        self.fields.lock().get(tenant).cloned().unwrap_or_default()
    }

    pub(crate) fn keep_fields(&self, tenant: &Tenant, fields: KnownFields) {
        self.fields.lock().insert(tenant.clone(), fields);
    }

    pub(crate) fn insert(&self, key: CacheKey, entry: Entry) {
        self.change(|entries| entries.insert(key, entry));
    }

    /// Drops the rows of runs that were merged or have expired. Otherwise they would fill the
    /// cache, however little of the index is in use.
    pub(crate) fn remove_runs(&self, numbers: &BTreeSet<u64>) {
        if numbers.is_empty() {
            return;
        }
        self.change(|entries| {
            entries.retain(|key, _| match key {
                CacheKey::Row { run, .. } => !numbers.contains(run),
                CacheKey::Listing(_) => true,
            });
        });
    }

    fn change(&self, change: impl FnOnce(&mut Cache<CacheKey, Entry, EntryBytes>)) {
        let mut entries = self.entries.lock();
        let before = entries.weight();
        change(&mut entries);
        self.metrics.index_cache_bytes.add(entries.weight());
        self.metrics.index_cache_bytes.sub(before);
    }
}

impl Drop for IndexCache {
    fn drop(&mut self) {
        self.metrics.index_cache_bytes.sub(self.entries.get_mut().weight());
    }
}

impl Weighter<CacheKey, Entry> for EntryBytes {
    fn weight(&self, _: &CacheKey, Entry { row, bytes }: &Entry) -> u64 {
        let factor = match row {
            CachedRow::Directory(_) => DECODED_FACTOR,
            CachedRow::Terms(_) | CachedRow::Members(_) | CachedRow::Listing(_) => 1,
        };
        (ENTRY_BYTES + factor * bytes) as u64
    }
}
