//! Limits how many shards a core copies at the same time, and how fast.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

/// The size of the shards that are copied at the same time. Small copies mostly wait for round
/// trips, so many run at once.
const BUDGET_MIB: u64 = 64;
/// The number of copies that run at once however large their shards are.
pub(super) const LARGE_COPIES: u64 = 4;

pub(crate) struct CopyLimits {
    /// A permit for each MiB of the budget.
    running: Semaphore,
    bytes_per_second: u64,
    /// When the files that were requested so far have had their time.
    free_at: Mutex<Instant>,
}

impl CopyLimits {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        CopyLimits {
            running: Semaphore::new(BUDGET_MIB as usize),
            bytes_per_second,
            free_at: Mutex::new(Instant::now()),
        }
    }

    /// Waits until a shard of this size may be copied.
    pub(super) async fn admit_shard(&self, bytes: u64) -> SemaphorePermit<'_> {
        let mib = bytes.div_ceil(1 << 20).clamp(1, BUDGET_MIB / LARGE_COPIES);
        self.running.acquire_many(mib as u32).await.expect("the semaphore is never closed")
    }

    /// Waits until a file of this size may be requested.
    pub(super) async fn admit_file(&self, bytes: u64) {
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let turn = {
            let mut free_at = self.free_at.lock();
            let turn = Instant::now().max(*free_at);
            *free_at = turn + time;
            turn
        };
        sleep_until(turn).await;
    }
}
