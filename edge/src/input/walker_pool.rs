//! Object pool: the walkers, which decode and count requests. It grows to the number of requests
//! that are decoded at once, and drops the idle walkers whose caches have become useless.

use std::sync::Arc;

use parking_lot::Mutex;
use tributary_otlp::{Config, GroupTable, Walker};

pub(crate) struct WalkerPool {
    pub(crate) config: Arc<Config>,
    groups: Arc<GroupTable>,
    seed: u64,
    /// The idle walkers, as a stack. The one that was used last is taken first, since its memory is
    /// in the CPU's cache.
    idle: Mutex<Vec<Walker>>,
}

impl WalkerPool {
    pub(crate) fn new(config: Arc<Config>, groups: Arc<GroupTable>, seed: u64) -> Self {
        WalkerPool { config, groups, seed, idle: Mutex::new(Vec::new()) }
    }

    /// Lends a walker to `walk`. After a panic the walker does not return to the pool, since its
    /// state may be invalid.
    pub(crate) fn with_walker<T>(&self, walk: impl FnOnce(&mut Walker) -> T) -> T {
        let idle = self.idle.lock().pop();
        let mut walker = idle
            .unwrap_or_else(|| Walker::new(self.config.clone(), self.groups.clone(), self.seed));
        if walker.has_stale_cache() {
            self.idle.lock().retain(|other| !other.has_stale_cache());
        }
        let walked = walk(&mut walker);
        self.idle.lock().push(walker);
        walked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_walkers_of_a_burst_are_dropped_in_the_next_generation() {
        let pool = WalkerPool::new(Arc::default(), Arc::new(GroupTable::new(10)), 0);
        let idle_after_request = || {
            pool.with_walker(|_| ());
            pool.idle.lock().len()
        };
        pool.with_walker(|_| pool.with_walker(|_| ()));
        assert_eq!(idle_after_request(), 2);
        pool.groups.retire(|_| true);
        assert_eq!(idle_after_request(), 1);
    }
}
