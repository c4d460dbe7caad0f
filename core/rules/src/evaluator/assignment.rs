//! Assigns each tenant to a core, and tells this core which ones it has.
//!
//! The leader of the Raft group of the states of rules decides. Before format level 3 it claims all
//! tenants for itself. From then on it spreads them over the healthy cores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tributary_metadata::{DocumentChanges, Evaluator, RuleChange, RuleStates, TenantEvaluators};
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_raft::{ChangeError, Cluster};
use tributary_ring::Ring;
use tributary_time::Timestamp;

use super::core_reports::CoreReports;
use super::outages;
use super::resources::Resources;
use crate::cluster::catalogue::Catalogue;
use crate::cluster::document::Kind;

/// How long a core has to be without a response to heartbeats before its tenants move.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// How long a core has to be healthy before it gets tenants, unless no other one is.
const PROBATION: Duration = Duration::from_secs(15);
/// The interval at which the saved states are searched for tenants that have been deleted.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Assignment<'a> {
    resources: &'a Resources,
    cluster: &'a Cluster,
    /// The last epoch before this process has taken part. An earlier process may still have writes
    /// under way for the tenants that it had until then. `None` until the epoch is known.
    start_epoch: Option<u64>,
    reports: CoreReports,
    healthy_since: BTreeMap<u64, Instant>,
    /// All tenants that need an evaluator, with the catalogue and the time of that search.
    tenants: Arc<Activities>,
    searched: Option<(Arc<Catalogue>, Instant)>,
    /// The tenants, the available cores and the epoch for which the ring was last consulted.
    settled: Option<(Arc<Activities>, BTreeSet<u64>, Evaluator)>,
    failing_since: Option<Timestamp>,
}

type Activities = BTreeMap<Tenant, Activity>;

/// The tenants of each kind are spread by themselves, since idle ones cost next to nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Activity {
    /// The tenant has rule files, objectives, or thresholds that were derived from its spans.
    Active,
    Idle,
}

impl<'a> Assignment<'a> {
    pub(super) fn new(resources: &'a Resources) -> Self {
        Assignment {
            resources,
            cluster: &resources.rules.cluster,
            start_epoch: None,
            reports: CoreReports::default(),
            healthy_since: BTreeMap::new(),
            tenants: Arc::default(),
            searched: None,
            settled: None,
            failing_since: None,
        }
    }

    /// Changes the assignment if that is necessary. After a failure, the next call tries again.
    pub(super) async fn maintain(&mut self) {
        self.follow_tenants();
        self.follow_health();
        let now = self.resources.rules.clock.now();
        let has_failed = self.try_to_maintain().await.is_err() && self.cluster.leads_rule_states();
        self.failing_since = has_failed.then(|| self.failing_since.unwrap_or(now));
    }

    /// The time since which this core leads, but cannot assign the tenants.
    pub(super) fn failing_since(&self) -> Option<Timestamp> {
        self.failing_since
    }

    /// The tenants that this process has to evaluate, each with its fencing token.
    pub(super) fn own_tenants(&self) -> Vec<(Tenant, Evaluator)> {
        let states = self.cluster.rule_states();
        let own = |tenant: &Tenant| {
            let evaluator = states.evaluator_of(tenant).filter(|evaluator| self.is_own(*evaluator));
            Some((tenant.clone(), evaluator?))
        };
        match &states.tenants {
            Some(tenants) => tenants.by_tenant.keys().filter_map(own).collect(),
            None => self.tenants.keys().filter_map(own).collect(),
        }
    }

    async fn try_to_maintain(&mut self) -> Result<(), ChangeError> {
        let leads = self.cluster.leads_rule_states();
        let needs_epoch = self.resources.writer.take_need_for_epoch();
        let states = self.cluster.rule_states();
        if states.tenants.is_some() {
            self.replace_earlier_process().await?;
            if needs_epoch {
                self.claim().await?;
            }
        } else if leads && (needs_epoch || !self.is_own(states.evaluator)) {
            self.start_epoch = None;
            let claimed = self.claim().await?;
            let tenants = self.tenants.keys().cloned().collect();
            self.save(claimed, outages::divided(&self.resources.rules, &tenants)).await?;
            self.start_epoch = Some(claimed.epoch - 1);
        }
        if !leads {
            return Ok(());
        }
        let is_shared = self.cluster.membership().level >= Levels::SHARED_EVALUATION;
        let states = self.cluster.rule_states();
        if states.tenants.is_none() && !self.is_own(states.evaluator) {
            return Ok(());
        }
        let for_earlier_release = outages::joined(&self.resources.rules, states.tenants.is_some());
        self.save(states.evaluator, for_earlier_release).await?;
        if is_shared { self.spread(&states).await } else { Ok(()) }
    }

    /// Gives a new epoch to the tenants that an earlier process of this core has had.
    async fn replace_earlier_process(&mut self) -> Result<(), ChangeError> {
        if self.start_epoch.is_none() {
            let barrier = RuleChange::PutStates { evaluator: None, states: DocumentChanges::new() };
            self.cluster.change_rule_states(&barrier).await?;
            self.start_epoch = Some(self.cluster.rule_states().evaluator.epoch);
        }
        let states = self.cluster.rule_states();
        let mut tenants = states.tenants.as_deref().cloned().unwrap_or_default();
        let next = self.next_evaluator(&states);
        for evaluator in tenants.by_tenant.values_mut() {
            if evaluator.core == next.core && !self.is_own(*evaluator) {
                *evaluator = next;
            }
        }
        self.assign(&states, next, tenants).await
    }

    /// Assigns the tenants that are new, or whose cores are not available.
    async fn spread(&mut self, states: &RuleStates) -> Result<(), ChangeError> {
        let present = self.tenants.keys().filter_map(|tenant| states.evaluator_of(tenant));
        let available = self.available_cores(&present.map(|evaluator| evaluator.core).collect());
        let settled = (self.tenants.clone(), available, states.evaluator);
        if self.settled.as_ref() == Some(&settled) {
            return Ok(());
        }
        let membership = self.cluster.membership();
        let ring = Ring::new(&membership.cores);
        let next = self.next_evaluator(states);
        let mut assigned = TenantEvaluators::default();
        for activity in [Activity::Active, Activity::Idle] {
            let mut tenants = Vec::new();
            let mut placed = Vec::new();
            for (tenant, _) in self.tenants.iter().filter(|(_, own)| **own == activity) {
                let present = states.evaluator_of(tenant);
                tenants.push((tenant, present));
                placed.push((tenant.as_str(), present.map(|evaluator| evaluator.core)));
            }
            for ((tenant, present), core) in
                tenants.into_iter().zip(ring.assign(&placed, &settled.1))
            {
                let kept = present.filter(|present| present.core == core);
                assigned
                    .by_tenant
                    .insert(tenant.clone(), kept.unwrap_or(Evaluator { core, ..next }));
            }
        }
        self.assign(states, next, assigned).await?;
        self.settled = Some(settled);
        Ok(())
    }

    /// The cores that may evaluate rules: the healthy ones, or else all that respond. `busy` are
    /// those that have tenants.
    fn available_cores(&self, busy: &BTreeSet<u64>) -> BTreeSet<u64> {
        let membership = self.cluster.membership();
        let is_proven = |core: &u64| {
            let since = self.healthy_since.get(core);
            since.is_some_and(|since| busy.contains(core) || since.elapsed() >= PROBATION)
        };
        let staying = || membership.staying().map(|(core, _)| core);
        let choices: [BTreeSet<_>; 4] = [
            staying().filter(is_proven).collect(),
            staying().filter(|core| self.responds(*core)).collect(),
            membership.cores.keys().copied().filter(|core| self.responds(*core)).collect(),
            membership.cores.keys().copied().collect(),
        ];
        choices.into_iter().find(|cores| !cores.is_empty()).expect("a cluster has a core")
    }

    /// Whether a core responds to heartbeats, and its evaluator runs.
    fn responds(&self, core: u64) -> bool {
        core == self.cluster.id()
            || (self.cluster.silence(core) < MAX_SILENCE && self.reports.is_fresh(core))
    }

    fn follow_health(&mut self) {
        self.reports.follow(self.resources);
        let mut healthy_since = BTreeMap::new();
        for &core in self.cluster.membership().cores.keys() {
            if self.responds(core) && !self.cluster.is_avoided(core) {
                let since = self.healthy_since.get(&core).copied();
                healthy_since.insert(core, since.unwrap_or_else(Instant::now));
            }
        }
        self.healthy_since = healthy_since;
    }

    /// Finds the tenants that need an evaluator. One that was deleted needs one until that has
    /// removed its states.
    fn follow_tenants(&mut self) {
        let rules = &self.resources.rules;
        let catalogue = rules.catalogue();
        if self.searched.as_ref().is_some_and(|(known, searched_at)| {
            Arc::ptr_eq(known, &catalogue) && searched_at.elapsed() < SEARCH_INTERVAL
        }) {
            return;
        }
        let states = self.cluster.rule_states();
        let mut tenants: BTreeSet<_> = catalogue.tenants().cloned().collect();
        tenants
            .extend(rules.options.remote_write.iter().filter_map(|target| target.tenant.clone()));
        for kind in Kind::STATES {
            tenants.extend(kind.all(&states.states).map(|(tenant, ..)| tenant));
        }
        let with_activity = |tenant: Tenant| {
            let activity =
                if catalogue.has_files(&tenant) { Activity::Active } else { Activity::Idle };
            (tenant, activity)
        };
        let tenants: BTreeMap<_, _> = tenants.into_iter().map(with_activity).collect();
        if tenants != *self.tenants {
            self.tenants = Arc::new(tenants);
        }
        self.searched = Some((catalogue, Instant::now()));
    }

    fn is_own(&self, evaluator: Evaluator) -> bool {
        evaluator.core == self.cluster.id()
            && self.start_epoch.is_some_and(|start| evaluator.epoch > start)
    }

    /// This core with a new epoch. Epochs follow the clock, since shards that were restored from a
    /// backup know those of another cluster.
    fn next_evaluator(&self, states: &RuleStates) -> Evaluator {
        let now_ms = self.resources.rules.clock.now().as_ms().unsigned_abs();
        Evaluator { core: self.cluster.id(), epoch: now_ms.max(states.evaluator.epoch + 1) }
    }

    async fn claim(&self) -> Result<Evaluator, ChangeError> {
        let evaluator = self.next_evaluator(&self.cluster.rule_states());
        self.cluster.change_rule_states(&RuleChange::Claim(evaluator)).await?;
        Ok(evaluator)
    }

    async fn assign(
        &self,
        states: &RuleStates,
        evaluator: Evaluator,
        tenants: TenantEvaluators,
    ) -> Result<(), ChangeError> {
        if states.tenants.as_deref() == Some(&tenants) {
            return Ok(());
        }
        let replaced = states.evaluator;
        let change = RuleChange::AssignTenants { replaced, evaluator, tenants: Arc::new(tenants) };
        self.cluster.change_rule_states(&change).await
    }

    async fn save(&self, evaluator: Evaluator, states: DocumentChanges) -> Result<(), ChangeError> {
        if states.is_empty() {
            return Ok(());
        }
        let change = RuleChange::PutStates { evaluator: Some(evaluator), states };
        self.cluster.change_rule_states(&change).await
    }
}
