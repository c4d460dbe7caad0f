//! The first damage found in a shard's data, by a query or by the writer. The shard's task then
//! marks the shard failed.

use std::sync::Arc;

use tokio::sync::watch;
use tributary_disk::{DiskError, ErrorKind};

/// A slot for the first error that reported damaged data in a shard. The shard's task, its writer
/// and the views of queries share it.
#[derive(Clone)]
pub(crate) struct Damage(Arc<watch::Sender<Option<DiskError>>>);

impl Default for Damage {
    fn default() -> Self {
        Damage(Arc::new(watch::Sender::new(None)))
    }
}

impl Damage {
    /// Records an error if it is the first that reports damaged data, and returns it.
    pub(crate) fn note(&self, error: DiskError) -> DiskError {
        if error.kind == ErrorKind::Corrupt {
            self.0.send_if_modified(|found| {
                let is_first = found.is_none();
                found.get_or_insert_with(|| error.clone());
                is_first
            });
        }
        error
    }

    /// Waits until damage is found.
    pub(crate) async fn found(&self) -> DiskError {
        let mut watching = self.0.subscribe();
        let found = watching.wait_for(Option::is_some).await;
        found
            .ok()
            .and_then(|found| found.clone())
            .expect("`self` holds the sender, and the value is set")
    }
}
