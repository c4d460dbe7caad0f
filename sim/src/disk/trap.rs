//! Stops a node at a chosen step of its disk.
//!
//! The moments between a write and its sync are few milliseconds in many seconds: a crash at a
//! random time hardly meets them, one at a random step does. Steps may be counted in one folder
//! alone, so that what is written there rarely is met too. The chosen step never returns, and the
//! task that set the trap is notified and crashes the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Clone, Default)]
pub(crate) struct Trap {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    /// The number of steps until the trap springs, or zero if it is not set.
    steps_left: AtomicU64,
    /// Only steps on paths that start like this count.
    under: Mutex<&'static str>,
    sprung: AtomicBool,
    told: Notify,
}

impl Trap {
    /// Sets the trap, and waits until the node is stopped at the `steps`-th step under a path,
    /// counted from one.
    pub(crate) async fn set(&self, steps: u64, under: &'static str) {
        *self.inner.under.lock() = under;
        self.inner.sprung.store(false, Ordering::Relaxed);
        self.inner.steps_left.store(steps, Ordering::Relaxed);
        // A notification of an earlier trap may still be there.
        while !self.inner.sprung.load(Ordering::Relaxed) {
            self.inner.told.notified().await;
        }
    }

    pub(crate) fn unset(&self) {
        self.inner.steps_left.store(0, Ordering::Relaxed);
    }

    pub(super) async fn step(&self, path: &str) {
        let under = *self.inner.under.lock();
        if !path.starts_with(under) {
            return;
        }
        let left = self.inner.steps_left.load(Ordering::Relaxed);
        if left > 0 {
            self.inner.steps_left.store(left - 1, Ordering::Relaxed);
            if left == 1 {
                self.inner.sprung.store(true, Ordering::Relaxed);
                self.inner.told.notify_one();
                std::future::pending::<()>().await;
            }
        }
    }
}
