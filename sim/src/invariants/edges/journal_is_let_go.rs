//! Invariant 9: when all batches are acknowledged, an edge buffers nothing, and its journal is
//! trimmed to the records that describe its current state.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_edge::EdgeMetrics;

use crate::invariants::{Violation, violated};

/// Segments are small, so that segments are rolled and trimmed many times in every run.
pub(crate) const SEGMENT_BYTES: u64 = 4 << 10;
/// The last segment, one that is to be closed, and what a batch brings each beyond its length.
const BYTES: u64 = 4 * SEGMENT_BYTES;
/// The edge trims its journal once in each window.
const BOUND: Duration = Duration::from_secs(25);
const GLANCE: Duration = Duration::from_millis(500);

pub(crate) async fn journal_is_let_go(
    region: &str,
    metrics: &EdgeMetrics,
) -> Result<(), Violation> {
    let began = Instant::now();
    loop {
        let open = metrics.open_deltas.get();
        let unacked = metrics.outbox_messages.get();
        let bytes = metrics.journal_bytes.get();
        if (open, unacked) == (0, 0) && bytes <= BYTES {
            return Ok(());
        }
        if began.elapsed() > BOUND {
            let seen = format!(
                "{region} keeps {bytes} bytes for {open} deltas and {unacked} messages in its outbox, {BOUND:?} after \
                 all was healed"
            );
            return violated("the journal is let go of", seen);
        }
        sleep(GLANCE).await;
    }
}
