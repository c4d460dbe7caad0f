//! The tasks of a process, in the order in which they stop.

use tributary_runtime::{TaskFailure, TaskGroup};

#[derive(Default)]
pub(super) struct Stages {
    /// The receivers, the API, and all other tasks that receive requests or data.
    pub(super) input: TaskGroup,
    /// The edges and the forwarder, which deliver what the input has accepted.
    pub(super) edges: TaskGroup,
}

impl Stages {
    /// Waits until a task fails.
    pub(super) async fn failed(&self) -> TaskFailure {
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
