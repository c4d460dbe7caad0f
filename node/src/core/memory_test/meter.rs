//! The allocator of the tests, which finds the peaks of memory while a request is handled.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use tributary_memory::{CountingAllocator, allocated_bytes, queries_bytes};
use tributary_receivers::ReceiverMetrics;

use super::{MIB, QUERY_MEMORY_BYTES, passed_in_child_process};

/// The memory that a request may take without being charged: the buffers of its connection and its
/// compression, those of the test's client, and what the node does in the background. Queries
/// may exceed `query.memory` by as much, between two checks.
const ALLOWANCE_BYTES: usize = 3 * MIB;
/// How often a request is measured before it counts as a failure. Background work may fall into one
/// measurement, but memory that is not charged shows in all.
const ATTEMPTS: usize = 3;
/// How often background work gets time to free its memory. On a busy machine it takes many seconds.
const BACKGROUND_WAITS: usize = 20;

#[global_allocator]
static ALLOCATOR: PeakAllocator = PeakAllocator;

static RECEIVERS: OnceLock<Arc<ReceiverMetrics>> = OnceLock::new();
static IS_MEASURING: AtomicBool = AtomicBool::new(false);
static UNCHARGED_PEAK: AtomicUsize = AtomicUsize::new(0);
static QUERIES_PEAK: AtomicUsize = AtomicUsize::new(0);

/// The allocator of the binary, which also compares its count with the charges after each
/// allocation.
struct PeakAllocator;

/// The most memory during a request, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Peaks {
    /// The memory that was not charged when the request began.
    before: usize,
    /// How far the memory has grown that neither a query nor the budget for bodies accounts for.
    uncharged: usize,
    /// The part of it that is still allocated at the end.
    kept: usize,
    in_queries: usize,
}

/// The requests that took more memory than they may.
#[derive(Default)]
pub(super) struct Findings {
    problems: Vec<String>,
    /// The measurements of the current request so far.
    attempts: usize,
}

/// Names the node whose budget for bodies counts as charged.
pub(super) fn observe(receivers: Arc<ReceiverMetrics>) {
    assert!(RECEIVERS.set(receivers).is_ok(), "each test needs its own process");
}

pub(super) async fn measure<T>(request: impl Future<Output = T>) -> (T, Peaks) {
    let before = uncharged_bytes();
    UNCHARGED_PEAK.store(before, Relaxed);
    QUERIES_PEAK.store(0, Relaxed);
    IS_MEASURING.store(true, Relaxed);
    let outcome = request.await;
    IS_MEASURING.store(false, Relaxed);
    let uncharged = UNCHARGED_PEAK.load(Relaxed).saturating_sub(before);
    let kept = uncharged_bytes().saturating_sub(before);
    (outcome, Peaks { before, uncharged, kept, in_queries: QUERIES_PEAK.load(Relaxed) })
}

impl Peaks {
    pub(super) fn exceeds_allowance(&self, extra_bytes: usize) -> bool {
        self.uncharged > ALLOWANCE_BYTES + extra_bytes
    }

    /// If much memory was kept, measures it again after `background`. A shard that merges batches
    /// of its head has them twice until the merge and all older reads have ended, which may be
    /// just after the request.
    pub(super) async fn with_kept_after(
        mut self,
        extra_bytes: usize,
        mut background: impl AsyncFnMut(),
    ) -> Self {
        for _ in 0..BACKGROUND_WAITS {
            if self.kept <= ALLOWANCE_BYTES + extra_bytes {
                break;
            }
            background().await;
            self.kept = uncharged_bytes().saturating_sub(self.before);
        }
        self
    }
}

impl Findings {
    /// Takes one measurement of a request, which may have `extra_bytes` beyond the allowance
    /// without being charged. Returns whether the request has to be measured again.
    pub(super) fn needs_repeat(&mut self, request: &str, peaks: Peaks, extra_bytes: usize) -> bool {
        let limit_bytes = ALLOWANCE_BYTES + extra_bytes;
        let line = format!(
            "{request}: {} KiB are not charged, of {} KiB that may be, and queries have {} KiB",
            peaks.uncharged >> 10,
            limit_bytes >> 10,
            peaks.in_queries >> 10,
        );
        println!("{line}");
        self.attempts += 1;
        if peaks.exceeds_allowance(extra_bytes)
            || peaks.in_queries > QUERY_MEMORY_BYTES + ALLOWANCE_BYTES
        {
            // Memory that stays, as in a cache, would not show again.
            if self.attempts < ATTEMPTS && peaks.kept <= limit_bytes {
                return true;
            }
            self.problems.push(line);
        }
        self.attempts = 0;
        false
    }

    /// Makes the next measurement the only one, for a request that has no work the second time.
    pub(super) fn forbid_repeat(&mut self) {
        self.attempts = ATTEMPTS;
    }

    /// Notes a request that did not test what it was meant to.
    pub(super) fn add(&mut self, problem: String) {
        self.problems.push(problem);
    }

    pub(super) fn assert_none(self) {
        assert!(self.problems.is_empty(), "{}", self.problems.join("\n"));
    }
}

fn uncharged_bytes() -> usize {
    let bodies_bytes = RECEIVERS.get().map_or(0, |metrics| metrics.bodies.used.get() as usize);
    allocated_bytes().saturating_sub(queries_bytes() + bodies_bytes)
}

fn note_peaks() {
    if IS_MEASURING.load(Relaxed) {
        UNCHARGED_PEAK.fetch_max(uncharged_bytes(), Relaxed);
        QUERIES_PEAK.fetch_max(queries_bytes(), Relaxed);
    }
}

#[allow(unsafe_code, reason = "GlobalAlloc is an unsafe trait")]
// SAFETY: every call is forwarded unchanged, and noting the peaks does not allocate.
unsafe impl GlobalAlloc for PeakAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let at = unsafe { CountingAllocator.alloc(layout) };
        note_peaks();
        at
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        unsafe { CountingAllocator.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        let at = unsafe { CountingAllocator.realloc(at, layout, bytes) };
        note_peaks();
        at
    }
}

#[tokio::test]
async fn memory_that_is_freed_before_the_response_is_found() {
    if passed_in_child_process() {
        return;
    }
    let ((), peaks) = measure(async { drop(std::hint::black_box(vec![1u8; 8 * MIB])) }).await;
    assert!(peaks.uncharged > 7 * MIB && peaks.in_queries == 0);
}

#[tokio::test]
async fn memory_that_outlasts_the_background_work_fails_without_a_repeat() {
    if passed_in_child_process() {
        return;
    }
    let allocate = async || std::hint::black_box(vec![1u8; 8 * MIB]);
    let mut findings = Findings::default();
    let (_cached, peaks) = measure(allocate()).await;
    assert!(!findings.needs_repeat("cache", peaks.with_kept_after(0, async || {}).await, 0));
    assert_eq!(findings.problems.len(), 1);

    let (mut merged, peaks) = measure(allocate()).await;
    let peaks = peaks.with_kept_after(0, async || drop(std::mem::take(&mut merged))).await;
    assert!(findings.needs_repeat("merge", peaks, 0));
}
