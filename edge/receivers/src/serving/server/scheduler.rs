//! Lets connections that use little CPU time run before those that use much.
//!
//! Tokio runs its tasks in the order in which they were woken. A request needs several wakeups: of
//! its connection, of the journal, and of its connection again. With 50 busy connections, each of
//! these would wait for all 50. So a *busy* connection, one that has used more than its allowance
//! of CPU time, waits here for a permit. There are as many permits as threads, which keeps all
//! threads at work and Tokio's queues short.
//!
//! Going back to Tokio's queue wakes another thread, which costs as much as counting 100 spans. So
//! no connection waits while all of them together have little to do, and one that wakes itself is
//! polled again at once.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{consume_budget, yield_now};
use tokio::time::{Instant, timeout};
use tributary_platform::thread_cpu_time;

/// The allowance of one connection: 2.5 % of a CPU. An SDK's batch of 512 spans takes less than the
/// burst.
const FOR_ONE: Allowance =
    Allowance { burst: Duration::from_millis(2), divisor: 40, rest: Duration::from_secs(1) };
/// The allowance of all connections together: a quarter of a thread. Below it, none of them waits.
const FOR_ALL: Allowance = Allowance { burst: Duration::from_millis(5), divisor: 4, ..FOR_ONE };
/// The longest wait for a permit. A connection then runs without one, so that many quiet
/// connections cannot starve it.
const MAX_WAIT: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Scheduler {
    permits: Arc<Semaphore>,
    /// The usage of all connections together.
    load: Arc<Mutex<Usage>>,
}

/// The parameters of a token bucket for CPU time. A connection that uses more than its allowance
/// counts as busy, and has to wait for a permit.
#[derive(Clone, Copy)]
struct Allowance {
    /// The CPU time that may be used in one burst.
    burst: Duration,
    /// The inverse of the share of the elapsed time that may be used on average: 40 for 2.5 %.
    divisor: u32,
    /// The idle time after which all earlier usage is forgotten.
    rest: Duration,
}

/// The state of a token bucket for CPU time: how much was used that its `Allowance` has not
/// refilled yet.
struct Usage {
    allowance: Allowance,
    used: Duration,
    updated: Instant,
}

/// The waker of a connection. It wakes the connection's task only if that is waiting.
#[derive(Default)]
struct Wakeup(Notify);

impl Scheduler {
    pub(super) fn for_this_runtime() -> Self {
        Scheduler::new(Handle::current().metrics().num_workers())
    }

    fn new(permits: usize) -> Self {
        let load = Arc::new(Mutex::new(Usage::new(FOR_ALL)));
        Scheduler { permits: Arc::new(Semaphore::new(permits)), load }
    }

    /// Runs a connection to its end. Once it is evicted it needs no permit, since a new connection
    /// waits for its slot.
    pub(super) async fn run(
        self,
        mut connection: impl Future<Output = ()> + Unpin,
        is_evicted: impl Fn() -> bool,
    ) {
        let wakeup = Arc::new(Wakeup::default());
        let waker = Waker::from(wakeup.clone());
        let mut usage = Usage::new(FOR_ONE);
        // A new connection begins as a busy one, or a flood would only have to reconnect.
        usage.add(FOR_ONE.rest);
        loop {
            if usage.is_exceeded() && self.load.lock().is_exceeded() && !is_evicted() {
                self.await_permit().await;
            }
            let began = Instant::now();
            let before = thread_cpu_time();
            if Pin::new(&mut connection).poll(&mut Context::from_waker(&waker)).is_ready() {
                return;
            }
            let cpu_time = thread_cpu_time().saturating_sub(before);
            usage.add(cpu_time);
            // A process that gets only a part of a CPU is fully loaded with little CPU time.
            self.load.lock().add(cpu_time.max(began.elapsed()));
            wakeup.0.notified().await;
            consume_budget().await;
        }
    }

    /// Makes a busy connection wait for a permit, at most for `MAX_WAIT`. The permit is released
    /// before the connection is polled: a very large request, which is processed outside Tokio's
    /// threads, would otherwise hold it all that time.
    async fn await_permit(&self) {
        let _permit = timeout(MAX_WAIT, self.permits.acquire()).await;
        // Tokio now runs its other tasks, and polls the sockets.
        yield_now().await;
    }
}

impl Usage {
    fn new(allowance: Allowance) -> Self {
        Usage { allowance, used: Duration::ZERO, updated: Instant::now() }
    }

    fn add(&mut self, time: Duration) {
        self.catch_up();
        self.used = (self.used + time).min(self.allowance.rest / self.allowance.divisor);
    }

    fn is_exceeded(&mut self) -> bool {
        self.catch_up();
        self.used > self.allowance.burst
    }

    fn catch_up(&mut self) {
        let now = Instant::now();
        self.used = self.used.saturating_sub((now - self.updated) / self.allowance.divisor);
        self.updated = now;
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;
    use std::task::Poll;

    use tokio::task::JoinSet;
    use tokio::time::{sleep, sleep_until};

    use super::*;

    fn compute(cpu_time: Duration) {
        let end = thread_cpu_time() + cpu_time;
        while thread_cpu_time() < end {}
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_connection_waits_for_one_busy_connection_and_not_for_all() {
        const BUSY: usize = 20;
        const WAKEUPS: usize = 10;
        let scheduler = Scheduler::for_this_runtime();
        let start = Instant::now() + Duration::from_secs(2);
        let busy_polls = Arc::new(AtomicUsize::new(0));
        let mut busy = JoinSet::new();
        for _ in 0..BUSY {
            let polls = busy_polls.clone();
            let connection = Box::pin(async move {
                sleep_until(start).await;
                compute(2 * FOR_ALL.burst);
                for _ in 0..WAKEUPS {
                    yield_now().await;
                    polls.fetch_add(1, Relaxed);
                }
            });
            busy.spawn(scheduler.clone().run(connection, || false));
        }
        let polls = busy_polls.clone();
        let quiet = Box::pin(async move {
            sleep_until(start).await;
            for _ in 0..WAKEUPS {
                yield_now().await;
            }
            assert!(polls.load(Relaxed) <= WAKEUPS, "{polls:?}");
        });
        tokio::spawn(scheduler.run(quiet, || false)).await.unwrap();
        busy.join_all().await;
        assert_eq!(busy_polls.load(Relaxed), BUSY * WAKEUPS);
    }

    /// A scheduler without a free permit, whose connections have much to do for a minute.
    fn overloaded() -> Scheduler {
        let scheduler = Scheduler::new(0);
        let rest = Duration::from_secs(60);
        *scheduler.load.lock() = Usage::new(Allowance { rest, ..FOR_ALL });
        scheduler.load.lock().add(rest);
        scheduler
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_connection_waits_only_once_all_together_have_much_to_do() {
        let began = Instant::now();
        let connection = Box::pin(async {
            yield_now().await;
            assert_eq!(began.elapsed(), Duration::ZERO);
            compute(2 * FOR_ALL.burst);
            yield_now().await;
            assert_eq!(began.elapsed(), MAX_WAIT);
        });
        Scheduler::new(0).run(connection, || false).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_wakes_itself_is_polled_again_at_once_but_not_forever() {
        let polls = Arc::new(AtomicUsize::new(0));
        let counted = polls.clone();
        let connection = poll_fn(move |cx| {
            counted.fetch_add(1, Relaxed);
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        let running = tokio::spawn(Scheduler::new(1).run(connection, || false));
        let seen_by_next_task = tokio::spawn(async move { polls.load(Relaxed) });
        assert!(seen_by_next_task.await.unwrap() > 1);
        running.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_free_permit_a_connection_is_delayed_only_while_it_is_new_or_busy() {
        let began = Instant::now();
        let scheduler = overloaded();
        let rest = FOR_ONE.rest;
        let connection = Box::pin(async {
            assert_eq!(began.elapsed(), MAX_WAIT);
            sleep(rest).await;
            assert_eq!(began.elapsed(), MAX_WAIT + rest);
            compute(2 * rest / FOR_ONE.divisor);
            yield_now().await;
            assert_eq!(began.elapsed(), 2 * MAX_WAIT + rest);
            sleep(rest).await;
            assert_eq!(began.elapsed(), 2 * MAX_WAIT + 2 * rest);
        });
        scheduler.run(connection, || false).await;
    }

    #[tokio::test(start_paused = true)]
    async fn an_evicted_connection_needs_no_permit() {
        let scheduler = overloaded();
        let began = Instant::now();
        scheduler.run(std::future::ready(()), || true).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
