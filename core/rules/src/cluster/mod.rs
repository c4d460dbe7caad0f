//! The rules of a cluster as any of its cores knows and changes them. Raft replicates all of it to
//! every core, so all cores respond alike.

pub(crate) mod alertmanager_target;
pub(crate) mod backfill;
pub(crate) mod catalogue;
mod changes;
pub(crate) mod core_report;
pub(crate) mod dependencies;
pub(crate) mod document;
mod encoding;
pub(crate) mod handovers;
pub(crate) mod health;
pub(crate) mod incidents;
pub(crate) mod lineages;
mod loading;
mod local_copies;
pub(crate) mod pauses;
pub(crate) mod remote_write_target;
pub(crate) mod rule_file;
pub(crate) mod scheduled_group;
pub(crate) mod takeover;
pub(crate) mod teams;
pub(crate) mod tenant_rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tributary_metadata::{AuditEvent, DocumentChanges, Documents, MetadataCommand, RuleChange};
use tributary_model::{Limit, LimitExceeded, Naming, Tenant};
use tributary_proto::link::Levels;
use tributary_query::report::SlowQueries;
use tributary_raft::{ChangeError, Cluster};
use tributary_reader::Views;
use tributary_runtime::{Budget, Clock, Crash, Permit, Share};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use self::alertmanager_target::AlertmanagerTarget;
use self::backfill::{Backfill, OUTAGES, Outages, RuleFilter};
use self::catalogue::Catalogue;
use self::changes::Change;
use self::document::{DocumentError, Kind, pack, unpack, unpack_up_to, unpacked_bytes};
use self::encoding::proto::StoredFile;
use self::remote_write_target::RemoteWriteTarget;
use self::rule_file::{BUILT_IN, RuleFile};
use self::scheduled_group::ScheduledGroup;
use self::takeover::Takeover;
use self::teams::Author;
use crate::definition::InvalidFile;
use crate::evaluation::{GroupState, Lane, RuleState, WrapQuery};
use crate::slo::{Objectives, Thresholds};
use crate::template::External;

/// The name of the rule file that is generated from a tenant's objectives. The document of this
/// name holds the objectives themselves.
pub(crate) const SLO_FILE: &str = "built-in/slo";
/// The document with the thresholds that the evaluator has derived for a tenant. It is no rule
/// file.
const THRESHOLDS_FILE: &str = "built-in/slo-thresholds";
const BUILTIN_ALERTS_FILE: &str = "built-in/tributary.yml";

#[derive(Clone)]
pub struct Options {
    pub naming: Naming,
    pub external: External,
    /// The text of the built-in rule file with alerts about the cluster itself, and the tenant that
    /// has the cluster's own metrics.
    pub builtin_alerts: Option<(Tenant, &'static str)>,
    /// The number of rule queries, and reads of backfills and remote write, that may run at the
    /// same time. The queries of dashboards have a limit of their own.
    pub slots: usize,
    /// The number of points that one query or read of the evaluator may have.
    pub max_points: usize,
    /// The memory in which the searches for incidents of all tenants keep their state.
    pub incidents_bytes: usize,
    /// See [`tributary_query::Options::prometheus_semantics`].
    pub prometheus_semantics: bool,
    pub wrap_query: WrapQuery,
    pub slow_queries: SlowQueries,
    /// The servers to which the evaluator sends alerts.
    pub alertmanagers: Vec<AlertmanagerTarget>,
    /// The servers to which the evaluator sends series.
    pub remote_write: Vec<RemoteWriteTarget>,
    /// Set only in the local copy of an edge: the period in which it is cut off from its cores, and
    /// so sends alerts in their place.
    pub takeover: Option<watch::Receiver<Takeover>>,
    /// The crash with which the previous process has ended, if rules have caused it.
    pub crash: Option<Crash>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            naming: Default::default(),
            external: Default::default(),
            builtin_alerts: None,
            slots: 4,
            max_points: 6_250_000,
            incidents_bytes: 384 << 20,
            prometheus_semantics: false,
            wrap_query: |query, _| query,
            slow_queries: SlowQueries::default(),
            alertmanagers: Vec::new(),
            remote_write: Vec::new(),
            takeover: None,
            crash: None,
        }
    }
}

#[derive(Debug, Error)]
pub enum RulesError {
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    InvalidFiles(Vec<InvalidFile>),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
    /// A stored document cannot be read, because another release has written it.
    #[error("{0}")]
    Unreadable(String),
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl From<LimitExceeded> for RulesError {
    fn from(exceeded: LimitExceeded) -> Self {
        RulesError::Invalid(exceeded.to_string())
    }
}

#[derive(Debug, Error)]
#[error("the saved state of the rule group cannot be read, so its alerts start again ({0})")]
pub(crate) struct UnreadableState(DocumentError);

pub struct FileChange {
    pub name: String,
    pub text: String,
}

pub struct GroupStatus {
    pub scheduled: Arc<ScheduledGroup>,
    pub state: GroupState,
}

impl GroupStatus {
    /// How long the rule group's next evaluation is overdue. `None` before its first one.
    pub fn lag(&self, now: Timestamp) -> Option<Millis> {
        let group = &self.scheduled.group;
        let due_at = self.state.evaluated_at? + group.interval + group.query_offset;
        Some((now - due_at).max(Millis::ZERO))
    }
}

/// The rules, objectives, backfills and incidents of all tenants, as any core reads and changes
/// them.
pub struct Rules {
    pub(crate) cluster: Cluster,
    pub(crate) options: Options,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) report: Mutex<health::EvaluatorReport>,
    catalogue: Mutex<Arc<Catalogue>>,
    parsed_files: loading::ParsedFiles,
    decoded_handovers: handovers::DecodedHandovers,
    /// The slots of [`Rules::admit`].
    requests: Budget<Tenant>,
    /// [`Options::crash`] with the lane that has caused it, until the cluster knows of it.
    unrecorded_crash: Mutex<Option<(Lane, Crash)>>,
    /// The lock of each tenant that serializes the changes of its rules on this core. See
    /// [`Rules::lock_changes`].
    change_locks: Mutex<BTreeMap<Tenant, Arc<tokio::sync::Mutex<()>>>>,
}

impl Rules {
    pub fn new(cluster: Cluster, options: Options, clock: Arc<dyn Clock>) -> Arc<Self> {
        let crash = options.crash.clone();
        let crash = crash.and_then(|crash| Some((Lane::from_suspect(&crash.suspect)?, crash)));
        Arc::new(Rules {
            unrecorded_crash: Mutex::new(crash),
            requests: Budget::new(options.slots),
            cluster,
            options,
            clock,
            report: Mutex::default(),
            catalogue: Mutex::default(),
            parsed_files: Default::default(),
            decoded_handovers: Default::default(),
            change_locks: Mutex::default(),
        })
    }

    /// The names under which a tenant's rules read span metrics.
    pub(crate) fn views(&self, tenant: &Tenant) -> Views {
        let tenant = self.cluster.metadata().tenant_registry.metric_views(tenant);
        Views { usual: self.options.naming.clone(), tenant }
    }

    /// The slow queries of this core, to which the evaluator adds its own.
    pub fn slow_queries(&self) -> &SlowQueries {
        &self.options.slow_queries
    }

    /// The selectors from which the rules compute the series of a selector. `None` if no rule
    /// writes these series.
    pub fn recorded_from(
        &self,
        tenant: &Tenant,
        selector: &[Matcher],
    ) -> Option<Vec<Vec<Matcher>>> {
        let lineage = self.rules_of(tenant).lineages().for_selector(selector)?;
        Some(lineage.sources.into_iter().map(|source| source.matchers).collect())
    }

    /// The edge outages for which a tenant's rules have not been evaluated again. The recorded
    /// series still lack the data of these outages.
    pub fn unhealed_outages(&self, tenant: &Tenant) -> Outages {
        let is_shared = self.cluster.membership().level >= Levels::SHARED_EVALUATION;
        let mut outages = if is_shared { self.outages(tenant) } else { self.outages_of_all() };
        outages.extend(self.healing(tenant).outages);
        outages
    }

    /// Adds or replaces rule files: all of them, or none.
    pub async fn apply(
        &self,
        tenant: &Tenant,
        author: Author,
        files: Vec<FileChange>,
    ) -> Result<(), RulesError> {
        self.change(tenant, author, &to_changes(files, false)?).await
    }

    /// Adds or replaces the rule files of a configuration, by tenant, and deletes those of an
    /// earlier configuration.
    pub async fn configure(&self, files: Vec<(Tenant, Vec<FileChange>)>) -> Result<(), RulesError> {
        let mut by_tenant = BTreeMap::<Tenant, BTreeMap<_, _>>::new();
        for (tenant, name, file) in Kind::File.all(&self.cluster.metadata().rule_files) {
            if unpack(file).is_ok_and(|file: StoredFile| file.is_configured) {
                by_tenant.entry(tenant).or_default().insert(name.into(), None);
            }
        }
        for (tenant, files) in files {
            by_tenant.entry(tenant).or_default().extend(to_changes(files, true)?);
        }
        let mut documents = DocumentChanges::new();
        for (tenant, changes) in by_tenant {
            let changes: Vec<_> = changes.into_iter().collect();
            documents.extend(self.checked(&tenant, Author::Operator, &changes)?);
        }
        if documents.is_empty() { Ok(()) } else { self.put_files(documents).await }
    }

    pub async fn delete(
        &self,
        tenant: &Tenant,
        author: Author,
        names: &[String],
    ) -> Result<(), RulesError> {
        let names: BTreeSet<_> = names.iter().collect();
        let mut changes = Vec::new();
        for name in names {
            check_name(name)?;
            changes.push((name.clone(), None));
        }
        self.change(tenant, author, &changes).await
    }

    async fn change(
        &self,
        tenant: &Tenant,
        author: Author,
        changes: &[Change],
    ) -> Result<(), RulesError> {
        let _guard = self.lock_changes(tenant).await?;
        self.put_files(self.checked(tenant, author, changes)?).await
    }

    /// Deletes all files, the objectives and the pauses of a tenant.
    pub async fn delete_all(&self, tenant: &Tenant) -> Result<(), RulesError> {
        let files = self.cluster.metadata().rule_files.clone();
        let mut deleted = DocumentChanges::new();
        for kind in [Kind::File, Kind::Pause] {
            deleted
                .extend(kind.named(&files, tenant).map(|(name, _)| (kind.key(tenant, name), None)));
        }
        self.put_files(deleted).await
    }

    pub fn file(&self, tenant: &Tenant, name: &str) -> Result<String, RulesError> {
        let catalogue = self.catalogue();
        let texts =
            catalogue.has_tenant(tenant).then(|| self.texts(tenant, &catalogue.sources(tenant)));
        let text = texts.and_then(|mut texts| texts.remove(name));
        text.ok_or_else(|| no_file(tenant, name))?.map_err(|error| {
            let file = RuleFile { name: name.into(), parsed: Err(error) };
            let paused = || RulesError::Invalid(self.pauses(tenant).join("; "));
            file.problem().map_or_else(paused, RulesError::Unreadable)
        })
    }

    pub async fn apply_objectives(
        &self,
        tenant: &Tenant,
        author: Author,
        text: String,
    ) -> Result<(), RulesError> {
        let file = StoredFile { text, is_configured: false };
        self.change(tenant, author, &[(SLO_FILE.into(), Some(file))]).await
    }

    /// The text of a tenant's objectives as it was applied. It is empty while the defaults are in
    /// effect.
    pub fn objectives_text(&self, tenant: &Tenant) -> Result<String, RulesError> {
        let files = self.cluster.metadata().rule_files.clone();
        let Some(file) = files.get(&Kind::File.key(tenant, SLO_FILE)) else {
            return Ok(String::new());
        };
        unpack::<StoredFile>(file).map(|file| file.text).map_err(unreadable_objectives)
    }

    /// The objectives of a tenant, with the default thresholds that the evaluator has derived.
    pub fn objectives(&self, tenant: &Tenant) -> Result<Objectives, RulesError> {
        let given =
            Objectives::parse(&self.objectives_text(tenant)?).map_err(unreadable_objectives)?;
        Ok(given.with_thresholds(self.thresholds(tenant)))
    }

    pub(crate) fn thresholds(&self, tenant: &Tenant) -> Thresholds {
        thresholds(&self.cluster.metadata().rule_files, tenant)
    }

    pub(crate) async fn save_thresholds(
        &self,
        tenant: &Tenant,
        thresholds: &Thresholds,
    ) -> Result<(), RulesError> {
        let document = (!thresholds.is_empty()).then(|| pack(thresholds));
        let files = [(Kind::File.key(tenant, THRESHOLDS_FILE), document)].into();
        Ok(self
            .cluster
            .change_without_record(MetadataCommand::PutRuleFiles { files, expected: [].into() })
            .await?)
    }

    /// A sentence for each rule file and backfill of one tenant that cannot be read.
    pub fn unreadable(&self, tenant: &Tenant) -> Vec<String> {
        let rules = self.rules_of(tenant);
        let book = self.cluster.rule_states();
        let backfills =
            Kind::Backfill.named(&book.states, tenant).filter_map(|(name, backfill)| {
                let error = unpack::<Backfill>(backfill).err()?;
                Some(format!("the backfill {name} cannot be read, and does not run ({error})"))
            });
        rules.files.iter().filter_map(RuleFile::problem).chain(backfills).collect()
    }

    /// Waits until a request of a tenant may parse or list rules. A tenant has one such request at a
    /// time, since each can take a hundred times the memory of its text.
    pub async fn admit(&self, tenant: &Tenant) -> Permit<Tenant> {
        self.requests.acquire_for(tenant, Share::AtMost(1), 1).await
    }

    /// About the memory that [`Self::groups`] needs for a tenant's saved states.
    pub fn states_bytes(&self, tenant: &Tenant) -> usize {
        let book = self.cluster.rule_states();
        let unpacked = Kind::Group.for_tenant(&book.states, tenant).map(unpacked_bytes);
        unpacked.fold(0, usize::saturating_add).saturating_mul(2)
    }

    /// The rule groups of a tenant, in the order of their files.
    pub fn groups(&self, tenant: &Tenant) -> Vec<GroupStatus> {
        let rules = self.rules_of(tenant);
        let backfills = self.backfills(tenant);
        let statuses = rules.groups.iter().map(|scheduled| {
            let mut state = self.saved_state(scheduled).unwrap_or_else(|error| {
                let failed = RuleState { error: Some(error.to_string()), ..RuleState::default() };
                let rules = scheduled.group.rules.iter().map(|rule| (rule.id, failed.clone()));
                GroupState { rules: rules.collect(), ..GroupState::default() }
            });
            state.gaps.retain(|gap| {
                !backfills.iter().any(|backfill| backfill.has_filled(scheduled, gap))
            });
            GroupStatus { scheduled: scheduled.clone(), state }
        });
        statuses.collect()
    }

    /// The span names of a service that a tenant's rules and SLOs match exactly. They are unknown
    /// while the rules are paused.
    pub fn span_names(&self, tenant: &Tenant, service: &str) -> Option<BTreeSet<String>> {
        let rules = self.rules_of(tenant);
        let is_paused = rules.files.iter().any(RuleFile::is_paused);
        (!is_paused).then(|| rules.span_names(service, &self.views(tenant)))
    }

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

    /// The saved state of a rule group. One that was never evaluated has the default state.
    pub(crate) fn saved_state(
        &self,
        scheduled: &ScheduledGroup,
    ) -> Result<GroupState, UnreadableState> {
        let book = self.cluster.rule_states();
        let limits = self.cluster.metadata().tenant_registry.limits(&scheduled.tenant);
        // Release 0.2.0 has limited only the compressed size.
        let most = Limit::ALERT_BYTES.set_to(limits.alert_bytes).allowed;
        let most = most.max(Limit::ALERT_BYTES.allowed).saturating_mul(2);
        let saved = book.states.get(&scheduled.key);
        let saved = saved.map(|state| unpack_up_to(state, most)).transpose();
        saved.map(Option::unwrap_or_default).map_err(UnreadableState)
    }

    async fn put_files(&self, files: DocumentChanges) -> Result<(), RulesError> {
        Ok(self
            .cluster
            .change(MetadataCommand::PutRuleFiles { files, expected: [].into() })
            .await?)
    }
}

/// Reads a tenant's derived latency thresholds. If they cannot be read, the result is empty, and
/// the evaluator derives them again.
fn thresholds(files: &Documents, tenant: &Tenant) -> Thresholds {
    let document = files.get(&Kind::File.key(tenant, THRESHOLDS_FILE));
    document.and_then(|document| unpack(document).ok()).unwrap_or_default()
}

fn to_changes(files: Vec<FileChange>, is_configured: bool) -> Result<Vec<Change>, RulesError> {
    let mut changes = Vec::new();
    for FileChange { name, text } in files {
        check_name(&name)?;
        changes.push((name, Some(StoredFile { text, is_configured })));
    }
    Ok(changes)
}

fn check_name(name: &str) -> Result<(), RulesError> {
    if name.starts_with(BUILT_IN) {
        return Err(RulesError::Invalid(format!(
            "names that begin with {BUILT_IN} are Tributary's own: 'tributary ctl slo apply' and rules.builtin_alerts change those files"
        )));
    }
    Ok(())
}

fn no_file(tenant: &Tenant, name: &str) -> RulesError {
    RulesError::NotFound(format!(
        "the tenant {tenant} has no rule file {name:?}: see 'tributary ctl rule list'"
    ))
}

fn unreadable_objectives(error: impl std::error::Error) -> RulesError {
    RulesError::Unreadable(format!(
        "the objectives cannot be read ({error}): apply them again with 'tributary ctl slo apply'"
    ))
}
