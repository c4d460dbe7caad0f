//! The process's allocator, and the memory use that the configured memory limits are compared with.
//!
//! The allocator is mimalloc. It reuses freed memory for the next requests, where the C library's
//! allocator would return it to the kernel and cause page faults. Each thread counts its
//! allocations and adds them to the total in batches, so the total may be off by up to
//! `THREAD_BATCH_BYTES` for each thread.
//!
//! Memory in use also includes resident memory from elsewhere: RocksDB's caches and write buffers,
//! which C++ allocates, the program's code, stacks, and freed memory that was not returned to the
//! kernel yet. It changes slowly, so it is read from the kernel at intervals.
//!
//! The memory of queries is counted apart, in `queries`. `crash_note` tells the next process whose
//! work has used up the memory, or has caused a fault.

mod allocators;
mod crash_note;
mod queries;

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::{Duration, Instant};

pub use crash_note::{erase_crash_note, note_crashes};
use mimalloc::MiMalloc;
pub use queries::{
    CountedQuery, QueryBudget, QueryMemoryError, charge_query, check_query, count_read,
};
use tributary_runtime::{Metric, MetricSpec, metric_specs};

/// The allocator of the process, for `#[global_allocator]`.
pub struct CountingAllocator;

/// How long a runtime keeps an idle thread for blocking work. It uses such threads in turn, so a
/// little work would keep all of them alive, and each holds pages of the allocator until it ends.
/// The time has to exceed the 30 ms for which the journal waits between two syncs, or each sync
/// starts a thread.
pub const IDLE_THREAD_LIFETIME: Duration = Duration::from_millis(50);

/// A thread adds its count to the total when it reaches this many bytes.
const THREAD_BATCH_BYTES: i64 = 32 << 10;
/// The bytes that a thread has to free before `release_thread_pages` hands its pages back to the
/// allocator.
const RELEASE_AFTER_BYTES: i64 = 1 << 20;
/// The minimum interval at which `release_thread_pages_periodically` hands a thread's pages back to
/// the allocator. After each release, the thread has to find pages again.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);

static ALLOCATED: AtomicI64 = AtomicI64::new(0);
/// The part of `ALLOCATED` that belongs to running queries.
static ALLOCATED_BY_QUERIES: AtomicI64 = AtomicI64::new(0);

/// The bytes that a thread has allocated. Freed memory counts as negative.
struct ThreadCount {
    /// The bytes that this thread has allocated, and not yet added to the total of the process.
    pending: Cell<i64>,
    /// Whether the thread is polling a query.
    is_in_query: Cell<bool>,
    /// Bytes that were added to `ALLOCATED_BY_QUERIES`, and not yet to the query that is being
    /// polled.
    query_bytes: Cell<i64>,
    /// The bytes that this thread has freed, net of its allocations in each batch, since it last
    /// handed its pages back to the allocator.
    freed: Cell<i64>,
}

thread_local! {
    static THREAD_COUNT: ThreadCount = const {
        ThreadCount {
            pending: Cell::new(0),
            is_in_query: Cell::new(false),
            query_bytes: Cell::new(0),
            freed: Cell::new(0),
        }
    };
}

impl ThreadCount {
    fn add(&self, bytes: i64) {
        let sum = self.pending.get() + bytes;
        self.pending.set(sum);
        if sum.abs() >= THREAD_BATCH_BYTES {
            self.report();
        }
    }

    fn report(&self) {
        let bytes = self.pending.take();
        let allocated = usize::try_from(ALLOCATED.fetch_add(bytes, Relaxed) + bytes).unwrap_or(0);
        crash_note::count(bytes, allocated + OTHER_MEMORY.bytes.load(Relaxed) as usize);
        self.freed.set(self.freed.get() - bytes.min(0));
        if self.is_in_query.get() {
            ALLOCATED_BY_QUERIES.fetch_add(bytes, Relaxed);
            self.query_bytes.set(self.query_bytes.get() + bytes);
        }
    }

    fn set_in_query(&self, is_in_query: bool) {
        self.report();
        self.is_in_query.set(is_in_query);
    }
}

impl Drop for ThreadCount {
    /// Adds the thread's pending bytes to the total. Threads for blocking work end all the time, so
    /// the error would otherwise grow.
    fn drop(&mut self) {
        self.report();
        allocators::return_expired_pages();
    }
}

/// Memory in use by the process: allocated memory, and other resident memory as of the last
/// reading.
pub fn used_bytes() -> usize {
    allocated_bytes() + OTHER_MEMORY.bytes()
}

/// Memory in use by the process, without that of running queries.
pub fn used_without_queries_bytes() -> usize {
    used_bytes().saturating_sub(queries_bytes())
}

/// Memory in use by all running queries.
pub fn queries_bytes() -> usize {
    usize::try_from(ALLOCATED_BY_QUERIES.load(Relaxed)).unwrap_or(0)
}

/// Bytes that the process has allocated and not freed.
pub fn allocated_bytes() -> usize {
    usize::try_from(ALLOCATED.load(Relaxed)).unwrap_or(0)
}

/// Resident memory that this allocator did not allocate.
struct OtherMemory {
    start: OnceLock<Instant>,
    /// When the resident memory is read next, in milliseconds since `start`.
    next_reading_ms: AtomicU64,
    bytes: AtomicU64,
    /// When freed memory was last collected, in milliseconds since `start`.
    collected_ms: AtomicU64,
    /// Whether the last return of freed memory to the kernel has reduced the resident memory beyond
    /// the allocations by more than a tenth.
    has_helped: AtomicBool,
}

static OTHER_MEMORY: OtherMemory = OtherMemory {
    start: OnceLock::new(),
    next_reading_ms: AtomicU64::new(0),
    bytes: AtomicU64::new(0),
    collected_ms: AtomicU64::new(0),
    has_helped: AtomicBool::new(true),
};

static SOFT_LIMIT_BYTES: AtomicU64 = AtomicU64::new(u64::MAX);

/// Freed memory is returned to the kernel at once if the resident memory exceeds the allocated
/// memory by more than this, or by more than a quarter of the soft limit. By itself, the allocator
/// returns it only while more is being freed, which does not happen while an edge rejects all
/// requests.
const COLLECT_ABOVE_BYTES: u64 = 256 << 20;
const COLLECTION_INTERVAL_MS: u64 = 1000;
/// The interval between two attempts to return freed memory to the kernel, if the last one returned
/// little and the soft limit is far. The memory is then RocksDB's, or in use.
const LONG_COLLECTION_INTERVAL_MS: u64 = 60_000;

const READING_INTERVAL_MS: u64 = 10;
/// The interval between readings of the resident memory while it is below half of the soft limit.
const LONG_READING_INTERVAL_MS: u64 = 100;

impl OtherMemory {
    fn bytes(&self) -> usize {
        let now_ms = self.start.get_or_init(Instant::now).elapsed().as_millis() as u64;
        let due = self.next_reading_ms.load(Relaxed);
        let next = now_ms + READING_INTERVAL_MS;
        // Only one thread takes each reading.
        if now_ms >= due
            && self.next_reading_ms.compare_exchange(due, next, Relaxed, Relaxed).is_ok()
        {
            let resident = resident_bytes();
            let other = resident.saturating_sub(allocated_bytes() as u64);
            self.bytes.store(other, Relaxed);
            let soft_limit = SOFT_LIMIT_BYTES.load(Relaxed);
            if resident < soft_limit / 2 {
                self.next_reading_ms.store(now_ms + LONG_READING_INTERVAL_MS, Relaxed);
            }
            let is_urgent = resident > soft_limit / 8 * 7 || self.has_helped.load(Relaxed);
            let interval =
                if is_urgent { COLLECTION_INTERVAL_MS } else { LONG_COLLECTION_INTERVAL_MS };
            if other > COLLECT_ABOVE_BYTES.min(soft_limit / 4)
                && now_ms >= self.collected_ms.load(Relaxed) + interval
            {
                self.collected_ms.store(now_ms, Relaxed);
                allocators::return_freed_memory();
                let left = resident_bytes().saturating_sub(allocated_bytes() as u64);
                self.has_helped.store(left < other / 10 * 9, Relaxed);
            }
        }
        self.bytes.load(Relaxed) as usize
    }
}

/// The resident memory of the process, or zero if the system does not report it. Only allocated
/// memory then counts against the limits.
fn resident_bytes() -> u64 {
    tributary_platform::resident_bytes().unwrap_or(0)
}

/// Configures the allocators for a process that rejects requests above this limit, so that they
/// return freed memory to the kernel early enough.
pub fn tune_for_limit(soft_limit_bytes: usize) {
    SOFT_LIMIT_BYTES.store(soft_limit_bytes as u64, Relaxed);
    allocators::tune(soft_limit_bytes);
}

/// Gives up the allocator's pages of this thread, if the thread has freed much since it last
/// did. A thread calls it before it goes to sleep, since no other thread can use or return them.
pub fn release_thread_pages() {
    THREAD_COUNT.with(|count| {
        if count.freed.get() >= RELEASE_AFTER_BYTES {
            count.freed.set(0);
            allocators::release_thread_pages();
        }
    });
}

/// Gives up the allocator's pages of this thread, unless it has done so recently. The threads that
/// receive requests call it before they sleep. With [`release_thread_pages`], they would give up
/// their pages after each large request.
pub fn release_thread_pages_periodically() {
    thread_local! {
        static RELEASED: Cell<Instant> = Cell::new(Instant::now());
    }
    if RELEASED.get().elapsed() >= RELEASE_INTERVAL {
        RELEASED.set(Instant::now());
        allocators::release_thread_pages();
    }
}

metric_specs! {
    /// The figure that is compared with the soft and the hard limit, after that of queries is
    /// subtracted: allocated memory, plus other resident memory as last measured.
    Gauge "tributary_memory_used_bytes" => USED_BYTES;
    /// Memory used by running queries. The limit is `query.memory`.
    Gauge "tributary_memory_queries_bytes" => QUERIES_BYTES;
}

/// The declarations of this crate's metrics.
pub const METRICS: &[&[MetricSpec]] = &[SPECS];

pub fn metrics() -> Vec<Metric> {
    vec![
        USED_BYTES.with_value(&[], used_bytes() as f64),
        QUERIES_BYTES.with_value(&[], queries_bytes() as f64),
    ]
}

fn count(bytes: i64) {
    // A thread that is ending has no counter any more: its bytes are added to the total directly.
    let counted = THREAD_COUNT.try_with(|count| count.add(bytes));
    if counted.is_err() {
        ALLOCATED.fetch_add(bytes, Relaxed);
    }
}

#[allow(unsafe_code, reason = "GlobalAlloc is an unsafe trait")]
// SAFETY: every call is forwarded unchanged to mimalloc, and counting does not allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as i64);
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(-(layout.size() as i64));
        unsafe { MiMalloc.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count(bytes as i64 - layout.size() as i64);
        unsafe { MiMalloc.realloc(at, layout, bytes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets only one test run at a time, since the counts belong to the whole process.
    pub(crate) static ONE_TEST: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    #[test]
    fn memory_of_a_thread_that_has_ended_stays_counted() {
        let _alone = ONE_TEST.blocking_lock();
        let before = ALLOCATED.load(Relaxed);
        for _ in 0..100 {
            std::thread::spawn(|| count(THREAD_BATCH_BYTES / 2)).join().unwrap();
        }
        count(-50 * THREAD_BATCH_BYTES);
        let drift = ALLOCATED.load(Relaxed) - before;
        assert!(drift.abs() < THREAD_BATCH_BYTES, "{drift}");
    }

    /// Tests run with another allocator, so all resident memory counts as other memory.
    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux reports the resident memory")]
    fn memory_of_other_allocators_counts() {
        let _alone = ONE_TEST.blocking_lock();
        ALLOCATED.store(0, Relaxed);
        let allocation = std::hint::black_box(vec![1u8; 64 << 20]);
        let resident = resident_bytes();
        assert!(resident > 64 << 20, "{resident}");
        let other = OtherMemory {
            start: OnceLock::new(),
            next_reading_ms: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            collected_ms: AtomicU64::new(0),
            has_helped: AtomicBool::new(true),
        };
        assert!(other.bytes() > 64 << 20);
        drop(allocation);
    }
}
