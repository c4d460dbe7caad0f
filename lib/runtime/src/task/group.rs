//! Tasks that have one owner, and are stopped together.

use std::future::pending;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::failure::TaskFailure;
use super::handle::{Task, catch_failure};
use crate::{Backoff, Shutdown};

/// The backoff before a task is restarted. It is reset once the task has run for `MAX_BACKOFF`.
/// That is short, since the requests of all tenants may wait for the task meanwhile.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), MAX_BACKOFF);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// The name of the loop that restarts a task.
const RESTARTER: &str = "the supervisor of a restarting task";

/// Tasks that are stopped together. The owner has to await [`failed`](Self::failed),
/// [`join`](Self::join) or [`supervise`](Self::supervise) while they run. Dropping the group
/// cancels them.
///
/// | started with | if it ends by itself | if it panics | when the group stops |
/// |---|---|---|---|
/// | [`spawn`](Self::spawn) | the group fails | the group fails | it is told, and awaited |
/// | [`spawn_endless`](Self::spawn_endless) | the group fails | the group fails | it is cancelled |
/// | [`spawn_finite`](Self::spawn_finite) | nothing happens | the group fails | it is cancelled |
/// | [`spawn_restarting`](Self::spawn_restarting) | it is restarted | it is restarted | it is cancelled |
#[derive(Default)]
pub struct TaskGroup {
    /// The running tasks. This field is dropped first, so that no task mistakes the dropping of
    /// `stop` for a request to stop.
    tasks: FuturesUnordered<Task<()>>,
    stop: watch::Sender<bool>,
    first_failure: watch::Sender<Option<TaskFailure>>,
}

impl TaskGroup {
    /// Starts a task that runs until its shutdown is requested, and then finishes its work.
    pub fn spawn<F>(&mut self, name: &'static str, run: impl FnOnce(Shutdown) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start(name, Lifetime::UntilStopped, Box::pin(run(self.shutdown())));
    }

    /// Starts a task that runs until it is cancelled.
    pub fn spawn_endless(
        &mut self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        self.start(name, Lifetime::UntilStopped, until(self.shutdown(), Box::pin(work)));
    }

    /// Starts a task that may end at any time.
    pub fn spawn_finite(
        &mut self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        self.start(name, Lifetime::Finite, until(self.shutdown(), Box::pin(work)));
    }

    /// Starts a task that runs until it is cancelled. After a failure, `run` starts it again.
    pub fn spawn_restarting<F>(
        &mut self,
        name: &'static str,
        mut run: impl FnMut() -> F + Send + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let restarting = restart_forever(name, Box::new(move || Box::pin(run())));
        self.spawn_endless(RESTARTER, restarting);
    }

    /// Waits for the first failure of a task. The future does not borrow the group, and also learns
    /// of tasks that are started later.
    pub fn failed(&self) -> BoxFuture<'static, TaskFailure> {
        let mut failures = self.first_failure.subscribe();
        Box::pin(async move {
            let found = failures.wait_for(Option::is_some).await.ok().and_then(|seen| seen.clone());
            match found {
                Some(failure) => failure,
                // The group was dropped.
                None => pending().await,
            }
        })
    }

    /// Waits until all tasks have ended, or until one has failed.
    pub async fn join(&mut self) -> Result<(), TaskFailure> {
        while self.outcome().is_ok() && self.tasks.next().await.is_some() {}
        self.outcome()
    }

    /// Stops all tasks and waits until they have ended, also if one has failed. Returns the first
    /// failure, even if it was before this call.
    pub async fn stop(&mut self) -> Result<(), TaskFailure> {
        self.stop.send_replace(true);
        while self.tasks.next().await.is_some() {}
        self.outcome()
    }

    /// Runs `work`, which needs these tasks, and then stops them. As soon as one of them or `work`
    /// fails, the failure is [escalated](TaskFailure::escalate).
    pub async fn supervise(mut self, work: impl Future<Output = Result<(), TaskFailure>>) {
        let mut outcome = tokio::select! {
            biased;
            failure = self.failed() => Err(failure),
            outcome = work => outcome,
        };
        if outcome.is_ok() {
            self.stop.send_replace(true);
            outcome = self.join().await;
        }
        outcome.unwrap_or_else(|failure| failure.escalate());
    }

    fn shutdown(&self) -> Shutdown {
        Shutdown::from_sender(&self.stop)
    }

    fn outcome(&self) -> Result<(), TaskFailure> {
        self.first_failure.borrow().clone().map_or(Ok(()), Err)
    }

    fn start(&mut self, name: &'static str, lifetime: Lifetime, work: BoxFuture<'static, ()>) {
        // Tasks that have ended are forgotten, so that a group with many finite tasks stays small.
        while let Some(Some(_)) = self.tasks.next().now_or_never() {}
        let first_failure = self.first_failure.clone();
        let shutdown = self.shutdown();
        self.tasks.push(Task(tokio::spawn(async move {
            let mut outcome = catch_failure(name, work).await;
            if outcome.is_ok() && lifetime == Lifetime::UntilStopped && !shutdown.is_requested() {
                outcome = Err(TaskFailure::from_early_end(name));
            }
            if let Err(failure) = &outcome {
                first_failure.send_modify(|first| _ = first.get_or_insert_with(|| failure.clone()));
            }
            outcome
        })));
    }
}

/// Whether a task may end by itself.
#[derive(PartialEq)]
enum Lifetime {
    Finite,
    UntilStopped,
}

/// Runs `work`, and cancels it when the shutdown is requested.
fn until(shutdown: Shutdown, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        tokio::select! {
            biased;
            () = shutdown.requested() => {}
            () = work => {}
        }
    })
}

async fn restart_forever(
    name: &'static str,
    mut run: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
) {
    let mut backoff = BACKOFF;
    loop {
        let began = Instant::now();
        if catch_failure(name, run()).await.is_ok() {
            TaskFailure::from_early_end(name);
        }
        if began.elapsed() > MAX_BACKOFF {
            backoff.reset();
        }
        sleep(backoff.next_delay()).await;
    }
}
