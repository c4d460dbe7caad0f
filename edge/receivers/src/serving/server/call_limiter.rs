//! Limits the concurrent HTTP/2 calls of all connections together.
//!
//! A call holds some kilobytes before the first byte of its body has arrived. With a limit only for
//! each connection, calls that never send a body would fill the memory of an edge.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::serving::options::Limits;

/// The exports that each connection can have whatever the others do. The Collector's exporter makes
/// this many at once by default.
const GUARANTEED_EXPORTS: usize = 10;
/// The other calls of a connection. They get none of the shared ones, because a watch of the health
/// needs no API key, and never ends.
const MAX_OTHER_CALLS: usize = 10;

#[derive(Clone)]
pub(super) struct CallLimiter {
    pub(super) limits: Limits,
    shared: Arc<Semaphore>,
}

/// The calls of one connection.
pub(super) struct ConnectionCalls {
    guaranteed: Arc<Semaphore>,
    shared: Arc<Semaphore>,
    other: Arc<Semaphore>,
}

/// Counts a call against its limit until it is dropped.
pub(super) type CallPermit = OwnedSemaphorePermit;

impl CallLimiter {
    pub(super) fn new(limits: Limits) -> Self {
        CallLimiter { limits, shared: Arc::new(Semaphore::new(limits.shared_calls)) }
    }

    pub(super) fn connect(self) -> ConnectionCalls {
        ConnectionCalls {
            guaranteed: Arc::new(Semaphore::new(GUARANTEED_EXPORTS)),
            shared: self.shared,
            other: Arc::new(Semaphore::new(MAX_OTHER_CALLS)),
        }
    }
}

impl ConnectionCalls {
    /// Admits another call, if there is capacity for it.
    pub(super) fn admit(&self, is_export: bool) -> Option<CallPermit> {
        let take = |calls: &Arc<Semaphore>| calls.clone().try_acquire_owned().ok();
        if is_export {
            take(&self.guaranteed).or_else(|| take(&self.shared))
        } else {
            take(&self.other)
        }
    }
}
