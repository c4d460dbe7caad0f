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
mod imports;
pub(crate) mod incidents;
pub(crate) mod lineages;
mod loading;
mod local_copies;
mod objectives;
mod options;
pub(crate) mod pauses;
pub(crate) mod remote_write_target;
pub(crate) mod rule_file;
pub(crate) mod scheduled_group;
pub(crate) mod takeover;
pub(crate) mod teams;
pub(crate) mod tenant_rules;
pub(crate) mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use thiserror::Error;
use tributary_metadata::{DocumentChanges, MetadataCommand};
use tributary_model::{Limit, LimitExceeded, Tenant};
use tributary_query::report::SlowQueries;
use tributary_raft::{ChangeError, Cluster};
use tributary_reader::Views;
use tributary_runtime::{Budget, Clock, Crash, Permit, Share};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use self::backfill::Backfill;
use self::catalogue::Catalogue;
use self::changes::Change;
use self::document::{DocumentError, Kind, unpack, unpack_up_to, unpacked_bytes};
use self::encoding::proto::StoredFile;
pub use self::options::Options;
use self::rule_file::{BUILT_IN, RuleFile};
use self::scheduled_group::ScheduledGroup;
use self::teams::Author;
use crate::definition::InvalidFile;
use crate::evaluation::{GroupState, Lane, RuleState};

/// The name of the rule file that is generated from a tenant's objectives. The document of this
/// name holds the objectives themselves.
pub(crate) const SLO_FILE: &str = "built-in/slo";
/// The document with the thresholds that the evaluator has derived for a tenant. It is no rule
/// file.
const THRESHOLDS_FILE: &str = "built-in/slo-thresholds";
const BUILTIN_ALERTS_FILE: &str = "built-in/tributary.yml";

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
