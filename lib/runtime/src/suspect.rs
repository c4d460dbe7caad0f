//! Tells whose work a thread is doing, so that a crash of the process can be attributed to it
//! (decision 0139).

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicUsize};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tributary_time::Timestamp;

/// Work that may crash the process, such as the rules of one tenant. A suspect lives as long as the
/// process, so that a signal handler and the allocator can use it without a lock.
#[derive(Debug)]
pub struct Suspect {
    name: String,
    /// The number of its pieces of work that are under way.
    running: AtomicUsize,
    /// The memory that it has allocated and not freed since `counted_since`. Other tasks free some
    /// of what it allocates, so counting begins anew when it has been idle, and every few minutes.
    bytes: AtomicI64,
    counted_since: Mutex<Instant>,
}

/// The crash with which the previous process of this node has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crash {
    /// The name of the [`Suspect`] that has caused it.
    pub suspect: String,
    /// What has happened, such as "out of memory".
    pub cause: String,
    pub at: Timestamp,
}

/// Restores the thread's previous suspect when it is dropped.
#[must_use]
pub struct SuspectGuard(Option<&'static Suspect>);

/// One piece of a suspect's work that is under way.
struct Running(&'static Suspect);

/// How long the memory of a suspect that is never idle is counted before counting begins anew.
const COUNTED_FOR: Duration = Duration::from_mins(3);

static SUSPECTS: Mutex<BTreeMap<String, &'static Suspect>> = Mutex::new(BTreeMap::new());

thread_local! {
    static CURRENT: Cell<Option<&'static Suspect>> = const { Cell::new(None) };
}

impl Suspect {
    pub fn named(name: String) -> &'static Self {
        SUSPECTS.lock().entry(name).or_insert_with_key(|name| {
            Box::leak(Box::new(Suspect {
                name: name.clone(),
                running: 0.into(),
                bytes: 0.into(),
                counted_since: Mutex::new(Instant::now()),
            }))
        })
    }

    /// The suspect whose work this thread is doing.
    pub fn current() -> Option<&'static Self> {
        CURRENT.get()
    }

    /// Makes this thread take part in work that has begun on another one.
    pub fn enter(suspect: Option<&'static Self>) -> SuspectGuard {
        SuspectGuard(CURRENT.replace(suspect))
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Counts an allocation, or with negative `bytes` a deallocation, and returns the new total.
    pub fn add_bytes(&self, bytes: i64) -> i64 {
        self.bytes.fetch_add(bytes, Relaxed) + bytes
    }

    /// Runs a future as the work of this suspect.
    pub async fn run<F: Future>(&'static self, work: F) -> F::Output {
        let _running = Running::new(self);
        let mut work = pin!(work);
        poll_fn(|context| {
            let _guard = Suspect::enter(Some(self));
            work.as_mut().poll(context)
        })
        .await
    }

    /// Runs a computation as the work of this suspect.
    pub fn compute<T>(&'static self, work: impl FnOnce() -> T) -> T {
        let _running = Running::new(self);
        let _guard = Suspect::enter(Some(self));
        work()
    }
}

impl Drop for SuspectGuard {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

impl Running {
    fn new(suspect: &'static Suspect) -> Self {
        let mut counted_since = suspect.counted_since.lock();
        if suspect.running.fetch_add(1, Relaxed) == 0 || counted_since.elapsed() > COUNTED_FOR {
            *counted_since = Instant::now();
            suspect.bytes.store(0, Relaxed);
        }
        Running(suspect)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn work_that_runs_while_a_suspect_waits_is_not_attributed_to_it() {
        let current = || Suspect::current().map(Suspect::name);
        let own = Suspect::named("waiting".into()).run(async {
            yield_now().await;
            current()
        });
        assert_eq!(tokio::join!(own, async { current() }), (Some("waiting"), None));
    }

    #[test]
    fn memory_is_counted_anew_only_after_all_work_has_ended() {
        let suspect = Suspect::named("allocating".into());
        suspect.compute(|| {
            suspect.add_bytes(5);
            assert_eq!(suspect.compute(|| suspect.add_bytes(2)), 7);
        });
        assert_eq!(suspect.compute(|| suspect.add_bytes(1)), 1);
    }
}
