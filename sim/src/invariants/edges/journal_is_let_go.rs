//! Invariant 9: when all batches are acknowledged, an edge buffers nothing, and its journal is
//! trimmed to the records that describe its current state.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_edge::EdgeMetrics;

use crate::invariants::{Violation, violated};

/// The size of a segment of an edge's journal. It is small, so that segments are rolled and trimmed
/// many times in every simulation.
pub(crate) const SEGMENT_BYTES: u64 = 4 << 10;
/// The most that a trimmed journal may keep: the last segment, one that is about to be closed, and
/// as much again for the writes that overshoot their size.
const BYTES: u64 = 4 * SEGMENT_BYTES;
/// How long an edge may take to trim its journal. It trims once in each window.
const BOUND: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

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
        sleep(POLL_INTERVAL).await;
    }
}
