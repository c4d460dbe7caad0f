//! Limits the concurrent HTTP/2 calls of all connections together.
//!
//! A call holds some kilobytes before the first byte of its body has arrived. With a limit only for
//! each connection, calls that never send a body would fill the memory of an edge.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::serving::options::Limits;

/// The calls that each connection can have whatever the others do. The Collector's exporter makes
/// this many at once by default.
const GUARANTEED_CALLS: usize = 10;

#[derive(Clone)]
pub(super) struct CallLimiter {
    pub(super) limits: Limits,
    shared: Arc<Semaphore>,
}

/// Counts a call against the limit until it is dropped.
pub(super) struct CallPermit {
    _shared: Option<OwnedSemaphorePermit>,
}

impl CallLimiter {
    pub(super) fn new(limits: Limits) -> Self {
        CallLimiter { limits, shared: Arc::new(Semaphore::new(limits.shared_calls)) }
    }

    /// Admits another call of a connection that has `running` calls, if there is room for it.
    pub(super) fn admit(&self, running: usize, is_export: bool) -> Option<CallPermit> {
        if running < GUARANTEED_CALLS {
            return Some(CallPermit { _shared: None });
        }
        // A watch of the health needs no API key, and never ends.
        if !is_export {
            return None;
        }
        let shared = self.shared.clone().try_acquire_owned().ok()?;
        Some(CallPermit { _shared: Some(shared) })
    }
}
