//! Limits the concurrent HTTP/2 calls of all connections together.
//!
//! A call holds some kilobytes before the first byte of its body has arrived. With a limit only for
//! each connection, calls that never send a body would fill the memory of an edge.

use tributary_runtime::{Budget, Permit};

use crate::metrics::ReceiverMetrics;
use crate::serving::options::Limits;

/// The number of concurrent exports that each connection is guaranteed. The Collector's exporter
/// makes this many at once by default.
const GUARANTEED_EXPORTS: usize = 10;
/// The maximum number of a connection's concurrent calls that are no exports. They get none of the
/// shared slots, because a health watch needs no API key, and never ends.
const MAX_OTHER_CALLS: usize = 10;

#[derive(Clone)]
pub(super) struct CallLimiter {
    pub(super) limits: Limits,
    shared: Budget,
}

/// The slots for the concurrent calls of one connection.
pub(super) struct ConnectionCalls {
    guaranteed: Budget,
    shared: Budget,
    other: Budget,
}

impl CallLimiter {
    pub(super) fn new(limits: Limits, metrics: &ReceiverMetrics) -> Self {
        let shared = Budget::with_metrics(limits.shared_calls, metrics.shared_calls.clone());
        CallLimiter { limits, shared }
    }

    pub(super) fn connect(self) -> ConnectionCalls {
        ConnectionCalls {
            guaranteed: Budget::new(GUARANTEED_EXPORTS),
            shared: self.shared,
            other: Budget::new(MAX_OTHER_CALLS),
        }
    }
}

impl ConnectionCalls {
    /// Admits another call, if there is capacity for it.
    pub(super) fn admit(&self, is_export: bool) -> Option<Permit> {
        if is_export {
            self.guaranteed.try_acquire(1).or_else(|| self.shared.try_acquire(1))
        } else {
            self.other.try_acquire(1)
        }
    }
}
