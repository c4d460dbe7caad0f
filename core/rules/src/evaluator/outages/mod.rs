//! What the evaluator does about late edges (decisions 0110 and 0111).
//!
//! ```text
//! an edge is late ─▶ its outage is saved ─▶ its data arrives ─▶ a backfill for each tenant heals it
//!                    rules go on without it
//!                    its tenants get an alert
//! ```
//!
//! An outage is saved before any result that lacks the edge, and is deleted only after the
//! backfills are saved. So it is healed also if the evaluator changes.

mod cut_off;
mod healing;
mod lack;

use tributary_reader::EdgeWatermark;
use tributary_time::{Millis, Timestamp};

pub(super) use self::cut_off::watch_edges;
pub(super) use self::healing::Healer;
pub(super) use self::lack::{as_watermarks, feeds, missing_data, unhealed};
use super::context::Context;
use super::role::Deposed;
use crate::cluster::backfill::OUTAGES;
use crate::cluster::document::pack;

/// How far back the start of an edge's outage is dated at most when it is first noticed. An edge
/// with an older watermark is new, or was not waited for. Older recorded values must not be
/// recomputed, since their raw data may have expired.
const MAX_UNNOTICED: Millis = Millis::from_mins(10);

/// Records an outage for each of the `late` edges, which are late at `time`, and saves the
/// outages if they have changed.
pub(super) async fn note(
    context: &Context,
    late: &[EdgeWatermark],
    time: Timestamp,
) -> Result<(), Deposed> {
    if late.is_empty() {
        return Ok(());
    }
    let mut outages = context.outages.lock().await;
    let mut has_changed = false;
    for edge in late {
        // After a downtime, rules catch up on timestamps that are older than the first note.
        let from = edge.watermark.max(time - MAX_UNNOTICED);
        if outages.get(&edge.edge).is_none_or(|known| from < *known) {
            outages.insert(edge.edge, from);
            has_changed = true;
        }
    }
    if has_changed {
        context.role.save([(OUTAGES.into(), Some(pack(&*outages)))].into()).await?;
    }
    Ok(())
}
