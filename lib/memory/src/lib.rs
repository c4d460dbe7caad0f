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
//! The memory of queries is counted apart, in `queries`.

mod queries;

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::fs::File;
use std::num::NonZero;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::thread::available_parallelism;
use std::time::Instant;

use mimalloc::MiMalloc;
pub use queries::{CountedQuery, QueryBudget, QueryMemoryError, check_query, count_read};
use tributary_proto::{Metric, MetricSpec, metric_specs};

/// The allocator of the process, for `#[global_allocator]`.
pub struct CountingAllocator;

/// A thread adds its count to the total when it reaches this many bytes.
const THREAD_BATCH_BYTES: i64 = 32 << 10;

static ALLOCATED: AtomicI64 = AtomicI64::new(0);
/// The part of `ALLOCATED` that belongs to running queries.
static OF_QUERIES: AtomicI64 = AtomicI64::new(0);

/// The bytes that a thread has allocated. Freed memory counts as negative.
struct ThreadCount {
    /// Bytes that are not added to the total yet.
    pending: Cell<i64>,
    /// Whether the thread is polling a query.
    is_in_query: Cell<bool>,
    /// Bytes that were added to `OF_QUERIES`, and not yet to the query that is being polled.
    of_query: Cell<i64>,
}

thread_local! {
    static THREAD_COUNT: ThreadCount = const {
        ThreadCount { pending: Cell::new(0), is_in_query: Cell::new(false), of_query: Cell::new(0) }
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
        ALLOCATED.fetch_add(bytes, Relaxed);
        if self.is_in_query.get() {
            OF_QUERIES.fetch_add(bytes, Relaxed);
            self.of_query.set(self.of_query.get() + bytes);
        }
    }

    fn set_in_query(&self, is_in_query: bool) {
        self.report();
        self.is_in_query.set(is_in_query);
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

/// Has freed memory returned early enough for a process that rejects requests above this limit.
pub fn respect_limit(soft_bytes: usize) {
    COLLECT_ABOVE_BYTES.fetch_min(soft_bytes as u64 / 4, Relaxed);
}

/// Memory in use by all running queries.
pub fn queries_bytes() -> usize {
    usize::try_from(OF_QUERIES.load(Relaxed)).unwrap_or(0)
}

/// Bytes that the process has allocated and not freed.
pub fn allocated_bytes() -> usize {
    usize::try_from(ALLOCATED.load(Relaxed)).unwrap_or(0)
}

/// Resident memory that this allocator did not allocate.
struct OtherMemory {
    start: OnceLock<Instant>,
    /// `/proc/self/statm`, if the system has it.
    statm: OnceLock<Option<File>>,
    /// Time of the next reading, in milliseconds since `start`.
    next_reading_ms: AtomicU64,
    bytes: AtomicU64,
    /// When freed memory may be collected next, in milliseconds since `start`.
    next_collection_ms: AtomicU64,
}

static OTHER_MEMORY: OtherMemory = OtherMemory {
    start: OnceLock::new(),
    statm: OnceLock::new(),
    next_reading_ms: AtomicU64::new(0),
    bytes: AtomicU64::new(0),
    next_collection_ms: AtomicU64::new(0),
};

/// If the process holds more than this beyond what it has allocated, freed memory is returned at
/// once. The allocator returns it only while more is being freed, which does not happen while an
/// edge rejects all requests.
static COLLECT_ABOVE_BYTES: AtomicU64 = AtomicU64::new(256 << 20);
const COLLECTION_INTERVAL_MS: u64 = 1000;
/// The same after a collection that returned little: the memory is RocksDB's, or in use.
const LONG_COLLECTION_INTERVAL_MS: u64 = 60_000;

const READING_INTERVAL_MS: u64 = 10;

impl OtherMemory {
    fn bytes(&self) -> usize {
        let now_ms = self.start.get_or_init(Instant::now).elapsed().as_millis() as u64;
        let due = self.next_reading_ms.load(Relaxed);
        let next = now_ms + READING_INTERVAL_MS;
        // Only one thread takes each reading.
        if now_ms >= due
            && self.next_reading_ms.compare_exchange(due, next, Relaxed, Relaxed).is_ok()
        {
            let other = self.resident_bytes().saturating_sub(allocated_bytes() as u64);
            self.bytes.store(other, Relaxed);
            if other > COLLECT_ABOVE_BYTES.load(Relaxed)
                && now_ms >= self.next_collection_ms.load(Relaxed)
            {
                return_freed_memory();
                let left = self.resident_bytes().saturating_sub(allocated_bytes() as u64);
                let has_helped = left < other / 10 * 9;
                let interval =
                    if has_helped { COLLECTION_INTERVAL_MS } else { LONG_COLLECTION_INTERVAL_MS };
                self.next_collection_ms.store(now_ms + interval, Relaxed);
            }
        }
        self.bytes.load(Relaxed) as usize
    }

    /// Zero if the system has no `/proc/self/statm`.
    fn resident_bytes(&self) -> u64 {
        let statm = self.statm.get_or_init(|| File::open("/proc/self/statm").ok());
        let mut text = [0; 128];
        let Some(read) = statm.as_ref().and_then(|file| file.read_at(&mut text, 0).ok()) else {
            return 0;
        };
        let pages = str::from_utf8(&text[..read]).ok().and_then(|text| text.split(' ').nth(1));
        pages.and_then(|pages| pages.parse::<u64>().ok()).unwrap_or(0) * page_bytes()
    }
}

#[allow(unsafe_code, reason = "sysconf has no safe interface")]
fn page_bytes() -> u64 {
    // SAFETY: sysconf only reads a constant.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    u64::try_from(bytes).unwrap_or(4096)
}

/// A memory limit below this counts as low: freed memory is then returned sooner, at the cost of
/// page faults.
const LOW_LIMIT_BYTES: usize = 512 << 20;
/// How long freed memory is kept before it is returned to the kernel. Requests reuse it within
/// milliseconds, while memory that is freed at the end of a window is not needed for seconds.
const PURGE_DELAY_MS: libc::c_long = 100;
/// The same with a low memory limit.
const LOW_PURGE_DELAY_MS: libc::c_long = 10;

/// Number of heaps of the C library's allocator with a low memory limit.
const LOW_C_HEAPS: usize = 2;

/// Configures both allocators to return freed memory to the kernel soon. By default mimalloc keeps
/// it for a second, and the C library's allocator, which RocksDB uses, keeps it in up to eight
/// heaps for each processor.
pub fn tune_for_limit(limit_bytes: usize) {
    if limit_bytes < LOW_LIMIT_BYTES {
        set_purge_delay(LOW_PURGE_DELAY_MS);
        limit_c_heaps(LOW_C_HEAPS);
    } else {
        set_purge_delay(PURGE_DELAY_MS);
        limit_c_heaps(available_parallelism().map_or(LOW_C_HEAPS, NonZero::get));
    }
}

#[allow(unsafe_code, reason = "mimalloc's options have no safe interface")]
fn set_purge_delay(delay_ms: libc::c_long) {
    /// The number of `mi_option_purge_delay` in mimalloc's header. Its value is in milliseconds.
    const PURGE_DELAY_OPTION: libc::c_int = 15;
    unsafe extern "C" {
        fn mi_option_set(option: libc::c_int, value: libc::c_long);
    }
    // SAFETY: mimalloc is linked in as the allocator; the call only sets a number.
    unsafe { mi_option_set(PURGE_DELAY_OPTION, delay_ms) }
}

#[allow(unsafe_code, reason = "mimalloc's functions have no safe interface")]
fn return_freed_memory() {
    unsafe extern "C" {
        fn mi_collect(force: bool);
    }
    // SAFETY: mimalloc is linked in as the allocator; the call only frees what is not in use.
    unsafe { mi_collect(true) }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "mallopt has no safe interface")]
fn limit_c_heaps(heaps: usize) {
    /// Allocations of this size or more are returned to the kernel as soon as they are freed.
    const MMAP_FROM_BYTES: i32 = 256 << 10;
    // SAFETY: both calls only set a number. If one is rejected, the default remains.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, i32::try_from(heaps).unwrap_or(i32::MAX));
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_FROM_BYTES);
    }
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn limit_c_heaps(_: usize) {}

metric_specs! {
    /// Memory that the process has allocated, without that of RocksDB.
    /// In the Collector: `otelcol_process_runtime_heap_alloc_bytes`.
    Gauge "tributary_memory_allocated_bytes" => ALLOCATED_BYTES;
    /// The figure that is compared with the limits in `edge.memory`: allocated memory, plus other
    /// resident memory as last measured.
    Gauge "tributary_memory_used_bytes" => USED_BYTES;
    /// Memory used by running queries. The limit is `query.memory`.
    Gauge "tributary_memory_queries_bytes" => QUERIES_BYTES;
}

/// The declarations of this crate's metrics.
pub const METRICS: &[&[MetricSpec]] = &[SPECS];

pub fn metrics() -> Vec<Metric> {
    vec![
        ALLOCATED_BYTES.of(&[], allocated_bytes() as f64),
        USED_BYTES.of(&[], used_bytes() as f64),
        QUERIES_BYTES.of(&[], queries_bytes() as f64),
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

    /// The count belongs to the process.
    pub(crate) static ONE_TEST: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    /// Tests run with another allocator, so all resident memory counts as other memory.
    #[test]
    fn memory_of_other_allocators_counts() {
        let _alone = ONE_TEST.blocking_lock();
        ALLOCATED.store(0, Relaxed);
        let allocation = std::hint::black_box(vec![1u8; 64 << 20]);
        let resident = OTHER_MEMORY.resident_bytes();
        assert!(resident > 64 << 20, "{resident}");
        let other = OtherMemory {
            start: OnceLock::new(),
            statm: OnceLock::new(),
            next_reading_ms: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            next_collection_ms: AtomicU64::new(0),
        };
        assert!(other.bytes() > 64 << 20);
        drop(allocation);
    }
}
