//! Decides when the data of an outage has arrived, and orders the backfills that heal it and other late
//! data. A tenant has one such backfill at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use tracing::info;
use tributary_proto::EdgeId;
use tributary_store::LatePeriod;
use tributary_time::{Millis, Timestamp};

use super::lack::{as_watermarks, feeds};
use super::late_data::LateDataHealer;
use crate::cluster::backfill::{Backfill, Outages};
use crate::cluster::document::pack;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluator::context::Context;
use crate::evaluator::readiness::late_edges;
use crate::evaluator::resources::POLL_INTERVAL;
use crate::evaluator::role::Deposed;

/// How long an edge has to be back before its outage is healed. If it was down, its clients still
/// have the data of the outage, and retry with a backoff.
const SETTLE: Millis = Millis::from_secs(20);
/// The least amount of backlog that a still lagging edge has to have delivered before the rules are
/// evaluated again for that part of its outage. This cannot wait for the outage to end, since an
/// edge may stay late for good, for example on a link that is too slow.
const MIN_PART: Millis = Millis::from_mins(5);
/// How long the watermark of a late edge has to stand still before a smaller part is healed. The edge was
/// then back only for a moment.
const STILL: Millis = Millis::from_secs(90);
/// How long before an outage its healing begins. The backlog also has the data that was just a little
/// late when the edge was cut off.
const MARGIN: Millis = Millis::from_secs(30);

#[derive(Default)]
pub(in crate::evaluator) struct Healer {
    /// The progress of each edge with a recorded outage.
    edges: BTreeMap<EdgeId, Progress>,
    last_order: Backfill,
}

#[derive(Clone, Copy)]
enum Progress {
    Late {
        watermark: Timestamp,
        /// When the watermark has last changed.
        moved_at: Timestamp,
        /// When the backlog has begun to arrive.
        arriving_since: Option<Timestamp>,
    },
    /// The edge has caught up at this time.
    Back(Timestamp),
}

impl Healer {
    pub(in crate::evaluator) async fn run(context: Arc<Context>) -> Result<(), Deposed> {
        let mut healer = Healer::default();
        let mut late_data = LateDataHealer::new(&context);
        loop {
            let idle_interval = LateDataHealer::read_interval(&context);
            super::pause_at_most(&context, 4 * POLL_INTERVAL, idle_interval).await;
            healer.order(&context).await?;
            let outages = context.outages.lock().await.clone();
            late_data.advance(&context, |period| healer.covers(&outages, period)).await?;
        }
    }

    /// Whether a late period is part of the backlog of one of the `outages`, or of one whose healing was
    /// just ordered.
    fn covers(&self, outages: &Outages, period: &LatePeriod) -> bool {
        let includes = |outages: &Outages| {
            let from = period.edge.and_then(|edge| outages.get(&edge));
            from.is_some_and(|from| from.saturating_sub(MARGIN) <= period.from)
        };
        let order = &self.last_order;
        includes(outages) || (includes(&order.outages) && period.received <= order.ordered_at)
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
        let late = late_edges(&freshness).map(|edge| (edge.edge, edge.watermark)).collect();
        let ordered_at = context.now();
        let metadata = context.rules.cluster.metadata();
        let tenant = &context.tenant;
        // A tenant has only one healing at a time.
        let is_busy = context.rules.healing(tenant).heals();
        let has_to_wait = |edge| is_busy && metadata.feed(edge).includes(tenant);
        let mut outages = context.outages.lock().await;
        let mut due = self.take_due(&mut outages, &late, has_to_wait, ordered_at);
        if due.is_empty() {
            return Ok(());
        }
        // The data of an edge that was removed will never come.
        due.retain(|edge, _| metadata.has_edge_or_source(*edge));
        let loaded = context.tenant_rules();
        context.check_pauses()?;
        let mut order = Backfill { to: ordered_at, ordered_at, ..Backfill::default() };
        for edge in as_watermarks(context, &due) {
            let is_fed = |scheduled: &Arc<ScheduledGroup>| {
                scheduled.group.rules.iter().any(|rule| feeds(context, &edge, scheduled, rule))
            };
            if loaded.groups.iter().any(is_fed) {
                order.outages.insert(edge.edge, edge.watermark);
                info!(%tenant, edge = edge.name, "the rules are evaluated again with the late data of an edge");
            }
        }
        if let Some(from) = order.outages.values().min() {
            order.from =
                from.saturating_sub(MARGIN).min(ordered_at).max(super::oldest_raw(context));
            context.role.save([(order.key(tenant), Some(pack(&order)))].into()).await?;
            self.last_order = order;
        }
        super::save(context, &outages).await
    }

    /// Removes the outages whose data has arrived, and returns them. `late` has the watermarks of
    /// the edges that are late.
    fn take_due(
        &mut self,
        outages: &mut Outages,
        late: &BTreeMap<EdgeId, Timestamp>,
        has_to_wait: impl Fn(EdgeId) -> bool,
        now: Timestamp,
    ) -> Outages {
        let mut due = Outages::new();
        let before = std::mem::take(&mut self.edges);
        for (&edge, from) in &mut *outages {
            let progress = Progress::after(before.get(&edge), late.get(&edge).copied(), *from, now);
            if progress.is_due(*from, now) && !has_to_wait(edge) {
                due.insert(edge, *from);
                let Progress::Late { watermark, .. } = progress else { continue };
                *from = watermark;
            }
            self.edges.insert(edge, progress);
        }
        outages.retain(|edge, _| self.edges.contains_key(edge));
        due
    }
}

impl Progress {
    /// `watermark` is that of an edge that is still late, and `from` the start of its outage.
    fn after(
        before: Option<&Progress>,
        watermark: Option<Timestamp>,
        from: Timestamp,
        now: Timestamp,
    ) -> Self {
        let Some(watermark) = watermark else {
            return match before {
                Some(back @ Progress::Back(_)) => *back,
                _ => Progress::Back(now),
            };
        };
        let arriving = (watermark > from).then_some(now);
        match before {
            Some(&Progress::Late { watermark: last, moved_at, arriving_since }) => Progress::Late {
                watermark,
                moved_at: if last == watermark { moved_at } else { now },
                arriving_since: arriving_since.or(arriving),
            },
            _ => Progress::Late { watermark, moved_at: now, arriving_since: arriving },
        }
    }

    /// Whether the data that has arrived for an outage that began at `from` has to be healed now.
    fn is_due(self, from: Timestamp, now: Timestamp) -> bool {
        match self {
            Progress::Back(since) => !(Millis::ZERO..SETTLE).contains(&(now - since)),
            Progress::Late { watermark, moved_at, arriving_since } => {
                // Each backfill goes to the present. So while a backlog arrives, the next one is at
                // most half as long.
                let missing = now.saturating_since(watermark);
                let is_large = watermark.saturating_since(from) >= missing.max(MIN_PART);
                let has_stopped = now - moved_at >= STILL;
                // A backlog that arrives quickly needs only one healing.
                let has_lasted = arriving_since.is_some_and(|since| now - since >= SETTLE);
                watermark > from && has_lasted && (is_large || has_stopped)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_of_an_hour_is_healed_in_halves_and_once_more_when_the_edge_is_back() {
        let edge = EdgeId([1; 16]);
        let mut healer = Healer::default();
        let mut outages = Outages::from([(edge, Timestamp::EPOCH)]);
        let mut ordered = Vec::new();
        for second in 3600..3700 {
            // A minute of the backlog arrives in each second.
            let watermark = 60 * (second - 3600);
            let late = (watermark < second).then_some((edge, Timestamp::from_secs(watermark)));
            let due = healer.take_due(
                &mut outages,
                &late.into_iter().collect(),
                |_| false,
                Timestamp::from_secs(second),
            );
            ordered.extend(due.values().map(|from| (second, from.as_secs() / 60)));
        }
        assert_eq!(ordered, [(3631, 0), (3646, 31), (3654, 46), (3659, 54), (3682, 59)]);
        assert!(outages.is_empty());
    }

    #[test]
    fn backlog_of_an_edge_that_is_cut_off_again_is_healed_meanwhile() {
        let edge = EdgeId([1; 16]);
        let mut healer = Healer::default();
        let mut outages = Outages::from([(edge, Timestamp::EPOCH)]);
        let is_due = |second: &i64| {
            let watermark = Timestamp::from_secs(if *second < 200 { 0 } else { 180 });
            let now = Timestamp::from_secs(*second);
            !healer.take_due(&mut outages, &[(edge, watermark)].into(), |_| false, now).is_empty()
        };
        assert_eq!((30..900).filter(is_due).collect::<Vec<_>>(), [290]);
    }
}
