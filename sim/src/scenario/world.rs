//! The nodes and clients of the scenario, and what its faults share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tributary_access::{Limits, TenantSpec};
use tributary_core::CoreHandle;
use tributary_model::Tenant;
use tributary_rules::{Author, FileChange};
use tributary_time::Timestamp;

use crate::clients::Clients;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode, Exit};
use crate::invariants::{self, Entry, Excuses, MARKER_RULES, Observed, Violation, violated};
use crate::oracle::CROWDED;
use crate::plan::{Fault, Plan};
use crate::random::{one_in, one_of};
use crate::trace::Trace;

/// How long the rules run before the first fault, so that the first period of their alert is over.
const RULES_WARM_UP: Duration = Duration::from_secs(24);
/// The number of tenants that have rules of their own if the plan has rules.
pub(super) const TEAMS: usize = 5;

/// A change of the cluster metadata is in a healthy bucket after this time.
const METADATA_UPLOAD_TIME: Duration = Duration::from_secs(15);

pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) trace: Trace,
    pub(super) observed: Observed,
    pub(super) cores: Cores,
    pub(super) clients: Rc<Clients>,
    /// The time at which the faults have begun.
    pub(super) began: Timestamp,
    /// The time from which no new fault begins.
    pub(super) calm_at: Instant,
    /// Whether each tenant and API key must exist. One whose last change had no response is not
    /// listed.
    pub(super) promised: RefCell<BTreeMap<Entry, bool>>,
    /// A lock that is held while cores are added, drained or lost.
    pub(super) changing_members: Mutex<()>,
    /// The last version of the tenant registry that each core has had.
    pub(super) registry_versions: RefCell<BTreeMap<u64, u64>>,
    pub(super) excuses: RefCell<Excuses>,
    /// The region of the edge whose journal may be damaged.
    pub(super) region_to_damage: &'static str,
    /// Whether the last check has begun to delete data.
    pub(super) is_deleting: Cell<bool>,
}

impl World {
    pub(super) async fn start(plan: Plan, trace: Trace) -> Self {
        let cores = Cores::start(plan.clone(), trace.clone()).await;
        let edges =
            [EdgeNode::start(1, "north", &cores).await, EdgeNode::start(2, "south", &cores).await];
        limit_groups(&cores).await;
        // Otherwise the faults hit a cluster that is still forming.
        if plan.has(Fault::Rules) {
            record_markers(&cores).await;
            add_teams(&cores).await;
            sleep(RULES_WARM_UP).await;
        } else if one_in(2) {
            cores.settle().await;
        }
        if plan.loses_metadata() {
            // Edges cannot make up for the loss of their own registrations.
            while edges.iter().any(|edge| edge.machine.life().is_none()) {
                sleep(METADATA_UPLOAD_TIME).await;
            }
            sleep(METADATA_UPLOAD_TIME).await;
            let uploaded = || cores.all[0].handle().cluster.metadata().backup.metadata_uploaded;
            while plan.backup_every_s > 0 && uploaded() == Timestamp::EPOCH {
                sleep(METADATA_UPLOAD_TIME).await;
            }
        }
        let observed = cores.surroundings.observed.clone();
        let clients = Rc::new(Clients::new(trace.clone(), observed.clone(), edges, &plan));
        World {
            began: now(),
            calm_at: Instant::now() + plan.duration,
            promised: RefCell::default(),
            changing_members: Mutex::default(),
            registry_versions: RefCell::default(),
            excuses: RefCell::default(),
            region_to_damage: one_of(&clients.edges).region,
            is_deleting: Cell::default(),
            plan,
            trace,
            observed,
            cores,
            clients,
        }
    }

    pub(super) fn regions(&self) -> impl Iterator<Item = &'static str> {
        self.clients.edges.iter().map(|edge| edge.region)
    }

    /// Runs a future, unless the time for faults ends first.
    pub(super) async fn during_faults<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        timeout(self.calm_at.checked_duration_since(Instant::now())?, work).await.ok()
    }

    /// Returns the first violation so far. A node has to run on a sound disk, in whatever state its
    /// last process has left the data.
    pub(super) fn check(&self) -> Result<(), Violation> {
        self.observed.check()?;
        let cores = self.cores.all.iter().map(|core| (&core.machine.name, core.machine.exit()));
        let edges = self.clients.edges.iter().map(|edge| (&edge.machine.name, edge.machine.exit()));
        for (name, exit) in cores.chain(edges) {
            if let Some(Exit::Failed(error)) = exit {
                return violated("nodes keep running", format!("{name}: {error}"));
            }
        }
        Ok(())
    }

    /// Describes why the cluster is not healthy.
    pub(super) async fn describe(&self) -> String {
        let status = self.cores.status().await.unwrap_or_default();
        let machines =
            self.cores.in_use().map(|core| (&core.machine.name, core.machine.life().is_some()));
        let cores = status
            .cores
            .iter()
            .map(|core| (&core.name, core.phase(), &core.problem, &core.backup_problem));
        let groups = status
            .raft_groups()
            .map(|group| (group.shard, group.replicas.len(), group.is_moving, &group.shortage));
        format!(
            "started: {:?}; members: {:?}; Raft groups with replicas, moves and shortages: {:?}",
            machines.collect::<Vec<_>>(),
            cores.collect::<Vec<_>>(),
            groups.collect::<Vec<_>>()
        )
    }
}

/// Gives the tenant [`CROWDED`] so few groups that most of its spans count in overflow groups.
async fn limit_groups(cores: &Cores) {
    cores
        .retry(|core: CoreHandle| async move {
            let limits = Limits { label_sets: Some(8), ..Limits::default() };
            let tenant = Tenant::new(CROWDED).expect("a valid name");
            let spec = |revision| TenantSpec { revision, limits, ..TenantSpec::default() };
            core.control.tenants.apply(tenant, spec, false).await
        })
        .await;
}

/// Adds tenants with rules of their own, so that several cores evaluate.
async fn add_teams(cores: &Cores) {
    for number in 0..TEAMS {
        cores
            .retry(|core: CoreHandle| async move {
                let tenant = invariants::team(number);
                let no_slos = "{ availability: off, latency: off }".into();
                core.rules.apply_objectives(&tenant, Author::Operator, no_slos).await?;
                let file = FileChange { name: "rules.yml".into(), text: invariants::RULES.into() };
                core.rules.apply(&tenant, Author::Operator, vec![file]).await
            })
            .await;
    }
}

async fn record_markers(cores: &Cores) {
    cores
        .retry(|core: CoreHandle| async move {
            let file = FileChange { name: "markers.yml".into(), text: MARKER_RULES.into() };
            core.rules.apply(&Tenant::default(), Author::Operator, vec![file]).await
        })
        .await;
}
