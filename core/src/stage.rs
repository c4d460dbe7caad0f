//! Stages of shutdown. Tasks stop in the order of the data path: first those that receive data,
//! last the store.

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};
use tributary_runtime::Shutdown;

#[derive(Debug, Error)]
pub enum TaskFailure {
    #[error("{0} ended unexpectedly; see the log")]
    Ended(&'static str),
    #[error("a task failed: {0}")]
    Panicked(JoinError),
}

/// Tasks that are stopped together. Stopping waits until all of them have ended.
#[derive(Default)]
pub struct Stage {
    stop: watch::Sender<bool>,
    tasks: FuturesUnordered<JoinHandle<&'static str>>,
}

impl Stage {
    /// Starts a task. It must run until its shutdown is requested: ending earlier is a failure.
    pub fn spawn<F>(&mut self, name: &'static str, run: impl FnOnce(Shutdown) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(run(Shutdown::from_sender(&self.stop))));
    }

    /// Is not generic, so that tokio's code for a task is compiled once for all of them.
    fn spawn_boxed(&mut self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.tasks.push(tokio::spawn(async move {
            task.await;
            name
        }));
    }

    /// Starts a task that is cancelled when the stage stops. Ending earlier is a failure.
    pub fn spawn_endless(
        &mut self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let task = Box::pin(task);
        self.spawn(name, |shutdown| async move {
            tokio::select! {
                () = task => {}
                () = shutdown.requested() => {}
            }
        });
    }

    /// Starts a task that may end at any time. It is cancelled if the stage stops first.
    pub fn spawn_finite(
        &mut self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let task = Box::pin(task);
        self.spawn_endless(name, async move {
            task.await;
            std::future::pending::<()>().await;
        });
    }

    /// Waits until a task fails, that is, until it ends before the stage is stopped.
    pub async fn failed(&mut self) -> TaskFailure {
        match self.tasks.next().await {
            Some(Ok(name)) => TaskFailure::Ended(name),
            Some(Err(panic)) => TaskFailure::Panicked(panic),
            // A stage without tasks cannot fail.
            None => std::future::pending().await,
        }
    }

    pub async fn stop(&mut self) -> Result<(), TaskFailure> {
        self.stop.send_replace(true);
        let mut stopped = Ok(());
        while let Some(ended) = self.tasks.next().await {
            if let Err(panic) = ended {
                stopped = Err(TaskFailure::Panicked(panic));
            }
        }
        stopped
    }
}
