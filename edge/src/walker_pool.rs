//! A pool of walkers, which decode and count requests. It grows to the number of requests that are decoded at once.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tributary_spanmetrics::{Config, GroupTable, Walker};

pub(crate) struct WalkerPool {
    config: Arc<Config>,
    groups: Arc<GroupTable>,
    seed: u64,
    /// A stack: the walker that was used last is taken first, since its memory is in the CPU's cache.
    idle: Mutex<Vec<Walker>>,
}

impl WalkerPool {
    pub(crate) fn new(config: Arc<Config>, groups: Arc<GroupTable>, seed: u64) -> Self {
        WalkerPool { config, groups, seed, idle: Mutex::new(Vec::new()) }
    }

    pub(crate) fn take(&self) -> PooledWalker<'_> {
        let idle = self.lock().pop();
        let walker = idle
            .unwrap_or_else(|| Walker::new(self.config.clone(), self.groups.clone(), self.seed));
        PooledWalker { pool: self, walker: Some(walker) }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Walker>> {
        // A panic cannot leave the list half changed.
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A walker for one request. It returns to the pool when dropped.
pub(crate) struct PooledWalker<'a> {
    pool: &'a WalkerPool,
    walker: Option<Walker>,
}

impl Deref for PooledWalker<'_> {
    type Target = Walker;

    fn deref(&self) -> &Walker {
        self.walker.as_ref().expect("the walker is only taken out on drop")
    }
}

impl DerefMut for PooledWalker<'_> {
    fn deref_mut(&mut self) -> &mut Walker {
        self.walker.as_mut().expect("the walker is only taken out on drop")
    }
}

impl Drop for PooledWalker<'_> {
    fn drop(&mut self) {
        // A walker that panicked may be in an invalid state.
        if !std::thread::panicking()
            && let Some(walker) = self.walker.take()
        {
            self.pool.lock().push(walker);
        }
    }
}
