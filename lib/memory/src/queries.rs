//! The memory of each query, and how queries share `query.memory`.
//!
//! It is counted apart from other memory, so that a large query cannot make the edge reject spans.
//! While a thread polls a part of a query, its allocations also add to that query, until its
//! response is sent.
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
use tributary_access::{FairSlots, Share, Slot};
use tributary_journal::disk::real::BlockingRead;
use tributary_model::Tenant;

use crate::{OF_QUERIES, THREAD_COUNT, queries_bytes};

/// The memory of one query: of all its tasks, and of its response until it is sent.
#[derive(Debug, Default)]
struct QueryMemory {
    bytes: AtomicI64,
    /// `None` for a query that cannot wait for the memory lock, as that of a rule. It may use all
    /// memory that is free.
    tenant: Option<Tenant>,
    lock: OnceLock<Slot>,
    /// Whether the query was denied memory because another query had the lock.
    was_refused: AtomicBool,
}

static MEMORY_LOCK: LazyLock<FairSlots> = LazyLock::new(|| FairSlots::new(1));
static LOCK_HOLDER: Mutex<Weak<QueryMemory>> = Mutex::new(Weak::new());

/// Whether the large query that this thread is polling has to stop. If it needs the memory lock and
/// that is free, it takes it.
pub fn is_short_for_query(limit_bytes: usize) -> bool {
    let all = queries_bytes();
    let shared = limit_bytes / 4;
    if all <= shared {
        return false;
    }
    let query = POLLED.with_borrow(Clone::clone).unwrap_or_default();
    let tenant = match &query.tenant {
        Some(tenant) if query.lock.get().is_none() => tenant,
        _ => return all > limit_bytes,
    };
    let holder = LOCK_HOLDER.lock().upgrade();
    let of_holder = holder.map_or(0, |holder| holder.bytes.load(Relaxed).max(0) as usize);
    if all.saturating_sub(of_holder) <= shared && all <= limit_bytes {
        return false;
    }
    match MEMORY_LOCK.try_acquire(tenant, Share::All) {
        Some(lock) => query.hold_lock(lock),
        None => query.was_refused.store(true, Relaxed),
    }
    query.lock.get().is_none() || all > limit_bytes
}

impl QueryMemory {
    fn hold_lock(self: &Arc<Self>, lock: Slot) {
        *LOCK_HOLDER.lock() = Arc::downgrade(self);
        self.lock.get_or_init(|| lock);
    }
}

impl Drop for QueryMemory {
    /// The lock is released after this, so the next query finds the memory free.
    fn drop(&mut self) {
        OF_QUERIES.fetch_sub(self.bytes.load(Relaxed), Relaxed);
    }
}

thread_local! {
    /// The query that this thread is polling.
    static POLLED: RefCell<Option<Arc<QueryMemory>>> = const { RefCell::new(None) };
}

/// A part of a query, whose memory is counted in [`queries_bytes`].
pub struct CountedQuery<T> {
    /// Present until it is dropped.
    part: Option<Pin<Box<T>>>,
    memory: Arc<QueryMemory>,
}

impl CountedQuery<()> {
    /// A new query that can wait for the memory lock. [`CountedQuery::with`] makes its parts.
    pub fn of_tenant(tenant: &Tenant) -> Self {
        let mut memory = QueryMemory::default();
        memory.tenant = Some(tenant.clone());
        CountedQuery { part: None, memory: Arc::new(memory) }
    }

    /// Whether a part has failed because another query had the memory lock. It is `false` again
    /// after the call.
    pub fn needs_lock(&self) -> bool {
        self.memory.was_refused.swap(false, Relaxed)
    }

    pub fn has_lock(&self) -> bool {
        self.memory.lock.get().is_some()
    }

    /// The query keeps the lock until all its parts are dropped.
    pub async fn wait_for_lock(&self) {
        if let (Some(tenant), None) = (&self.memory.tenant, self.memory.lock.get()) {
            self.memory.hold_lock(MEMORY_LOCK.acquire(tenant, Share::All).await);
        }
    }
}

impl<T> CountedQuery<T> {
    /// If a query is being polled, this is a part of it. Otherwise it is a new one.
    pub fn new(part: T) -> Self {
        let memory = POLLED.with_borrow(Clone::clone).unwrap_or_default();
        CountedQuery { part: Some(Box::pin(part)), memory }
    }

    /// Another part of the same query.
    pub fn with<B>(&self, part: B) -> CountedQuery<B> {
        CountedQuery { part: Some(Box::pin(part)), memory: self.memory.clone() }
    }

    fn counted<R>(&mut self, step: impl FnOnce(&mut Option<Pin<Box<T>>>) -> R) -> R {
        /// Ends the count even if the query panics.
        struct Step<'a> {
            memory: &'a QueryMemory,
            // The state of the thread before the step, which may be inside another step.
            is_in_query: bool,
            of_query: i64,
            polled: Option<Arc<QueryMemory>>,
        }
        impl Drop for Step<'_> {
            fn drop(&mut self) {
                POLLED.replace(self.polled.take());
                THREAD_COUNT.with(|count| {
                    count.set_in_query(self.is_in_query);
                    self.memory.bytes.fetch_add(count.of_query.replace(self.of_query), Relaxed);
                });
            }
        }
        let polled = POLLED.replace(Some(self.memory.clone()));
        let (is_in_query, of_query) = THREAD_COUNT.with(|count| {
            let is_in_query = count.is_in_query.get();
            count.set_in_query(true);
            (is_in_query, count.of_query.take())
        });
        let _step = Step { memory: &self.memory, is_in_query, of_query, polled };
        step(&mut self.part)
    }
}

/// Counts the memory of a read on another thread for the query that is being polled here, if any.
pub fn count_read(read: BlockingRead) -> BlockingRead {
    let Some(memory) = POLLED.with_borrow(Clone::clone) else { return read };
    Box::new(move || {
        let mut part = CountedQuery { part: Some(Box::pin(())), memory };
        part.counted(|_| read());
    })
}

const PRESENT: &str = "it is not dropped";

impl<F: Future> Future for CountedQuery<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        self.counted(|work| work.as_mut().expect(PRESENT).as_mut().poll(context))
    }
}

impl<T> Drop for CountedQuery<T> {
    fn drop(&mut self) {
        self.counted(|part| *part = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::count;
    use crate::tests::ONE_TEST;

    #[tokio::test]
    async fn queries_that_need_much_memory_run_one_after_the_other() {
        const MIB: i64 = 1 << 20;
        let _alone = ONE_TEST.lock().await;
        let grow = async |query: &CountedQuery<()>, bytes| {
            let part = query.with(async move {
                count(bytes);
                is_short_for_query(100 << 20)
            });
            part.await
        };
        let [first, second] = [(); 2].map(|()| CountedQuery::of_tenant(&Tenant::default()));
        assert!(!grow(&first, 60 * MIB).await, "it takes the lock");
        assert!(!grow(&second, 20 * MIB).await, "it fits into the shared part");
        assert!(grow(&second, 20 * MIB).await && second.needs_lock());
        grow(&second, -40 * MIB).await;
        let mut waiting = Box::pin(second.wait_for_lock());
        assert!(futures::poll!(&mut waiting).is_pending());
        drop(first);
        waiting.await;
        assert!(!grow(&second, 90 * MIB).await);
        assert!(grow(&second, 20 * MIB).await && !second.needs_lock(), "waiting would not help");
    }

    /// Tests run with another allocator, so the test counts itself.
    #[tokio::test]
    async fn memory_of_a_query_is_counted_until_it_ends() {
        let _alone = ONE_TEST.lock().await;
        let (go_on, wait) = tokio::sync::oneshot::channel::<()>();
        let mut query = Box::pin(CountedQuery::new(async {
            count(1 << 20);
            wait.await.expect("the test lets it go on");
            count(-(1 << 19));
            queries_bytes()
        }));
        count(1 << 20);
        assert!(futures::poll!(&mut query).is_pending());
        assert_eq!(queries_bytes(), 1 << 20);
        count(1 << 20);
        assert_eq!(queries_bytes(), 1 << 20, "this is not the query's");
        go_on.send(()).expect("the query waits");
        assert_eq!((&mut query).await, 1 << 19);
        let answer = query.with(());
        drop(query);
        assert_eq!(queries_bytes(), 1 << 19, "the answer is not sent yet");
        drop(answer);
        assert_eq!(queries_bytes(), 0);
    }
}
