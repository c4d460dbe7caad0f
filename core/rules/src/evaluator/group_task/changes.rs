//! Applies the changes that other tasks request of a rule group, and keeps the versions of its rules.

use std::sync::Arc;

use tributary_proto::link::Levels;
use tributary_time::Timestamp;

use super::GroupTask;
use crate::cluster::SLO_FILE;
use crate::cluster::document::pack;
use crate::cluster::versions::RuleVersions;
use crate::evaluation::Correction;
use crate::evaluator::context::{GroupChange, GroupRequest};
use crate::evaluator::outages;
use crate::evaluator::role::Deposed;

impl GroupTask {
    pub(super) async fn apply(&mut self, request: GroupRequest) -> Result<(), Deposed> {
        let before = self.evaluation.state.clone();
        match request.change {
            GroupChange::Alerts { rule, name, correction } => self.correct(rule, &name, correction),
            GroupChange::Gap(gap) => {
                self.evaluation.state.add_gap(gap, self.scheduled.group.interval);
            }
            GroupChange::Backfilled { group, rule, range } => {
                self.change_versions(|versions| versions.apply(&group, rule, range));
            }
        }
        if self.evaluation.state != before || !self.unsaved.is_empty() {
            self.save().await?;
            self.notify();
        }
        let _ = request.saved.send(());
        Ok(())
    }

    /// Records that the present rules are those of the timestamps from `time` on.
    pub(super) fn follow_edits(&mut self, time: Timestamp) {
        let group = self.scheduled.group.clone();
        if self.versioned.as_ref().is_none_or(|known| !Arc::ptr_eq(known, &group))
            && self.change_versions(|versions| versions.follow(&group, time))
        {
            self.versioned = Some(group);
        }
    }

    /// Changes the versions, which are then saved with the next state. Returns false if the cluster
    /// keeps none yet.
    fn change_versions(&mut self, change: impl FnOnce(&mut RuleVersions)) -> bool {
        let context = &self.context;
        if context.rules.cluster.membership().level < Levels::LATE_PERIODS {
            return false;
        }
        let mut versions = context.rules.versions(&self.scheduled);
        change(&mut versions);
        versions.limit(outages::oldest_raw(context));
        let key = RuleVersions::key(&self.scheduled.key);
        let packed = pack(&versions);
        if context.rules.cluster.rule_states().states.get(&key) != Some(&packed) {
            self.unsaved.insert(key, Some(packed));
        }
        true
    }

    /// Changes the alerts of a rule that a backfill has evaluated again. If the rule has got other
    /// labels since, and with them another id, its past alerts go to the first rule of its name.
    fn correct(&mut self, id: u64, name: &str, mut correction: Correction) {
        let states = &mut self.evaluation.state.rules;
        let now = self.context.now();
        if let Some(state) = states.get_mut(&id) {
            // The rule that covers a service's SLO changes when other services come and go.
            let created_at = state.first_evaluated_at.filter(|_| self.scheduled.file != SLO_FILE);
            return correction.apply(state, created_at.unwrap_or(Timestamp::MIN), now);
        }
        let mut rules = self.scheduled.group.rules.iter();
        let successor = rules.find(|rule| rule.name == name && rule.alerting.is_some());
        if let Some(state) = successor.and_then(|rule| states.get_mut(&rule.id)) {
            correction.present = None;
            correction.apply(state, Timestamp::MIN, now);
        }
    }
}
