//! A pool of walkers, which decode and count requests. It grows to the number of requests that are
//! decoded at once.

use std::sync::Arc;

use parking_lot::Mutex;
use tributary_otlp::{Config, GroupTable, Walker};

pub(crate) struct WalkerPool {
    pub(crate) config: Arc<Config>,
    groups: Arc<GroupTable>,
    seed: u64,
    /// A stack: the walker that was used last is taken first, since its memory is in the CPU's
    /// cache.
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
        let walked = walk(&mut walker);
        self.idle.lock().push(walker);
        walked
    }
}
