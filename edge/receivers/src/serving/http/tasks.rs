//! The background tasks of one HTTP/1 connection.

use std::mem;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::serving::catch_panic::catch_panic;
use crate::serving::reject_reason::RejectReason;

/// A set of spawned tasks. [`Tasks::join`] waits for them, and dropping the last handle aborts
/// them.
#[derive(Clone, Default)]
pub(crate) struct Tasks(Arc<Mutex<JoinSet<()>>>);

impl Tasks {
    /// Runs a task to its end, even if the returned future is dropped.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T, RejectReason>> + Send + 'static,
    ) -> Result<T, RejectReason> {
        let (done, result) = oneshot::channel();
        let task = async move {
            let _ = done.send(catch_panic(task).await);
        };
        {
            let mut tasks = self.0.lock();
            // A long-lived connection runs many tasks: remove those that have ended.
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task);
        }
        result.await.unwrap_or(Err(RejectReason::Panic))
    }

    pub(crate) async fn join(self) {
        let mut tasks = mem::take(&mut *self.0.lock());
        while tasks.join_next().await.is_some() {}
    }
}
