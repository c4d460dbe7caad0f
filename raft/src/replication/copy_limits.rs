//! Limits how many shards a core copies at the same time, and how fast.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tributary_runtime::{Budget, NamedBudget, Permit};

/// The total size in bytes of the shards that are copied at the same time. Small copies mostly wait
/// for round trips, so many run at once.
const BUDGET_BYTES: u64 = 64 << 20;
/// The least number of bytes that a copy takes from the budget, however small its shard is.
const MIN_COPY_BYTES: u64 = 1 << 20;
/// The number of shard copies that can always run at once, however large the shards are.
pub(super) const LARGE_COPIES: u64 = 4;

pub(crate) struct CopyLimits {
    running_bytes: Budget,
    bytes_per_second: u64,
    /// The time from which the rate limit allows the next file to be requested.
    free_at: Mutex<Instant>,
}

impl CopyLimits {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        CopyLimits {
            running_bytes: Budget::new(BUDGET_BYTES as usize),
            bytes_per_second,
            free_at: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn budget(&self) -> NamedBudget {
        self.running_bytes.named("shard_copies_bytes")
    }

    /// Waits until a shard of this size may be copied.
    pub(super) async fn admit_shard(&self, bytes: u64) -> Permit {
        let bytes = bytes.clamp(MIN_COPY_BYTES, BUDGET_BYTES / LARGE_COPIES);
        self.running_bytes.acquire(bytes as usize).await
    }

    /// Waits until the rate limit for shard copies allows a file of this size to be requested.
    pub(super) async fn admit_file(&self, bytes: u64) {
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let start_at = {
            let mut free_at = self.free_at.lock();
            let start_at = Instant::now().max(*free_at);
            *free_at = start_at + time;
            start_at
        };
        sleep_until(start_at).await;
    }
}
