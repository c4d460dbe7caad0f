//! The memory of each query, and how queries share `query.memory`.
//!
//! It is counted apart from other memory, so that a large query cannot make the edge reject spans.
//! While a thread polls a part of a query, its allocations also add to that query, until its
//! response is sent. So a query is charged for all that it allocates, and [`check_query`] needs no
//! estimate from its caller.
//!
//! Large queries share a quarter of `query.memory`. The rest is for the one query that holds the
//! *memory lock*. So when many need much, they run one after the other, instead of all failing half
//! way.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, LazyLock, OnceLock, Weak};
use std::task::{Context, Poll};

use parking_lot::Mutex;
use thiserror::Error;
use tributary_model::Tenant;
use tributary_runtime::{Budget, CpuMeter, Permit, Share, Suspect};

use crate::{ALLOCATED_BY_QUERIES, THREAD_COUNT, queries_bytes};

/// The memory that a query may have.
#[derive(Clone, Debug)]
pub enum QueryBudget {
    /// The query may use a part of `all_bytes`, which all queries share. For a large part it needs
    /// the memory lock, which only one query holds at a time.
    Shared { tenant: Tenant, all_bytes: usize },
    /// The query may use as much of `all_bytes` as other queries leave free. This is for the reads
    /// of other cores, which cannot wait for the memory lock.
    Free { all_bytes: usize },
    /// The query may use up to `bytes`, however much other queries use. This is for the queries of
    /// rules.
    Own { bytes: usize },
}

/// Why a query has to stop.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum QueryMemoryError {
    #[error("it needs more than {limit_bytes} bytes of memory, which depend on the setting memory")]
    TooLarge { limit_bytes: usize },
    #[error(
        "running queries use all memory that they may have; try again, or raise the setting memory"
    )]
    Short,
}

/// The memory of one query: of all its tasks, and of its response until it is sent.
#[derive(Debug)]
struct QueryMemory {
    bytes: AtomicI64,
    budget: QueryBudget,
    lock: OnceLock<Permit<Tenant>>,
    /// Whether the query was denied memory because another query had the lock.
    was_refused: AtomicBool,
    cpu: CpuMeter,
    /// The meter to which `cpu` is added when the query ends.
    payer: OnceLock<Arc<CpuMeter>>,
    /// The suspect that has begun the query, and to which all its tasks are attributed.
    suspect: Option<&'static Suspect>,
}

static MEMORY_LOCK: LazyLock<Budget<Tenant>> = LazyLock::new(|| Budget::new(1));
static LOCK_HOLDER: Mutex<Weak<QueryMemory>> = Mutex::new(Weak::new());

/// Checks whether the query that this thread is polling may keep its memory, and allocate
/// `more_bytes`. If it needs the memory lock for that and the lock is free, it takes it. Outside of
/// a query, everything is allowed.
pub fn check_query(more_bytes: usize) -> Result<(), QueryMemoryError> {
    POLLED.with_borrow(|query| query.as_ref().map_or(Ok(()), |query| query.check(more_bytes)))
}

/// Sets the meter that is charged with the CPU time of the query that this thread is polling, once
/// that query has ended. Only the first call for a query has an effect.
pub fn charge_query(meter: impl FnOnce() -> Arc<CpuMeter>) {
    POLLED.with_borrow(|query| {
        if let Some(query) = query {
            query.payer.get_or_init(meter);
        }
    });
}

/// The size up to which a query counts as small, and so runs even if memory is short.
fn small_query_bytes(all_bytes: usize) -> usize {
    (all_bytes / 128).clamp(1 << 20, 8 << 20)
}

impl QueryMemory {
    fn new(budget: QueryBudget) -> Arc<Self> {
        Arc::new(QueryMemory {
            bytes: AtomicI64::new(0),
            budget,
            lock: OnceLock::new(),
            was_refused: AtomicBool::new(false),
            cpu: CpuMeter::default(),
            payer: OnceLock::new(),
            suspect: Suspect::current(),
        })
    }

    fn bytes(&self) -> usize {
        usize::try_from(self.bytes.load(Relaxed)).unwrap_or(0)
    }

    /// Checks that this query may keep its memory and allocate `more_bytes`. The calling thread has
    /// to be polling this query.
    fn check(self: &Arc<Self>, more_bytes: usize) -> Result<(), QueryMemoryError> {
        let polled_bytes = THREAD_COUNT.with(|count| count.query_bytes.take());
        if polled_bytes != 0 {
            self.bytes.fetch_add(polled_bytes, Relaxed);
        }
        let own = self.bytes().saturating_add(more_bytes);
        let (QueryBudget::Shared { all_bytes: limit_bytes, .. }
        | QueryBudget::Free { all_bytes: limit_bytes }
        | QueryBudget::Own { bytes: limit_bytes }) = self.budget;
        if own > limit_bytes {
            return Err(QueryMemoryError::TooLarge { limit_bytes });
        }
        if own <= small_query_bytes(limit_bytes) {
            return Ok(());
        }
        let total_bytes = queries_bytes().saturating_add(more_bytes);
        let fits = match &self.budget {
            QueryBudget::Shared { tenant, .. } if self.lock.get().is_none() => {
                self.share_or_lock(tenant, total_bytes, limit_bytes)
            }
            QueryBudget::Shared { .. } | QueryBudget::Free { .. } => total_bytes <= limit_bytes,
            QueryBudget::Own { .. } => true,
        };
        if fits { Ok(()) } else { Err(QueryMemoryError::Short) }
    }

    /// Whether a query that does not hold the memory lock may go on, if all queries together then
    /// use `total_bytes`. The queries without the lock share a quarter of `limit_bytes`. If that
    /// does not suffice, this one tries to take the lock.
    fn share_or_lock(
        self: &Arc<Self>,
        tenant: &Tenant,
        total_bytes: usize,
        limit_bytes: usize,
    ) -> bool {
        let shared = limit_bytes / 4;
        if total_bytes <= shared {
            return true;
        }
        let holder = LOCK_HOLDER.lock().upgrade();
        let holder_bytes = holder.map_or(0, |holder| holder.bytes());
        if total_bytes.saturating_sub(holder_bytes) <= shared && total_bytes <= limit_bytes {
            return true;
        }
        match MEMORY_LOCK.try_acquire_for(tenant, Share::All, 1) {
            Some(lock) => self.hold_lock(lock),
            None => self.was_refused.store(true, Relaxed),
        }
        self.lock.get().is_some() && total_bytes <= limit_bytes
    }

    fn hold_lock(self: &Arc<Self>, lock: Permit<Tenant>) {
        *LOCK_HOLDER.lock() = Arc::downgrade(self);
        self.lock.get_or_init(|| lock);
    }
}

impl Drop for QueryMemory {
    /// Removes the query's bytes from the total, and charges its CPU time. The memory lock is
    /// released after this, so the next query finds the memory free.
    fn drop(&mut self) {
        ALLOCATED_BY_QUERIES.fetch_sub(self.bytes.load(Relaxed), Relaxed);
        if let Some(payer) = self.payer.get() {
            payer.add(self.cpu.total());
        }
    }
}

thread_local! {
    /// The query that this thread is polling.
    static POLLED: RefCell<Option<Arc<QueryMemory>>> = const { RefCell::new(None) };
}

/// A part of a query, whose memory is counted in [`queries_bytes`].
pub struct CountedQuery<T> {
    /// The wrapped future or value. It is `None` for the handle from `start`, and during `drop`.
    part: Option<Pin<Box<T>>>,
    memory: Arc<QueryMemory>,
}

impl CountedQuery<()> {
    /// Starts counting a new query. [`CountedQuery::with`] makes its parts.
    pub fn start(budget: QueryBudget) -> Self {
        CountedQuery { part: None, memory: QueryMemory::new(budget) }
    }

    /// Runs `step` as a part of this query.
    pub fn count<R>(&self, step: impl FnOnce() -> R) -> R {
        counted(&self.memory, step)
    }

    /// Whether this query was denied memory because another query held the memory lock. The call
    /// resets the flag.
    pub fn needs_lock(&self) -> bool {
        self.memory.was_refused.swap(false, Relaxed)
    }

    pub fn has_lock(&self) -> bool {
        self.memory.lock.get().is_some()
    }

    /// Whether this query has the memory lock, and another tenant waits for it.
    pub fn delays_other_tenant(&self) -> bool {
        self.memory.lock.get().is_some_and(Permit::is_awaited_by_other_tenant)
    }

    /// Waits for the memory lock, if the query has a shared budget. The query then keeps the lock
    /// until all its parts are dropped.
    pub async fn wait_for_lock(&self) {
        if let QueryBudget::Shared { tenant, .. } = &self.memory.budget
            && !self.has_lock()
        {
            self.memory.hold_lock(MEMORY_LOCK.acquire_for(tenant, Share::All, 1).await);
        }
    }
}

impl<T> CountedQuery<T> {
    /// Wraps `part` as a part of the query that this thread is polling. If there is none, it starts
    /// a new query without a memory limit.
    pub fn new(part: T) -> Self {
        let memory = POLLED
            .with_borrow(Clone::clone)
            .unwrap_or_else(|| QueryMemory::new(QueryBudget::Own { bytes: usize::MAX }));
        CountedQuery { part: Some(Box::pin(part)), memory }
    }

    /// Wraps a future or a value, so that its memory counts toward this query too.
    pub fn with<B>(&self, part: B) -> CountedQuery<B> {
        CountedQuery { part: Some(Box::pin(part)), memory: self.memory.clone() }
    }
}

/// Adds what `step` allocates and frees to the memory of a query, and its CPU time to the query's.
fn counted<R>(memory: &Arc<QueryMemory>, step: impl FnOnce() -> R) -> R {
    let is_nested = POLLED.with_borrow(Option::is_some);
    count_memory(memory, || if is_nested { step() } else { memory.cpu.measure(step) })
}

fn count_memory<R>(memory: &Arc<QueryMemory>, step: impl FnOnce() -> R) -> R {
    /// A guard for the time in which a thread's allocations count toward a query. Dropping it
    /// restores the thread's earlier state, even if the query panics.
    struct Step<'a> {
        memory: &'a QueryMemory,
        // The state of the thread before the step, which may be inside another step.
        is_in_query: bool,
        query_bytes: i64,
        polled: Option<Arc<QueryMemory>>,
    }
    impl Drop for Step<'_> {
        fn drop(&mut self) {
            POLLED.replace(self.polled.take());
            THREAD_COUNT.with(|count| {
                count.set_in_query(self.is_in_query);
                self.memory.bytes.fetch_add(count.query_bytes.replace(self.query_bytes), Relaxed);
            });
        }
    }
    let polled = POLLED.replace(Some(memory.clone()));
    let (is_in_query, query_bytes) = THREAD_COUNT.with(|count| {
        let is_in_query = count.is_in_query.get();
        count.set_in_query(true);
        (is_in_query, count.query_bytes.take())
    });
    let _suspect = Suspect::enter(memory.suspect);
    let _step = Step { memory, is_in_query, query_bytes, polled };
    step()
}

/// Counts the memory of a read on another thread for the query that is being polled here, if any.
pub fn count_read(read: Box<dyn FnOnce() + Send>) -> Box<dyn FnOnce() + Send> {
    let Some(memory) = POLLED.with_borrow(Clone::clone) else { return read };
    Box::new(move || counted(&memory, read))
}

const PRESENT: &str = "it is not dropped";

impl<F: Future> Future for CountedQuery<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let CountedQuery { part, memory } = self.get_mut();
        counted(memory, || part.as_mut().expect(PRESENT).as_mut().poll(context))
    }
}

impl<T> Drop for CountedQuery<T> {
    fn drop(&mut self) {
        // Reading the thread's CPU time twice would mostly take longer than this.
        count_memory(&self.memory, || self.part = None);
    }
}

#[cfg(test)]
#[path = "queries_test.rs"]
mod tests;
