//! The rules of a cluster as any of its cores knows and changes them. Raft replicates all of it to
//! every core, so all cores respond alike.

pub(crate) mod alertmanager_target;
pub(crate) mod backfill;
pub(crate) mod catalogue;
pub(crate) mod document;
mod encoding;
pub(crate) mod health;
pub(crate) mod incidents;
pub(crate) mod lineages;
mod loading;
mod local_copies;
pub(crate) mod remote_write_target;
pub(crate) mod scheduled_group;
pub(crate) mod takeover;
pub(crate) mod teams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tributary_metadata::{AuditEvent, DocumentChanges, Documents, MetadataCommand, RuleChange};
use tributary_model::{LimitExceeded, Naming, Tenant};
use tributary_proto::link::Levels;
use tributary_query::report::SlowQueries;
use tributary_raft::{ChangeError, Cluster};
use tributary_reader::Views;
use tributary_runtime::{Clock, off_runtime};
use tributary_selection::Matcher;
use tributary_time::Timestamp;

use self::alertmanager_target::AlertmanagerTarget;
use self::backfill::{Backfill, OUTAGES, Outages, RuleFilter};
use self::catalogue::{BUILT_IN, CatalogueFile};
use self::document::{DocumentError, Kind, pack, unpack};
use self::encoding::proto::StoredFile;
use self::remote_write_target::RemoteWriteTarget;
use self::scheduled_group::ScheduledGroup;
use self::takeover::Takeover;
use self::teams::Author;
use crate::definition::{InvalidFile, is_plain_file, parse_file};
use crate::evaluation::{GroupState, RuleState, WrapQuery};
use crate::slo::{self, Objectives, Thresholds};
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

/// The rules, objectives, backfills and incidents of all tenants, as any core reads and changes
/// them.
pub struct Rules {
    pub(crate) cluster: Cluster,
    pub(crate) options: Options,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) report: Mutex<health::EvaluatorReport>,
    catalogue: Mutex<loading::Loaded>,
    /// The lock of each tenant that serializes the changes of its rules on this core. See
    /// [`Rules::lock_changes`].
    change_locks: Mutex<BTreeMap<Tenant, Arc<tokio::sync::Mutex<()>>>>,
}

impl Rules {
    pub fn new(cluster: Cluster, options: Options, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Rules {
            cluster,
            options,
            clock,
            report: Mutex::default(),
            catalogue: Mutex::default(),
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
        let lineage = self.catalogue().lineages(tenant).for_selector(selector)?;
        Some(lineage.sources.into_iter().map(|source| source.matchers).collect())
    }

    /// The edge outages for which a tenant's rules have not been evaluated again. The recorded
    /// series still lack the data of these outages.
    pub fn unhealed_outages(&self, tenant: &Tenant) -> Outages {
        let mut outages = self.outages();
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
        let _guard = self.lock_changes(tenant).await?;
        let texts: Vec<_> = files.iter().map(|file| (&*file.name, Some(&*file.text))).collect();
        self.check_limits(tenant, author, &texts)?;
        self.put_files(self.checked(tenant, files, false)?).await
    }

    /// Adds or replaces the rule files of a configuration, by tenant, and deletes those of an
    /// earlier configuration.
    pub async fn configure(&self, files: Vec<(Tenant, Vec<FileChange>)>) -> Result<(), RulesError> {
        let mut changes = std::collections::BTreeMap::new();
        for (tenant, files) in files {
            changes.extend(self.checked(&tenant, files, true)?);
        }
        for (key, file) in &*self.cluster.metadata().rule_files {
            if unpack(file).is_ok_and(|file: StoredFile| file.is_configured) {
                changes.entry(key.clone()).or_insert(None);
            }
        }
        if changes.is_empty() { Ok(()) } else { self.put_files(changes).await }
    }

    fn checked(
        &self,
        tenant: &Tenant,
        files: Vec<FileChange>,
        is_configured: bool,
    ) -> Result<DocumentChanges, RulesError> {
        for file in &files {
            check_name(&file.name)?;
        }
        let parsed = files.iter().map(|file| parse_file(&file.name, &file.text));
        let mut is_for_edges = false;
        let mut invalid = Vec::new();
        for groups in off_runtime(|| parsed.collect::<Vec<_>>()) {
            match groups {
                Ok(groups) => is_for_edges |= groups.iter().any(|group| group.on_edges),
                Err(error) => invalid.push(error),
            }
        }
        if !invalid.is_empty() {
            return Err(RulesError::InvalidFiles(invalid));
        }
        if is_for_edges {
            self.check_level(Levels::LOCAL_COPIES, "the field on_edges")?;
        }
        if let Err(error) = self.check_level(
            Levels::RULES_OF_TEAMS,
            "Kubernetes resources or several documents in a rule file",
        ) && !files.iter().all(|file| is_plain_file(&file.text))
        {
            return Err(error);
        }
        let changes = files.into_iter().map(|FileChange { name, text }| {
            (Kind::File.key(tenant, &name), Some(pack(&StoredFile { text, is_configured })))
        });
        Ok(changes.collect())
    }

    fn check_level(&self, level: u32, what: &str) -> Result<(), RulesError> {
        if self.cluster.membership().level < level {
            return Err(RulesError::Invalid(format!(
                "release 0.1.0 cannot read {what}: first run 'tributary ctl upgrade finish'"
            )));
        }
        Ok(())
    }

    pub async fn delete(
        &self,
        tenant: &Tenant,
        author: Author,
        names: &[String],
    ) -> Result<(), RulesError> {
        for name in names {
            check_name(name)?;
        }
        let _guard = self.lock_changes(tenant).await?;
        self.check_limits(
            tenant,
            author,
            &names.iter().map(|name| (&**name, None)).collect::<Vec<_>>(),
        )?;
        for name in names {
            if !self.cluster.metadata().rule_files.contains_key(&Kind::File.key(tenant, name)) {
                return Err(no_file(tenant, name));
            }
        }
        self.put_files(names.iter().map(|name| (Kind::File.key(tenant, name), None)).collect())
            .await
    }

    /// Deletes all files and the objectives of a tenant.
    pub async fn delete_all(&self, tenant: &Tenant) -> Result<(), RulesError> {
        let files = self.cluster.metadata().rule_files.clone();
        let own = Kind::File.all(&files).filter(|(owner, ..)| owner == tenant);
        self.put_files(own.map(|(_, name, _)| (Kind::File.key(tenant, name), None)).collect()).await
    }

    pub fn file(&self, tenant: &Tenant, name: &str) -> Result<String, RulesError> {
        let catalogue = self.catalogue();
        let file = catalogue.files_of(tenant).iter().find(|file| file.name == name);
        match file.ok_or_else(|| no_file(tenant, name))?.as_ref() {
            CatalogueFile { error: Some(error), text, .. } if text.is_empty() => {
                Err(RulesError::Unreadable(error.clone()))
            }
            file => Ok(file.text.to_string()),
        }
    }

    pub async fn apply_objectives(
        &self,
        tenant: &Tenant,
        author: Author,
        text: String,
    ) -> Result<(), RulesError> {
        let _guard = self.lock_changes(tenant).await?;
        self.check_limits(tenant, author, &[(SLO_FILE, Some(&text))])?;
        let objectives =
            Objectives::parse(&text).map_err(|mistake| RulesError::Invalid(mistake.to_string()))?;
        let rules = slo::rule_file(&objectives, &self.options.naming);
        parse_file(SLO_FILE, &rules).map_err(|invalid| RulesError::InvalidFiles(vec![invalid]))?;
        let file = pack(&StoredFile { text, is_configured: false });
        self.put_files([(Kind::File.key(tenant, SLO_FILE), Some(file))].into()).await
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

    /// A sentence for each rule file and backfill that cannot be read, with its tenant.
    pub(crate) fn all_unreadable(&self) -> Vec<(Tenant, String)> {
        let catalogue = self.catalogue();
        let book = self.cluster.rule_states();
        let files = catalogue.files();
        let files = files.filter_map(|file| Some((file.tenant.clone(), file.error.clone()?)));
        let backfills = Kind::Backfill.all(&book.states).filter_map(|(tenant, name, backfill)| {
            let error = unpack::<Backfill>(backfill).err()?;
            Some((
                tenant,
                format!("the backfill {name} cannot be read, and does not run ({error})"),
            ))
        });
        files.chain(backfills).collect()
    }

    /// A sentence for each rule file and backfill of one tenant that cannot be read.
    pub fn unreadable(&self, tenant: &Tenant) -> Vec<String> {
        self.all_unreadable()
            .into_iter()
            .filter(|(owner, _)| owner == tenant)
            .map(|(_, sentence)| sentence)
            .collect()
    }

    /// The rule groups of a tenant, in the order of their files.
    pub fn groups(&self, tenant: &Tenant) -> Vec<GroupStatus> {
        let catalogue = self.catalogue();
        let backfills = self.backfills(tenant);
        let statuses = catalogue.groups_of(tenant).iter().map(|scheduled| {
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

    /// The span names of a service that a tenant's rules and SLOs match exactly.
    pub fn span_names(&self, tenant: &Tenant, service: &str) -> BTreeSet<String> {
        self.catalogue().span_names(tenant, service, &self.views(tenant))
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

    /// The outages of edges for which no backfill has been ordered yet to evaluate the rules again.
    pub(crate) fn outages(&self) -> Outages {
        let saved = self.cluster.rule_states().states.get(OUTAGES).cloned();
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
        let catalogue = self.catalogue();
        let ordered_at = self.clock.now();
        if !catalogue
            .groups_of(tenant)
            .iter()
            .any(|scheduled| filter.rules(scheduled).next().is_some())
        {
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
        let saved = book.states.get(&scheduled.key).map(|state| unpack(state)).transpose();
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
