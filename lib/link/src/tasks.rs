//! Tasks that end with their owner. The simulator has no `JoinSet`.

use std::future::Future;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::task::JoinHandle;

#[derive(Default)]
pub(crate) struct Tasks(FuturesUnordered<JoinHandle<()>>);

impl Tasks {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.push(tokio::spawn(task));
    }

    /// Waits until one of the tasks ends. Returns false at once if there are none.
    pub(crate) async fn ended(&mut self) -> bool {
        self.0.next().await.is_some()
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}
