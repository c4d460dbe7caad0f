//! The tasks on which shards are read.

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tracing::Instrument;
use tributary_query::source::SourceError;

use crate::limits::Limits;

/// Starts `work` immediately, on a task of its own. The task is aborted if the returned future is
/// dropped, as when a query is cancelled, or if the query exceeds its memory limit. It runs in the
/// caller's tracing span, so that its work is part of the query's report.
pub(crate) fn spawn<T: Send + 'static>(
    limits: &Limits,
    work: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Result<T, SourceError>> {
    let (send, receive) = oneshot::channel();
    let memory = limits.memory.clone();
    let work = work.in_current_span();
    let mut task: BoxFuture<'static, ()> = Box::pin(async move {
        // The query may have ended meanwhile.
        let _ = send.send(memory.watch(work).await);
    });
    if let Some(accounting) = &limits.accounting {
        task = accounting.count_task(task);
    }
    let task = tokio::spawn(task);
    let abort = AbortOnDrop(task.abort_handle());
    async move {
        let _abort = abort;
        Ok(receive.await.map_err(|_| SourceError::Store("a reading task ended".into()))??)
    }
}

/// Runs `work` for each item on at most `tasks` tasks, and returns the results in any order. The
/// first error aborts all tasks.
pub(crate) async fn map<I, T, W>(
    limits: &Limits,
    tasks: usize,
    items: Vec<I>,
    work: impl Fn(I) -> W + Send + Sync + 'static,
) -> Result<Vec<T>, SourceError>
where
    I: Send + 'static,
    T: Send + 'static,
    W: Future<Output = Result<T, SourceError>> + Send,
{
    let tasks = tasks.min(items.len());
    let shared = Arc::new((Mutex::new(items.into_iter()), work));
    let take_items = || {
        let shared = Arc::clone(&shared);
        async move {
            let (items, work) = &*shared;
            let mut results = Vec::new();
            loop {
                let Some(item) = items.lock().next() else { return Ok::<_, SourceError>(results) };
                if !results.is_empty() {
                    // Reading from memory never waits, so let other tasks run here.
                    tokio::task::yield_now().await;
                }
                results.push(work(item).await?);
            }
        }
    };
    if tasks <= 1 {
        // Waking another thread costs more than a small read.
        return limits.memory.watch(Box::pin(take_items())).await?;
    }
    let mut running = Vec::with_capacity(tasks);
    for _ in 0..tasks {
        let task = spawn(limits, take_items());
        running.push(async move { task.await? });
    }
    Ok(try_join_all(running).await?.into_iter().flatten().collect())
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
