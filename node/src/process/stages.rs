//! The tasks of a process, in the order in which they stop.

use tributary_core::{Stage, TaskFailure};

#[derive(Default)]
pub(super) struct Stages {
    /// The receivers, the API, and all other tasks that receive requests or data.
    pub(super) input: Stage,
    /// The edges and the forwarder, which deliver what the input has accepted.
    pub(super) edges: Stage,
}

impl Stages {
    /// Waits until a task ends unexpectedly.
    pub(super) async fn failed(&mut self) -> TaskFailure {
        tokio::select! {
            failure = self.input.failed() => failure,
            failure = self.edges.failed() => failure,
        }
    }

    /// Stops both stages, even if the first fails.
    pub(super) async fn stop(&mut self) -> Result<(), TaskFailure> {
        let input = self.input.stop().await;
        input.and(self.edges.stop().await)
    }
}
