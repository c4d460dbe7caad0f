//! A cache whose entries expire. When it is full, it evicts those that are used least, so the
//! one-off queries of one tenant do not displace what the rules of another need all the time.

use std::hash::Hash;
use std::time::Duration;

use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::unsync::Cache;
use tokio::time::Instant;

/// The memory of one cache, in bytes.
const CAPACITY_BYTES: u64 = 8 << 20;
/// The memory of an entry besides its texts, in bytes.
const ENTRY_BYTES: usize = 192;

pub(crate) struct Recent<K, V>(Mutex<Cache<K, Entry<V>, EntryBytes>>);

struct Entry<V> {
    value: V,
    expiry: Instant,
    bytes: usize,
}

#[derive(Clone)]
struct EntryBytes;

impl<K, V> Weighter<K, Entry<V>> for EntryBytes {
    fn weight(&self, _: &K, entry: &Entry<V>) -> u64 {
        (ENTRY_BYTES + entry.bytes) as u64
    }
}

impl<K: Eq + Hash, V> Default for Recent<K, V> {
    fn default() -> Self {
        Recent(Mutex::new(Cache::with_weighter(CAPACITY_BYTES, EntryBytes)))
    }
}

impl<K: Eq + Hash, V: Clone> Recent<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<V> {
        let entries = self.0.lock();
        let Entry { value, expiry, .. } = entries.get(key)?;
        (Instant::now() < *expiry).then(|| value.clone())
    }

    /// `bytes` is the size of the texts in the key and the value.
    pub(crate) fn put(&self, key: K, value: V, bytes: usize, lifetime: Duration) {
        self.0.lock().insert(key, Entry { value, expiry: Instant::now() + lifetime, bytes });
    }
}
