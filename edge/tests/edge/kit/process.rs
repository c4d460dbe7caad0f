//! Edges and stores that run in the background.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_disk::Files;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options};
use tributary_proto::{BootId, EdgeId, ProducerId, Shards};
use tributary_runtime::{Clock, Shutdown};

/// A running service. Dropping it asks the service to stop.
pub(crate) struct Task {
    stop: watch::Sender<bool>,
    running: JoinHandle<()>,
}

/// One start of an edge.
pub(crate) struct EdgeProcess {
    pub(crate) handle: EdgeHandle,
    /// The producer of this start, unless the disk already had another id of the edge.
    pub(crate) producer: ProducerId,
    pub(crate) task: Task,
}

impl Task {
    pub(crate) fn spawn<F>(run: impl FnOnce(Shutdown) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (stop, stopped) = Shutdown::channel();
        Task { stop, running: tokio::spawn(run(stopped)) }
    }

    pub(crate) async fn stop(self) {
        self.stop.send_replace(true);
        self.running.await.expect("the service does not panic");
    }

    /// Ends the service without a shutdown, as a crash does.
    pub(crate) async fn kill(self) {
        self.running.abort();
        assert!(self.running.await.is_err_and(|error| error.is_cancelled()), "it had ended before");
    }
}

impl EdgeProcess {
    pub(crate) async fn start(
        options: Options,
        identity: BootIdentity,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
        shards: Arc<dyn Shards>,
    ) -> Self {
        let producer = ProducerId { edge: identity.edge, boot: identity.boot };
        let opened = Edge::open(options, identity, files, clock, shards).await;
        let (edge, handle) = opened.expect("an edge opens");
        EdgeProcess { handle, producer, task: Task::spawn(|stopped| edge.run(stopped)) }
    }
}

/// The identity of the start `boot` of the edge `edge`.
pub(crate) fn identity(edge: u8, boot: u64) -> BootIdentity {
    BootIdentity { edge: EdgeId([edge; 16]), boot: BootId(boot.to_be_bytes()), seed: 7 }
}
