//! Responses that the protocol does not allow. Each one is a bug, or comes from a node of another
//! release.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::error;
use tributary_runtime::{Metric, metric_specs};

metric_specs! {
    /// Invalid responses that this node received from cores. Any increase means a bug or
    /// incompatible releases, and the log names the core.
    Counter "tributary_link_protocol_errors_total" => ERRORS;
}

/// Logs and counts the protocol errors on all links of a node. Clones share one count.
#[derive(Clone, Default)]
pub struct ProtocolErrors(Arc<Mutex<Reported>>);

#[derive(Default)]
struct Reported {
    count: u64,
    first: Option<String>,
    logged_at: Option<Instant>,
}

/// The shortest time between two lines in the log. A failed request is repeated several times a
/// second.
const LOG_EVERY: Duration = Duration::from_secs(10);

impl ProtocolErrors {
    /// Records that the core at `address` has violated the protocol.
    pub fn report(&self, address: &str, what: &str) {
        let mut reported = self.0.lock();
        reported.count += 1;
        reported.first.get_or_insert_with(|| format!("{address}: {what}"));
        if reported.logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            reported.logged_at = Some(Instant::now());
            error!(
                address,
                total = reported.count,
                "protocol error: {what}. Run the same release on all nodes; if you do, please report this as a bug"
            );
        }
    }

    /// The description of the first error, if there was one.
    pub fn first(&self) -> Option<String> {
        self.0.lock().first.clone()
    }

    pub fn collect(&self) -> Vec<Metric> {
        vec![ERRORS.with_value(&[], self.0.lock().count as f64)]
    }
}
