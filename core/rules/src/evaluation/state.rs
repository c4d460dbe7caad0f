//! The state of a rule group that the cluster keeps between two evaluations.

use std::collections::BTreeMap;

use tributary_time::{Millis, Timestamp};

use super::alert::Alert;
use crate::definition::Rule;

/// The largest number of gaps in its recorded series that a rule group remembers. Above it, the
/// oldest two are merged.
const MAX_GAPS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupState {
    /// The last timestamp that was evaluated.
    pub evaluated_at: Option<Timestamp>,
    /// The duration of the last evaluation.
    pub seconds: f32,
    pub gaps: Vec<Gap>,
    pub(crate) rules: BTreeMap<u64, RuleState>,
    /// The time since which some shards could not be read.
    pub(crate) lacks_shards_since: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RuleState {
    pub alerts: Vec<Alert>,
    pub error: Option<String>,
    /// Why the last result may be wrong or incomplete, or its alerts may not have been sent.
    pub warnings: Vec<String>,
    /// The number of series that the query has returned last.
    pub results: u64,
    /// The edges without whose data the rule was evaluated.
    pub late_edges: Vec<String>,
    pub seconds: f32,
    /// The time of the rule's first evaluation. Only alerting rules have it, unless release 0.1.0
    /// has written their state.
    pub first_evaluated_at: Option<Timestamp>,
}

/// Timestamps whose recorded values are missing, or come from incomplete data. Both ends are
/// included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub from: Timestamp,
    pub to: Timestamp,
    /// The reason for the gap. It continues the sentence "… because".
    pub reason: String,
    /// When data has last arrived that the values lack. An earlier backfill has not filled the gap.
    pub data_at: Option<Timestamp>,
}

impl Gap {
    pub(crate) const LACKS_SHARDS: &str = "some shards could not be read";
    pub(crate) const TOO_LATE: &str =
        "some data has arrived later than rules.max_healing_age allows";
    pub const TOO_SLOW: &str = "the rule group is too slow for its interval";
}

impl GroupState {
    /// Takes back all times after `now`, since they are from a clock that was ahead. The alerts
    /// stay as they are, and the rule group begins again with the present.
    pub(crate) fn rewind(&mut self, now: Timestamp) {
        self.evaluated_at = None;
        self.lacks_shards_since = None;
        self.gaps.retain(|gap| gap.to <= now);
        for rule in self.rules.values_mut() {
            rule.first_evaluated_at = rule.first_evaluated_at.map(|time| time.min(now));
            for alert in &mut rule.alerts {
                alert.rewind(now);
            }
        }
    }

    /// The state of one rule of the rule group. `None` if the rule has not been evaluated yet.
    pub fn for_rule(&self, rule: &Rule) -> Option<&RuleState> {
        self.rules.get(&rule.id)
    }

    pub(crate) fn lacks_data(&self) -> bool {
        self.lacks_shards_since.is_some()
            || self.rules.values().any(|rule| !rule.late_edges.is_empty())
    }

    pub(crate) fn add_gap(&mut self, gap: Gap, interval: Millis) {
        let margin = 2 * interval;
        let adjoins = |known: &&mut Gap| {
            known.reason == gap.reason
                && gap.from <= known.to + margin
                && known.from <= gap.to + margin
        };
        match self.gaps.iter_mut().rfind(adjoins) {
            Some(known) => {
                known.from = known.from.min(gap.from);
                known.to = known.to.max(gap.to);
                known.data_at = known.data_at.max(gap.data_at);
            }
            None => self.gaps.push(gap),
        }
        self.gaps.sort_by_key(|gap| gap.from);
        if self.gaps.len() > MAX_GAPS {
            let oldest = self.gaps.remove(0);
            let next = &mut self.gaps[0];
            next.from = oldest.from.min(next.from);
            next.to = oldest.to.max(next.to);
            next.data_at = oldest.data_at.max(next.data_at);
            next.reason = "of several faults".into();
        }
    }
}
