//! A limit on how many shards write rows at one time.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits how many writers of a store work at one time. Edges send batches to all shards together,
/// so all checkpoints are due together too. If they all ran at once, they would take several times
/// the memory of the heads, and all CPU threads.
#[derive(Clone, Debug)]
pub struct WriterPermits {
    free: Arc<Semaphore>,
}

impl WriterPermits {
    pub fn new(writers: usize) -> Self {
        WriterPermits { free: Arc::new(Semaphore::new(writers)) }
    }

    pub(crate) async fn acquire(&self) -> OwnedSemaphorePermit {
        self.free.clone().acquire_owned().await.expect("the semaphore is never closed")
    }
}
