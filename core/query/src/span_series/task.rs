//! The tasks on which shards are read.

use std::sync::Arc;

use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tracing::Instrument;

use super::Options;
use crate::source::SourceError;

/// Starts `work` at once, on a task of its own. The task ends if the returned future is dropped, as
/// when a query is cancelled, and if the query has too much memory. It runs in the caller's
/// span, so that its work is part of the query's report.
pub(super) fn spawn<T: Send + 'static>(
    options: &Options,
    work: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Result<T, SourceError>> {
    let (send, receive) = oneshot::channel();
    let memory = options.memory.clone();
    let work = work.in_current_span();
    let task = tokio::spawn((options.wrap_task)(Box::pin(async move {
        // The query may have ended meanwhile.
        let _ = send.send(memory.watch(work).await);
    })));
    let abort = AbortOnDrop(task.abort_handle());
    async move {
        let _abort = abort;
        Ok(receive.await.map_err(|_| SourceError::Store("a reading task ended".into()))??)
    }
}

/// Runs `work` for each item on up to so many tasks, and returns the results in any order. The
/// first error ends all tasks.
pub(super) async fn map<I, T, W>(
    options: &Options,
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
        return options.memory.watch(Box::pin(take_items())).await?;
    }
    let running = (0..tasks).map(|_| {
        let task = spawn(options, take_items());
        async move { task.await? }
    });
    Ok(try_join_all(Vec::from_iter(running)).await?.into_iter().flatten().collect())
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
