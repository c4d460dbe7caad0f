//! The tasks on which shards are read.

use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use super::Options;
use crate::source::SourceError;

/// Starts `work` at once, on a task of its own. The task ends if the returned future is dropped, as
/// when a query is cancelled, and if the query has too much memory.
pub(super) fn spawn<T: Send + 'static>(
    options: &Options,
    work: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = Result<T, SourceError>> {
    let (send, receive) = oneshot::channel();
    let memory = options.memory.clone();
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

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
