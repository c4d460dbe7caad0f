//! Ends queries that have more memory than they may.
//!
//! The process measures what each query allocates, so nothing has to be declared here. A query only
//! has to ask often enough: [`MemoryCheck::watch`] asks whenever it yields, and no
//! [`SharedHistogram`](crate::SharedHistogram) can be made without asking.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use thiserror::Error;

/// Tells whether the running query may keep its memory, and allocate some more bytes.
#[derive(Clone)]
pub struct MemoryCheck(Arc<Check>);

type Check = dyn Fn(usize) -> Result<(), String> + Send + Sync;

/// The error for a query that is denied the memory that it needs. The text says why.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct MemoryDenied(pub String);

/// The number of bytes that a query needs for each of its points, with its intermediate results.
pub const POINT_BYTES: usize = 16;

impl MemoryCheck {
    /// Creates a check from a function, which gets the number of bytes that are about to be
    /// allocated, and returns the reason if they are denied.
    pub fn new(check: impl Fn(usize) -> Result<(), String> + Send + Sync + 'static) -> Self {
        MemoryCheck(Arc::new(check))
    }

    /// Returns an error if the running query already uses more memory than it may.
    pub fn check(&self) -> Result<(), MemoryDenied> {
        self.check_more(0)
    }

    /// Returns an error if the running query would use more memory than it may after allocating
    /// `bytes` more. Call it before a large allocation.
    pub fn check_more(&self, bytes: usize) -> Result<(), MemoryDenied> {
        (self.0)(bytes).map_err(MemoryDenied)
    }

    /// Runs `work`, and checks the memory each time that it yields, and when it ends.
    pub async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, MemoryDenied> {
        let mut work = pin!(work);
        poll_fn(|context| {
            let progress = work.as_mut().poll(context);
            match self.check() {
                Ok(()) => progress.map(Ok),
                Err(denied) => Poll::Ready(Err(denied)),
            }
        })
        .await
    }
}

impl Default for MemoryCheck {
    /// Returns a check that never denies memory.
    fn default() -> Self {
        MemoryCheck::new(|_| Ok(()))
    }
}

impl fmt::Debug for MemoryCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryCheck")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn work_that_never_asks_ends_at_its_first_yield_beyond_the_limit() {
        let used = Arc::new(AtomicUsize::new(0));
        let measured = used.clone();
        let memory = MemoryCheck::new(move |_| {
            if measured.load(Ordering::Relaxed) > 3 { Err("too much".into()) } else { Ok(()) }
        });
        let work = async {
            for _ in 0..100 {
                used.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
            }
        };
        assert_eq!(memory.watch(work).await, Err(MemoryDenied("too much".into())));
        assert_eq!(used.load(Ordering::Relaxed), 4);
    }
}
