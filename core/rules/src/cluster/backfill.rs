//! An order to compute the past of rules, and the outages of edges that lead to one.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::Tenant;
use tributary_proto::EdgeId;
use tributary_time::Timestamp;

use super::document::{Key, Kind};
use super::scheduled_group::ScheduledGroup;
use crate::definition::Rule;
use crate::evaluation::Gap;

/// The key of the document in which release 0.2.0 keeps the outages of all tenants.
pub(crate) const OUTAGES: &str = "outages";

/// Edges, each with the time from which on rules were evaluated without its data.
pub type Outages = BTreeMap<EdgeId, Timestamp>;

/// Selects rules by the names of their file, rule group and rule. An empty name matches any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleFilter {
    pub file: String,
    pub group: String,
    pub rule: String,
}

/// An order to evaluate some rules for a past range of time, with its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backfill {
    pub filter: RuleFilter,
    /// The start of the range to fill in. Both it and `to` are included.
    pub from: Timestamp,
    pub to: Timestamp,
    pub ordered_at: Timestamp,
    /// The progress, in thousandths.
    pub permille: u32,
    pub is_finished: bool,
    /// The reason for each rule that could not be filled in.
    pub errors: Vec<String>,
    /// The outages of edges that the backfill **heals** by evaluating rules again with the late
    /// data. It is empty if an operator has ordered the backfill. A healing backfill evaluates the
    /// recording and alerting rules that read data of these edges, and goes on beyond `to` to the
    /// present.
    pub outages: Outages,
    /// The rules that are done, by [`ScheduledGroup::id_of`].
    pub(crate) done: BTreeSet<u64>,
    /// The rule that is being filled in, and its next timestamp.
    pub(crate) position: Option<(u64, Timestamp)>,
}

impl RuleFilter {
    /// The recording rules of a rule group that match the filter.
    pub(crate) fn rules<'a>(
        &self,
        scheduled: &'a ScheduledGroup,
    ) -> impl Iterator<Item = &'a Rule> {
        let passes = |wanted: &str, name: &str| wanted.is_empty() || wanted == name;
        let has_group =
            passes(&self.file, &scheduled.file) && passes(&self.group, &scheduled.group.name);
        scheduled.group.rules.iter().filter(move |rule| {
            has_group && rule.alerting.is_none() && passes(&self.rule, &rule.name)
        })
    }
}

impl Backfill {
    pub(crate) fn heals(&self) -> bool {
        !self.outages.is_empty()
    }

    pub(crate) fn key(&self, tenant: &Tenant) -> Key {
        if self.heals() {
            return Kind::Healing.key(tenant, "");
        }
        let RuleFilter { file, group, rule } = &self.filter;
        let ordered_ms = self.ordered_at.as_ms();
        Kind::Backfill.key(tenant, &format!("{ordered_ms:015} {file:?} {group:?} {rule:?}"))
    }

    /// Whether this backfill has finished, and has replaced all values in a gap of a rule group.
    pub(crate) fn has_filled(&self, scheduled: &ScheduledGroup, gap: &Gap) -> bool {
        let mut recording = scheduled.group.rules.iter().filter(|rule| rule.alerting.is_none());
        self.is_finished
            && self.from <= gap.from
            && gap.to <= self.to
            && recording.all(|rule| self.done.contains(&scheduled.id_of(rule)))
    }
}
