//! The memory that each read of the evaluator has for itself, however much other queries use.

use futures::future::BoxFuture;
use tributary_query::{MemoryCheck, MemoryDenied};

/// Wraps a read, so that its memory is measured and compared with a limit in bytes.
pub type WrapQuery = for<'a> fn(BoxFuture<'a, ()>, usize) -> BoxFuture<'a, ()>;

#[derive(Clone)]
pub(crate) struct OwnMemory {
    pub(crate) wrap: WrapQuery,
    pub(crate) check: MemoryCheck,
    pub(crate) limit_bytes: usize,
}

impl OwnMemory {
    pub(crate) fn unlimited() -> Self {
        OwnMemory { wrap: |read, _| read, check: MemoryCheck::default(), limit_bytes: usize::MAX }
    }

    /// Runs a read, and aborts it with an error if it uses more memory than the limit.
    pub(crate) async fn run<T: Send, E: From<MemoryDenied> + Send>(
        &self,
        read: BoxFuture<'_, Result<T, E>>,
    ) -> Result<T, E> {
        let mut outcome = None;
        let watched = async { outcome = Some(self.check.watch(read).await) };
        (self.wrap)(Box::pin(watched), self.limit_bytes).await;
        outcome.expect("the wrapper runs the read to its end")?
    }
}
