//! An order to compute the past of rules, and the outages of edges that lead to one.

use std::collections::{BTreeMap, BTreeSet};

use tributary_metadata::{AuditEvent, MetadataCommand, RuleChange};
use tributary_model::Tenant;
use tributary_proto::EdgeId;
use tributary_proto::link::Levels;
use tributary_reader::LateCursor;
use tributary_time::{Millis, Timestamp};

use super::document::{Key, Kind, pack, unpack};
use super::scheduled_group::ScheduledGroup;
use super::{Rules, RulesError};
use crate::definition::Rule;
use crate::evaluation::Gap;

/// The key of the document in which release 0.2.0 keeps the outages of all tenants.
pub(crate) const OUTAGES: &str = "outages";

/// The least time after a timestamp at which a rule is evaluated that reads only samples, and one that
/// reads span metrics. Samples with a shorter delay were there.
const WAIT_FOR_SAMPLES: Millis = Millis::SECOND;
const WAIT_FOR_SPANS: Millis = Millis::from_secs(10);

/// Edges, each with the time from which on rules were evaluated without its data.
pub type Outages = BTreeMap<EdgeId, Timestamp>;

/// The missed alerts that still fired at the end of a chunk of a healing, each by a hash, with the time up
/// to which the healing writes their series. They are sent only when their end is known, so after a
/// restart their series must not count as proof that they were.
pub(crate) type UnsentAlerts = BTreeMap<u64, Timestamp>;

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
    /// data. A healing backfill evaluates the recording and alerting rules that read the data, and
    /// goes on beyond `to` to the present. That of an operator has neither these nor `late_inputs`.
    pub outages: Outages,
    /// The other late data that the backfill heals.
    pub late_inputs: Option<LateInputs>,
    /// The cursor that is saved when the healing of `late_inputs` has finished.
    pub(crate) late_cursor: Option<LateCursor>,
    /// The rules that are done, by [`ScheduledGroup::id_of`].
    pub(crate) done: BTreeSet<u64>,
    /// The rule that is being filled in, and its next timestamp.
    pub(crate) position: Option<(u64, Timestamp)>,
    pub(crate) unsent: UnsentAlerts,
}

/// The kinds of data that have arrived late in a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LateInputs {
    pub(crate) has_spans: bool,
    /// The longest delay of samples.
    pub(crate) samples_delay: Millis,
    /// The time of the earliest data that does not come from an import. Missed alerts that had ended
    /// before are not notified. `None` if all of it may.
    pub(crate) notifies_from: Option<Timestamp>,
}

impl LateInputs {
    /// Whether a rule may have been evaluated without some of the data that it reads directly. `index`
    /// is its position in its rule group.
    pub(crate) fn affect(&self, scheduled: &ScheduledGroup, index: usize) -> bool {
        let reads_spans = scheduled.reads_spans[index];
        let waited = if reads_spans { WAIT_FOR_SPANS } else { WAIT_FOR_SAMPLES };
        let reads_samples =
            !scheduled.is_built_in() && !scheduled.group.rules[index].selectors.is_empty();
        (self.has_spans && reads_spans)
            || (reads_samples && self.samples_delay > scheduled.group.query_offset.max(waited))
    }

    pub(crate) fn affect_group(&self, scheduled: &ScheduledGroup) -> bool {
        (0..scheduled.group.rules.len()).any(|index| self.affect(scheduled, index))
    }
}

impl RuleFilter {
    /// Whether a rule is a recording rule that matches the filter.
    pub(crate) fn matches(&self, scheduled: &ScheduledGroup, rule: &Rule) -> bool {
        let passes = |wanted: &str, name: &str| wanted.is_empty() || wanted == name;
        rule.alerting.is_none()
            && passes(&self.file, &scheduled.file)
            && passes(&self.group, &scheduled.group.name)
            && passes(&self.rule, &rule.name)
    }
}

impl Backfill {
    /// Whether late data has started the backfill, and no operator.
    pub fn heals(&self) -> bool {
        !self.outages.is_empty() || self.late_inputs.is_some()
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
            && gap.data_at <= Some(self.ordered_at)
            && recording.all(|rule| self.done.contains(&scheduled.id_of(rule)))
    }
}

impl Rules {
    /// The backfills that wait, run or have finished lately, the oldest first.
    pub fn backfills(&self, tenant: &Tenant) -> Vec<Backfill> {
        let book = self.cluster.rule_states();
        let own = [Kind::Backfill, Kind::Healing].map(|kind| kind.for_tenant(&book.states, tenant));
        let mut own: Vec<Backfill> =
            own.into_iter().flatten().filter_map(|backfill| unpack(backfill).ok()).collect();
        own.sort_by_key(|backfill| backfill.ordered_at);
        own
    }

    /// The outages of edges for which no backfill has been ordered yet to evaluate a tenant's rules
    /// again.
    pub(crate) fn outages(&self, tenant: &Tenant) -> Outages {
        self.saved_outages(&Kind::Outages.key(tenant, ""))
    }

    /// The outages of all tenants together, which are the only ones that release 0.2.0 knows. There
    /// are none from format level 3 on.
    pub(crate) fn outages_of_all(&self) -> Outages {
        self.saved_outages(OUTAGES)
    }

    pub(crate) fn saved_outages(&self, key: &str) -> Outages {
        let saved = self.cluster.rule_states().states.get(key).cloned();
        saved.and_then(|saved| unpack(&saved).ok()).unwrap_or_default()
    }

    /// The backfill that is healing a tenant's late data. If there is none, this returns an empty one
    /// that heals nothing.
    pub(crate) fn healing(&self, tenant: &Tenant) -> Backfill {
        let saved = self.cluster.rule_states().states.get(&Kind::Healing.key(tenant, "")).cloned();
        let order = saved.and_then(|saved| unpack::<Backfill>(&saved).ok());
        order.filter(|order| !order.is_finished).unwrap_or_default()
    }

    /// The names of the edges whose outages a backfill heals.
    pub fn late_edges_of(&self, backfill: &Backfill) -> Vec<String> {
        backfill.outages.keys().map(|edge| self.cluster.metadata().edge_name(*edge)).collect()
    }

    /// Orders a backfill, and returns it.
    pub async fn backfill(
        &self,
        tenant: &Tenant,
        filter: RuleFilter,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Backfill, RulesError> {
        self.cluster.change(MetadataCommand::Barrier).await?;
        if let Some(pause) = self.pauses(tenant).pop() {
            return Err(RulesError::Invalid(pause));
        }
        let rules = self.rules_of(tenant);
        let ordered_at = self.clock.now();
        let has_match = |scheduled: &ScheduledGroup| {
            scheduled.group.rules.iter().any(|rule| filter.matches(scheduled, rule))
        };
        if !rules.groups.iter().any(|scheduled| has_match(scheduled)) {
            return Err(RulesError::NotFound(
                "no recording rule has these names: see 'tributary ctl rule list'".into(),
            ));
        }
        let to = to.min(ordered_at);
        if !(Timestamp::EPOCH..to).contains(&from) {
            return Err(RulesError::Invalid(
                "a backfill has to begin before its end, and in the past".into(),
            ));
        }
        let [from_text, to_text] = [from, to].map(tributary_model::rfc3339::format);
        let RuleFilter { file, group, rule } = &filter;
        let details =
            format!("from {from_text} to {to_text}: file {file:?}, group {group:?}, rule {rule:?}");
        let event = AuditEvent::new("rules.backfill", details).with_tenant(tenant);
        let backfill = Backfill { filter, from, to, ordered_at, ..Backfill::default() };
        let states = [(backfill.key(tenant), Some(pack(&backfill)))].into();
        let order = RuleChange::PutStates { evaluator: None, states };
        self.cluster.audited(event, self.cluster.change_rule_states(&order)).await??;
        Ok(backfill)
    }

    /// The edge outages for which a tenant's rules have not been evaluated again. The recorded
    /// series still lack the data of these outages.
    pub fn unhealed_outages(&self, tenant: &Tenant) -> Outages {
        let is_shared = self.cluster.membership().level >= Levels::SHARED_EVALUATION;
        let mut outages = if is_shared { self.outages(tenant) } else { self.outages_of_all() };
        outages.extend(self.healing(tenant).outages);
        outages
    }
}
