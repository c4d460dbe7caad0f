//! One named task.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::JoinHandle;
use tracing::trace;

use super::failure::TaskFailure;

/// The owner's handle of a running task. Awaiting it gives the task's result or its failure, and
/// dropping it cancels the task.
#[must_use = "the task is cancelled when its handle is dropped"]
pub struct Task<T>(pub(super) JoinHandle<Result<T, TaskFailure>>);

impl<T: Send + 'static> Task<T> {
    /// Starts a task. `name` is a noun phrase for messages, such as "a shard sender".
    pub fn spawn(name: &'static str, work: impl Future<Output = T> + Send + 'static) -> Self {
        // With a boxed future, tokio's code for a task is compiled once for each type of result.
        Task(tokio::spawn(catch_failure(name, Box::pin(work))))
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, TaskFailure>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match ready!(self.0.poll_unpin(context)) {
            Ok(ended) => Poll::Ready(ended),
            // Panics are caught, and only the handle's `drop` cancels the task. So the runtime is
            // shutting down, and is about to drop the owner too.
            Err(_) => Poll::Pending,
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs `work` in the current task, and turns its panic into a failure under `name`. This is for
/// the tasks of a library that spawns them itself.
pub async fn catch_failure<T>(
    name: &'static str,
    work: BoxFuture<'static, T>,
) -> Result<T, TaskFailure>
where
    T: 'static,
{
    #[cfg(all(debug_assertions, not(madsim)))]
    let work = super::injected_panic::add_to(name, work);
    trace!(task = name, "a task has started");
    match AssertUnwindSafe(work).catch_unwind().await {
        Ok(result) => Ok(result),
        // In the simulator a panic has to fail the seed, and no restart may hide it.
        Err(payload) if cfg!(madsim) => resume_unwind(payload),
        Err(payload) => Err(TaskFailure::from_panic(name, &*payload)),
    }
}
