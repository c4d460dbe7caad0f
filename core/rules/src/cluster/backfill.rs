//! An order to compute the past of rules, and the outages of edges that lead to one.

use std::collections::{BTreeMap, BTreeSet};

use tributary_metadata::{AuditEvent, MetadataCommand, RuleChange};
use tributary_model::Tenant;
use tributary_proto::EdgeId;
use tributary_proto::link::Levels;
use tributary_time::Timestamp;

use super::document::{Key, Kind, pack, unpack};
use super::scheduled_group::ScheduledGroup;
use super::{Rules, RulesError};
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

    /// The backfill that is healing outages for a tenant. If there is none, this returns an empty
    /// one without outages.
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
        if !rules.groups.iter().any(|scheduled| filter.rules(scheduled).next().is_some()) {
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
