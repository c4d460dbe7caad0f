//! What the evaluator does about late edges and other late data (decisions 0110, 0111, 0142 and 0145).
//!
//! ```text
//! an edge is late ─▶ each tenant saves its outage ─▶ its data arrives ─▶ a backfill heals it
//!                    rules go on without it
//!                    its tenants get an alert
//!                    other edges may take over its name or its services
//!
//! other data is late ─▶ its shard keeps the period ─▶ the tenant reads it ─▶ a backfill heals it
//! ```
//!
//! An outage is saved before any result that lacks the edge, and is deleted only after the
//! backfills are saved. So it is healed also if the evaluator changes.

mod cut_off;
mod handovers;
mod healing;
mod lack;
mod late_data;
mod of_all_tenants;
mod paused;

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tributary_reader::EdgeWatermark;
use tributary_time::{Millis, Timestamp};

pub(super) use self::cut_off::watch_edges;
pub(super) use self::handovers::watch_handovers;
pub(super) use self::healing::Healer;
pub(super) use self::lack::{as_watermarks, feeds, late_edge, missing_data, unhealed};
pub(super) use self::of_all_tenants::{divided, joined};
pub(super) use self::paused::follow_pauses;
use super::context::Context;
use super::role::Deposed;
use crate::cluster::backfill::Outages;
use crate::cluster::document::{Kind, pack};

/// How far back the start of an edge's outage is dated at most when it is first noticed. An edge
/// with an older watermark is new, or was not waited for. Older recorded values must not be
/// recomputed, since their raw data may have expired.
const MAX_UNNOTICED: Millis = Millis::from_mins(10);
/// How often a tenant without outages checks for them, in case it has missed the signal of a short
/// one.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The least pause between two checks of one tenant is this time for each tenant of the core, since
/// all of them check while any edge is late.
const PAUSE_PER_TENANT: Duration = Duration::from_millis(10);

/// Records an outage for each of the `late` edges, which are late at `time`, and saves the
/// outages if they have changed.
pub(super) async fn note(
    context: &Context,
    late: &[EdgeWatermark],
    time: Timestamp,
) -> Result<(), Deposed> {
    if late.is_empty() || context.tenant_rules().files.is_empty() {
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
        save(context, &outages).await?;
    }
    Ok(())
}

/// The time of a tenant's oldest raw data. Earlier results of rules cannot be computed again.
pub(super) fn oldest_raw(context: &Context) -> Timestamp {
    let kept = context.rules.cluster.metadata().tenant_registry.raw_retention(&context.tenant);
    context.now().saturating_sub(Millis::from_duration(kept)).max(Timestamp::EPOCH)
}

async fn save(context: &Context, outages: &Outages) -> Result<(), Deposed> {
    let document = (!outages.is_empty()).then(|| pack(outages));
    context.role.save([(Kind::Outages.key(&context.tenant, ""), document)].into()).await
}

/// Waits for the next check of a tenant's outages: for `interval` while it has any, or while an edge
/// is late.
async fn pause(context: &Context, interval: Duration) {
    pause_at_most(context, interval, IDLE_INTERVAL).await;
}

/// As [`pause`], with another interval for the time without outages.
async fn pause_at_most(context: &Context, interval: Duration, idle_interval: Duration) {
    if context.outages.lock().await.is_empty() {
        let mut has_late_edges = context.resources.has_late_edges.subscribe();
        let _ = timeout(idle_interval, has_late_edges.wait_for(|has_late| *has_late)).await;
    }
    sleep(interval.max(PAUSE_PER_TENANT * context.metrics.tenants.get() as u32)).await;
}

/// The earliest start of each edge's outages.
fn earliest(all: impl IntoIterator<Item = Outages>) -> Outages {
    let mut earliest = Outages::new();
    for (edge, from) in all.into_iter().flatten() {
        let known = earliest.entry(edge).or_insert(from);
        *known = from.min(*known);
    }
    earliest
}
