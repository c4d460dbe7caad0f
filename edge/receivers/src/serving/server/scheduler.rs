//! Lets connections that use little CPU time run before those that use much.
//!
//! Tokio runs its tasks in the order in which they were woken. A request needs several wakeups: of
//! its connection, of the journal, and of its connection again. With 50 busy connections, each of
//! these would wait for all 50. So a *busy* connection, one that has used more than its allowance of
//! CPU time, waits here for a permit. There are as many permits as threads, which keeps all threads at
//! work and Tokio's queues short.

use std::sync::Arc;
use std::time::Duration;

use futures::{pending, poll};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};
use tributary_platform::thread_cpu_time;

/// The CPU time that a connection may use at once without becoming busy. An SDK's batch of 512 spans
/// takes less.
const BURST: Duration = Duration::from_millis(2);
/// In the long run, a connection may use the elapsed time divided by this: 2.5 % of a CPU.
const ALLOWANCE_DIVISOR: u32 = 40;
/// Beyond this, CPU time is forgotten. So a connection is no longer busy after a second of rest.
const MAX_USAGE: Duration = Duration::from_millis(25);
/// A connection then runs without a permit, so that many quiet connections cannot starve it.
const MAX_WAIT: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Scheduler {
    permits: Arc<Semaphore>,
}

/// The CPU time of a connection that its allowance has not yet made up for.
struct Usage {
    cpu_time: Duration,
    updated: Instant,
}

impl Scheduler {
    pub(super) fn for_this_runtime() -> Self {
        let threads = Handle::current().metrics().num_workers();
        Scheduler { permits: Arc::new(Semaphore::new(threads)) }
    }

    /// Runs a connection to its end. Once it is evicted it needs no permit, since a new connection
    /// waits for its slot.
    pub(super) async fn run(
        self,
        mut connection: impl Future<Output = ()> + Unpin,
        is_evicted: impl Fn() -> bool,
    ) {
        // A new connection begins as a busy one, or a flood would only have to reconnect.
        let mut usage = Usage { cpu_time: MAX_USAGE, updated: Instant::now() };
        loop {
            if usage.is_busy() && !is_evicted() {
                self.await_permit().await;
            }
            let before = thread_cpu_time();
            if poll!(&mut connection).is_ready() {
                return;
            }
            usage.add(thread_cpu_time().saturating_sub(before));
            pending!();
        }
    }

    /// The permit is passed on before the connection is polled. A very large request, which leaves
    /// Tokio's threads, would otherwise hold it all that time.
    async fn await_permit(&self) {
        let _permit = timeout(MAX_WAIT, self.permits.acquire()).await;
        // Tokio now runs its other tasks, and polls the sockets.
        yield_now().await;
    }
}

impl Usage {
    fn add(&mut self, cpu_time: Duration) {
        self.cpu_time = (self.cpu_time + cpu_time).min(MAX_USAGE);
    }

    fn is_busy(&mut self) -> bool {
        let now = Instant::now();
        self.cpu_time = self.cpu_time.saturating_sub((now - self.updated) / ALLOWANCE_DIVISOR);
        self.updated = now;
        self.cpu_time > BURST
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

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
                compute(2 * BURST);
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

    #[tokio::test(start_paused = true)]
    async fn without_a_free_permit_a_connection_is_delayed_only_while_it_is_new_or_busy() {
        let scheduler = Scheduler { permits: Arc::new(Semaphore::new(0)) };
        let rest = Duration::from_secs(1);
        let began = Instant::now();
        let connection = Box::pin(async {
            assert_eq!(began.elapsed(), MAX_WAIT);
            sleep(rest).await;
            assert_eq!(began.elapsed(), MAX_WAIT + rest);
            compute(2 * MAX_USAGE);
            yield_now().await;
            assert_eq!(began.elapsed(), 2 * MAX_WAIT + rest);
            sleep(rest).await;
            assert_eq!(began.elapsed(), 2 * MAX_WAIT + 2 * rest);
        });
        scheduler.run(connection, || false).await;
    }

    #[tokio::test(start_paused = true)]
    async fn an_evicted_connection_needs_no_permit() {
        let scheduler = Scheduler { permits: Arc::new(Semaphore::new(0)) };
        let began = Instant::now();
        scheduler.run(std::future::ready(()), || true).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}
