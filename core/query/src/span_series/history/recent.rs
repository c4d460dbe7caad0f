//! A small cache whose entries expire.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Beyond this number, the expired entries are dropped, and all of them if that does not suffice.
const MAX_ENTRIES: usize = 16_384;

pub(super) struct Recent<K, V>(Mutex<BTreeMap<K, (Instant, V)>>);

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Recent(Mutex::default())
    }
}

impl<K: Ord, V: Clone> Recent<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<V> {
        let entries = self.0.lock();
        let (expiry, value) = entries.get(key)?;
        (Instant::now() < *expiry).then(|| value.clone())
    }

    pub(super) fn put(&self, key: K, value: V, lifetime: Duration) {
        let now = Instant::now();
        let mut entries = self.0.lock();
        // Large values with keys that are never used again must not wait for the limit.
        if entries.len().is_power_of_two() && !entries.contains_key(&key) {
            entries.retain(|_, (expiry, _)| now < *expiry);
        }
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(key, (now + lifetime, value));
    }
}
