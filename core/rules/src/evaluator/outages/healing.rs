//! Decides when the data of an outage has arrived, and orders the backfills that heal it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::sleep;
use tracing::info;
use tributary_metadata::DocumentChanges;
use tributary_proto::EdgeId;

use super::lack::{as_watermarks, feeds};
use crate::cluster::backfill::{Backfill, OUTAGES, Outages};
use crate::cluster::document::pack;
use crate::evaluator::context::{Context, POLL_INTERVAL};
use crate::evaluator::readiness::late_edges;
use crate::evaluator::role::Deposed;

/// How long an edge has to be back before its outage is healed. If it was down, its clients still
/// have the data of the outage, and retry with a backoff.
const SETTLE_MS: i64 = 20_000;
/// The shortest part in which the outage of an edge that is still late is healed. An edge may stay
/// late for good, for example on a link that is too slow.
const MIN_PART_MS: i64 = 5 * 60_000;

#[derive(Default)]
pub(in crate::evaluator) struct Healer {
    /// Since when the edges that have an outage are no longer late.
    back_since_ms: BTreeMap<EdgeId, i64>,
}

impl Healer {
    pub(in crate::evaluator) async fn run(context: Arc<Context>) -> Result<(), Deposed> {
        let mut healer = Healer::default();
        loop {
            sleep(4 * POLL_INTERVAL).await;
            healer.order(&context).await?;
        }
    }

    /// Orders the backfills that are due.
    async fn order(&mut self, context: &Context) -> Result<(), Deposed> {
        if context.outages.lock().await.is_empty() {
            return Ok(());
        }
        let freshness = context.freshness().await;
        if !freshness.has_all_shards {
            return Ok(());
        }
        let late = late_edges(&freshness).map(|edge| (edge.edge, edge.watermark_ms)).collect();
        let ordered_ms = context.now_ms();
        let metadata = context.rules.cluster.metadata();
        let catalogue = context.catalogue.borrow().clone();
        // Each tenant has only one healing at a time.
        let busy: Vec<_> =
            catalogue.tenants().filter(|tenant| context.rules.healing(tenant).heals()).collect();
        let has_to_wait = |edge| busy.iter().any(|tenant| metadata.feed(edge).includes(tenant));
        let mut outages = context.outages.lock().await;
        let mut due = self.take_due(&mut outages, &late, has_to_wait, ordered_ms);
        if due.is_empty() {
            return Ok(());
        }
        // The data of an edge that was removed will never come.
        due.retain(|edge, _| metadata.edges.contains_key(&edge.to_string()));
        let mut orders = BTreeMap::<_, Backfill>::new();
        for edge in as_watermarks(context, &due) {
            for scheduled in catalogue.groups() {
                if scheduled.group.rules.iter().any(|rule| feeds(context, &edge, scheduled, rule)) {
                    orders
                        .entry(&scheduled.tenant)
                        .or_default()
                        .outages
                        .insert(edge.edge, edge.watermark_ms);
                }
            }
            info!(edge = edge.name, "the rules are evaluated again with the late data of an edge");
        }
        let mut changes = DocumentChanges::new();
        for (tenant, order) in orders {
            let from_ms = order.outages.values().copied().fold(ordered_ms, i64::min);
            // Older values were recorded from data that has expired.
            let kept = metadata.tenant_registry.raw_retention(tenant);
            let from_ms = from_ms.max(ordered_ms - kept.as_millis().min(ordered_ms as u128) as i64);
            let order = Backfill { from_ms, to_ms: ordered_ms, ordered_ms, ..order };
            changes.insert(order.key(tenant), Some(pack(&order)));
        }
        context.role.save(changes).await?;
        let left = (!outages.is_empty()).then(|| pack(&*outages));
        context.role.save([(OUTAGES.into(), left)].into()).await
    }

    /// Removes the outages whose data has arrived, and returns them. `late` has the watermarks of
    /// the edges that are late.
    fn take_due(
        &mut self,
        outages: &mut Outages,
        late: &BTreeMap<EdgeId, i64>,
        has_to_wait: impl Fn(EdgeId) -> bool,
        now_ms: i64,
    ) -> Outages {
        let mut due = Outages::new();
        outages.retain(|edge, from_ms| match late.get(edge) {
            Some(&watermark_ms) => {
                self.back_since_ms.remove(edge);
                // Each backfill goes to the present. So while a backlog arrives, the next one is at
                // most half as long.
                let missing_ms = now_ms.saturating_sub(watermark_ms);
                if watermark_ms.saturating_sub(*from_ms) >= missing_ms.max(MIN_PART_MS)
                    && !has_to_wait(*edge)
                {
                    due.insert(*edge, std::mem::replace(from_ms, watermark_ms));
                }
                true
            }
            None => {
                let since_ms = *self.back_since_ms.entry(*edge).or_insert(now_ms);
                let stays = (0..SETTLE_MS).contains(&(now_ms - since_ms)) || has_to_wait(*edge);
                if !stays {
                    self.back_since_ms.remove(edge);
                    due.insert(*edge, *from_ms);
                }
                stays
            }
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_of_an_hour_is_healed_in_halves_and_once_more_when_the_edge_is_back() {
        let edge = EdgeId([1; 16]);
        let mut healer = Healer::default();
        let mut outages = Outages::from([(edge, 0)]);
        let mut ordered = Vec::new();
        for second in 3600..3700 {
            // A minute of the backlog arrives in each second.
            let watermark = 60 * (second - 3600);
            let late = (watermark < second).then_some((edge, 1000 * watermark));
            let due = healer.take_due(
                &mut outages,
                &late.into_iter().collect(),
                |_| false,
                1000 * second,
            );
            ordered.extend(due.values().map(|from_ms| (second, from_ms / 60_000)));
        }
        assert_eq!(ordered, [(3631, 0), (3646, 31), (3654, 46), (3659, 54), (3682, 59)]);
        assert!(outages.is_empty());
    }
}
