//! Decides which timestamp a rule group evaluates next, and when.

use tributary_runtime::MAX_CLOCK_OFFSET;
use tributary_time::{Millis, Timestamp};

use super::{GroupTask, SETTLE};
use crate::cluster::backfill::{Backfill, RuleFilter};
use crate::cluster::document::pack;
use crate::cluster::scheduled_group::ScheduledGroup;
use crate::evaluation::Gap;
use crate::evaluator::outages;
use crate::evaluator::readiness::{Absent, PATIENCE, Waiting};

/// How far back a rule group catches up. A backfill records what is older, so that alerts catch up
/// soon.
const CATCH_UP: Millis = Millis::HOUR;
/// How far back the backfill for skipped timestamps goes. A longer gap is more likely a jump of the
/// clock than an outage.
const MAX_BACKFILL: Millis = Millis::from_days(31);

impl GroupTask {
    /// Resets the rule group to the present if its last evaluation lies in the future, because the
    /// cluster's clock was ahead. Otherwise it would wait until that time.
    pub(super) fn return_from_the_future(&mut self) {
        let now = self.context.now();
        let state = &mut self.evaluation.state;
        self.began_at = self.began_at.min(now);
        if state.evaluated_at > Some(now.saturating_add(MAX_CLOCK_OFFSET)) {
            state.rewind(now);
            self.began_at = now;
            self.publish(false, |_| None);
        }
    }

    /// The next timestamp to evaluate. A new rule group begins at once, with the latest past one.
    pub(super) fn next_time(&self) -> Timestamp {
        let group = &self.scheduled.group;
        match self.evaluation.state.evaluated_at {
            Some(evaluated_at) => group.timestamp_at(evaluated_at) + group.interval,
            None => group.timestamp_at(self.began_at - group.query_offset),
        }
    }

    pub(super) fn due_at(&self, time: Timestamp) -> Timestamp {
        time + self.scheduled.group.query_offset
    }

    /// Checks whether a timestamp can be evaluated now. Returns the data that the evaluation will
    /// lack, or `None` if it has to wait.
    pub(super) async fn ready(&self, time: Timestamp) -> Option<Absent> {
        let context = &self.context;
        let due_at = self.due_at(time);
        let is_there =
            |input| context.positions.lock().get(input).is_some_and(|input| input.until >= time);
        if context.now() < due_at + SETTLE || !self.scheduled.inputs.iter().all(is_there) {
            return None;
        }
        let lacked_shards = self.evaluation.state.lacks_shards_since.is_some();
        let since = if lacked_shards { due_at } else { due_at.max(self.began_at) };
        let scheduled = &*self.scheduled;
        let freshness = context.freshness().await;
        let waiting = Waiting {
            time,
            waited: context.now() - since,
            reads_spans: scheduled.reads_spans.contains(&true),
            follows_downtime: self.follows_downtime && context.now() < self.began_at + PATIENCE,
            is_fed_by: &|edge| {
                scheduled
                    .group
                    .rules
                    .iter()
                    .any(|rule| outages::feeds(context, edge, scheduled, rule))
            },
        };
        Absent::at(&waiting, &freshness)
    }

    /// Leaves timestamps that are very old to a backfill.
    pub(super) fn skip_old_timestamps(&mut self) {
        let ScheduledGroup { tenant, file, group, .. } = &*self.scheduled.clone();
        let from = self.next_time();
        let ordered_at = self.context.now();
        let to =
            group.timestamp_at(ordered_at - group.query_offset - CATCH_UP) - 2 * group.interval;
        // The margin keeps a rule group that catches up slowly from ordering one backfill after the
        // other.
        if to < from + CATCH_UP {
            return;
        }
        self.evaluation.state.evaluated_at = Some(to);
        self.add_gap(from, to, "no core evaluated the rules".into());
        let filter =
            RuleFilter { file: file.clone(), group: group.name.clone(), rule: String::new() };
        let from = from.max(group.timestamp_at(to - MAX_BACKFILL));
        let backfill = Backfill { filter, from, to, ordered_at, ..Backfill::default() };
        if group.has_recording_rules() {
            self.unsaved.insert(backfill.key(tenant), Some(pack(&backfill)));
        }
    }

    /// Skips all timestamps that are due, except the latest.
    pub(super) fn skip_due_timestamps(&mut self) {
        let group = self.scheduled.group.clone();
        let from = self.next_time();
        let to = group.timestamp_at(self.context.now() - group.query_offset) - group.interval;
        if from <= to {
            self.evaluation.state.evaluated_at = Some(to);
            self.context.metrics.missed.add(((to - from) / group.interval + 1) as u64);
            self.skipped_at = Some(self.context.now());
            self.add_gap(from, to, Gap::TOO_SLOW.into());
        }
    }
}
