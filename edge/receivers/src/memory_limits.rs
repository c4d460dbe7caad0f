//! Load shedding: the memory limits of an edge, and what it rejects as memory use grows.
//!
//! The limits apply to the whole process. The edge gets its memory use from a function. As use
//! grows, the edge rejects more and more, in an order that protects clients with small requests
//! longest:
//!
//! ```text
//!  0                         soft - margin           soft             half way           hard
//!  ├─────────────────────────────────┼──────────────────┼──────────────────┼──────────────────┤
//!                                    │ large bodies are │ all new requests │ bodies that are  │ reserved
//!                                    │ rejected         │ are rejected     │ being read, too  │ for flushes
//! ```
//!
//! Large bodies are rejected well before small ones, since the buffers that a growing body frees
//! stay resident for some milliseconds. A flush cannot be rejected, and needs memory to be encoded
//! and stored. Groups have a limit of their own, since what is counted must not depend on what else
//! uses memory.
//!
//! Among several tenants, each is rejected once its unflushed data exceeds the memory that is left
//! below the soft limit. So the one that sends the most is rejected first.

use std::fmt;
use std::sync::Arc;

/// Size in bytes above which a request's body counts as large. Exporters stay well below it by
/// default.
pub const LARGE_BYTES: usize = 2 << 20;

/// The upper limit, in bytes, of the margin below the soft limit from which large bodies are
/// rejected. Up to this size, the margin is a quarter of the soft limit. It need not grow with the
/// machine, since the freed buffers that stay resident depend only on the size of the bodies.
const MAX_MARGIN_BYTES: usize = 128 << 20;

/// The soft and the hard limit of the process's memory, and a function that returns how much is in
/// use. Memory of queries does not count.
#[derive(Clone)]
pub struct MemoryLimits {
    pub soft_bytes: usize,
    pub hard_bytes: usize,
    pub used_bytes: Arc<dyn Fn() -> usize + Send + Sync>,
}

impl MemoryLimits {
    /// The memory in use, if it is above the soft limit.
    pub fn used_above_soft_limit(&self) -> Option<usize> {
        let used = (self.used_bytes)();
        (used > self.soft_bytes).then_some(used)
    }

    /// The memory that is left below the soft limit.
    pub fn free_bytes(&self) -> usize {
        self.soft_bytes.saturating_sub((self.used_bytes)())
    }

    /// Whether a body that holds `held` bytes may take `more`. With 0 bytes held, the body is a new
    /// one.
    pub fn allows(&self, held: usize, more: usize) -> bool {
        let margin = (self.soft_bytes / 4).min(MAX_MARGIN_BYTES);
        let limit = match held {
            _ if held.saturating_add(more) > LARGE_BYTES => self.soft_bytes - margin,
            0 => self.soft_bytes,
            _ => self.soft_bytes + (self.hard_bytes - self.soft_bytes) / 2,
        };
        (self.used_bytes)().saturating_add(more) <= limit
    }
}

/// The default has no limits.
impl Default for MemoryLimits {
    fn default() -> Self {
        MemoryLimits { soft_bytes: usize::MAX, hard_bytes: usize::MAX, used_bytes: Arc::new(|| 0) }
    }
}

impl fmt::Debug for MemoryLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLimits")
            .field("soft_bytes", &self.soft_bytes)
            .field("hard_bytes", &self.hard_bytes)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    #[test]
    fn large_bodies_stop_first_then_requests_then_bodies_that_have_begun() {
        const MIB: usize = 1 << 20;
        let used = Arc::new(AtomicUsize::new(0));
        let read = used.clone();
        let used_bytes = Arc::new(move || read.load(Relaxed));
        let memory_limits =
            MemoryLimits { soft_bytes: 192 * MIB, hard_bytes: 256 * MIB, used_bytes };
        let stopped = |mib: usize| {
            used.store(mib * MIB, Relaxed);
            [
                !memory_limits.allows(0, 4 * MIB),
                !memory_limits.allows(4 * MIB, 1),
                memory_limits.used_above_soft_limit().is_some(),
                !memory_limits.allows(0, 1),
                !memory_limits.allows(1, MIB),
            ]
        };
        assert_eq!(stopped(140), [false; 5]);
        assert_eq!(stopped(141), [true, false, false, false, false]);
        assert_eq!(stopped(144), [true, true, false, false, false]);
        assert_eq!(stopped(192), [true, true, false, true, false]);
        assert_eq!(stopped(193), [true, true, true, true, false]);
        assert_eq!(stopped(224), [true; 5]);
    }

    #[test]
    fn large_bodies_can_use_most_of_a_high_limit() {
        const MIB: usize = 1 << 20;
        let used_bytes = Arc::new(|| 7800 * MIB);
        let limits = MemoryLimits { soft_bytes: 8000 * MIB, hard_bytes: 9000 * MIB, used_bytes };
        assert!(limits.allows(0, 72 * MIB));
        assert!(!limits.allows(0, 73 * MIB));
    }
}
