//! Stages of shutdown. Tasks stop in the order of the data path: first those that receive data, last the store.

use anyhow::{Result, anyhow};
use axum::Router;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tributary_http as http;
use tributary_link::tcp::TlsPolicy;
use tributary_proto::Shutdown;

/// Tasks that are stopped together. Stopping waits until all of them have ended.
pub(crate) struct Stage {
    stop: watch::Sender<bool>,
    tasks: JoinSet<&'static str>,
}

impl Stage {
    pub(crate) fn new() -> Self {
        Stage { stop: watch::Sender::new(false), tasks: JoinSet::new() }
    }

    /// Starts a task. It must run until its shutdown is requested: ending earlier is a failure.
    pub(crate) fn spawn<F>(&mut self, name: &'static str, run: impl FnOnce(Shutdown) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let task = run(Shutdown::from_sender(&self.stop));
        self.tasks.spawn(async move {
            task.await;
            name
        });
    }

    /// Starts a task that is cancelled when the stage stops. Ending earlier is a failure.
    pub(crate) fn spawn_endless(
        &mut self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn(name, |shutdown| async move {
            tokio::select! {
                () = task => {}
                () = shutdown.requested() => {}
            }
        });
    }

    /// Starts a task that may end at any time. It is cancelled if the stage stops first.
    pub(crate) fn spawn_finite(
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

    /// Starts an HTTP/1 server.
    pub(crate) fn serve(
        &mut self,
        name: &'static str,
        listeners: Vec<TcpListener>,
        router: Router,
        tls: TlsPolicy,
    ) {
        let options = http::Options { tls, ..http::Options::default() };
        self.spawn(name, |shutdown| http::serve(listeners, router, options, shutdown));
    }

    /// Waits until a task fails, that is, until it ends before the stage is stopped.
    pub(crate) async fn failed(&mut self) -> anyhow::Error {
        match self.tasks.join_next().await {
            Some(Ok(name)) => anyhow!("{name} ended unexpectedly; see the log"),
            Some(Err(panic)) => anyhow!("a task failed: {panic}"),
            // A stage without tasks cannot fail.
            None => std::future::pending().await,
        }
    }

    pub(crate) async fn stop(mut self) -> Result<()> {
        self.stop.send_replace(true);
        let mut stopped = Ok(());
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(panic) = ended {
                stopped = Err(anyhow!("a task failed while it stopped: {panic}"));
            }
        }
        stopped
    }
}
