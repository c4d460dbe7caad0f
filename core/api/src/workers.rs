//! Threads for work that may compute for long: queries and rules.
//!
//! The kernel gives each thread its share of the processors. So the main runtime, which serves
//! `/health`, takes spans and runs Raft, never waits for such work to yield.

use std::io;
use std::panic::resume_unwind;

use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;

/// A pool of threads for CPU-heavy work. The default has no threads of its own, and runs all work
/// on the runtime of its caller.
#[derive(Clone, Debug, Default)]
pub struct Workers(Option<Handle>);

impl Workers {
    /// Starts a pool of worker threads. They last as long as the process, since a connection to
    /// another core that is opened on them is still needed after the work has ended. With a `nice`
    /// value above 0, they get less of a busy processor than other threads, on Linux.
    pub fn start(name: &str, threads: usize, nice: i32) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .thread_name(name)
            .worker_threads(threads)
            .max_blocking_threads(64)
            .thread_keep_alive(tributary_memory::IDLE_THREAD_LIFETIME)
            .on_thread_start(move || tributary_platform::lower_thread_priority(nice))
            .on_thread_park(tributary_memory::release_thread_pages)
            .enable_all()
            .build()?;
        Ok(Workers(Some(Box::leak(Box::new(runtime)).handle().clone())))
    }

    /// Runs `work` on these threads. It is cancelled if the returned future is dropped, and its
    /// panic becomes the caller's.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.0.clone().unwrap_or_else(Handle::current));
        match task.join_next().await.expect("it has one task") {
            Ok(outcome) => outcome,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::task::spawn_blocking;
    use tokio::time::timeout;

    use super::*;

    /// By default, tokio keeps an idle thread for ten seconds.
    #[tokio::test]
    async fn a_thread_for_blocking_work_ends_soon_after_its_work() {
        thread_local! {
            static ALIVE: Cell<Option<oneshot::Sender<()>>> = const { Cell::new(None) };
        }
        let (alive, ended) = oneshot::channel();
        let workers = Workers::start("test", 1, 0).unwrap();
        workers.run(async { spawn_blocking(|| ALIVE.set(Some(alive))).await }).await.unwrap();
        assert!(timeout(Duration::from_secs(5), ended).await.is_ok());
    }
}
