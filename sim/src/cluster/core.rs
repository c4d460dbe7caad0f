//! A machine for a core, and the process that runs on it.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tributary_backup::{BackupError, Gap, PendingRestore, Restore, RestoreTarget};
use tributary_core::{Core, CoreError, CoreHandle, Environment, LinkPort, Options};
use tributary_disk::DataDir;
use tributary_identity::{JoinToken, Role};
use tributary_link::TcpAcceptor;
use tributary_model::{Duration, Tenant};
use tributary_proto::link::Levels;
use tributary_raft::{CoreOptions, MembershipError};
use tributary_runtime::{Clock, Shutdown};
use tributary_time::Millis;

use super::admin_ports::AdminPorts;
use super::machine::{Machine, StartedAgain};
use super::observed_service::ObservedService;
use super::surroundings::Surroundings;
use crate::bug::InjectedBug;
use crate::clock::SteppingClock;
use crate::disk::SimDisk;
use crate::plan::Fault;
use crate::{invariants, network};

pub(crate) struct CoreNode {
    pub(crate) machine: Arc<Machine<CoreHandle>>,
    pub(crate) setup: Arc<CoreSetup>,
}

/// The setup that all processes on the machine share.
pub(crate) struct CoreSetup {
    surroundings: Arc<Surroundings>,
    pub(crate) config: Mutex<CoreConfig>,
    pub(crate) clock: SteppingClock,
    /// Signals that the core has granted a vote.
    pub(crate) voted: Arc<Notify>,
    /// Signals that the core has acknowledged Raft entries.
    pub(crate) appended: Arc<Notify>,
}

#[derive(Clone)]
pub(crate) struct CoreConfig {
    /// Whether the machine is meant to run a core. Otherwise it is a spare.
    pub(crate) is_in_use: bool,
    /// The token with which a new core joins. Without a token, it bootstraps a cluster.
    pub(crate) token: Option<JoinToken>,
    /// True if a core that bootstraps a cluster restores it from the backup in the bucket.
    pub(crate) restores: bool,
    /// True if the restore takes the backup over from old cores that may still run.
    pub(crate) takes_over: bool,
    pub(crate) address: SocketAddr,
    pub(crate) peers: Vec<String>,
    pub(crate) levels: Levels,
}

impl CoreNode {
    pub(super) fn new(number: u8, surroundings: Arc<Surroundings>) -> Self {
        let address = SocketAddr::from((Ipv4Addr::new(10, 0, 0, number), 7443));
        let disk =
            SimDisk::new(surroundings.plan.bug.filter(|bug| *bug == InjectedBug::WatermarkApart));
        let config = Mutex::new(CoreConfig {
            is_in_use: false,
            token: None,
            restores: false,
            takes_over: false,
            address,
            peers: Vec::new(),
            levels: Levels::SUPPORTED,
        });
        let setup = Arc::new(CoreSetup {
            surroundings,
            config,
            clock: SteppingClock::new(Millis::ZERO),
            voted: Default::default(),
            appended: Default::default(),
        });
        let shared = setup.clone();
        let machine = Machine::new(
            format!("core-{number}"),
            address.ip(),
            disk,
            Box::new(move |machine, disk, shutdown| {
                Box::pin(shared.clone().run(machine, disk, shutdown))
            }),
        );
        setup.surroundings.admin_ports.lock().push(machine.clone());
        CoreNode { machine, setup }
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.setup.config.lock().is_in_use
    }

    /// Returns the handle of the running core. Panics if the core is down.
    pub(crate) fn handle(&self) -> CoreHandle {
        self.machine.life().expect("the core runs")
    }

    /// The number of link requests that the running core has received, of the kinds that
    /// `is_counted` selects.
    pub(crate) fn requests(&self, is_counted: impl Fn(&str) -> bool) -> u64 {
        let metrics = self.handle().cluster.collect_replication();
        let counted = metrics.iter().filter(|metric| {
            metric.name == "tributary_link_requests_total" && is_counted(&metric.labels[0].1)
        });
        counted.map(|metric| metric.samples()[0].value as u64).sum()
    }
}

impl CoreSetup {
    async fn run(
        self: Arc<Self>,
        machine: Arc<Machine<CoreHandle>>,
        disk: SimDisk,
        shutdown: Shutdown,
    ) -> anyhow::Result<()> {
        if !self.config.lock().is_in_use {
            return Ok(());
        }
        let _lock = DataDir::take(&disk).await?;
        let started = tokio::select! {
            started = Box::pin(self.start(&machine, disk.clone())) => started,
            () = shutdown.requested() => return Ok(()),
        };
        let mut core = match started {
            // The core was killed after it had left the cluster, but before its process ended.
            Err(CoreError::Membership(MembershipError::Drained)) => {
                self.config.lock().is_in_use = false;
                return Ok(());
            }
            // An object has vanished after the plan was made.
            Err(CoreError::Restore(BackupError::Incomplete { .. })) if self.has_lost_objects() => {
                if let Some(pending) = PendingRestore::read(&disk).await? {
                    pending.accept_loss(&disk).await?;
                }
                return Err(StartedAgain.into());
            }
            started => started?,
        };
        *machine.life.lock() = Some(core.handle().clone());
        let ended = tokio::select! {
            drained = core.run() => drained.map(|()| self.config.lock().is_in_use = false),
            () = shutdown.requested() => Ok(()),
        };
        machine.life.lock().take();
        core.stop().await?;
        Ok(ended?)
    }

    async fn start(
        &self,
        machine: &Arc<Machine<CoreHandle>>,
        disk: SimDisk,
    ) -> Result<Core, CoreError> {
        let surroundings = self.surroundings.clone();
        let config = self.config.lock().clone();
        let admin = AdminPorts { surroundings: surroundings.clone(), caller: machine.ip };
        let backup = surroundings.backup();
        let mut ca = None;
        if config.restores
            && config.token.is_none()
            && let Some(source) = backup.as_ref()
            && !tributary_identity::is_registered(&disk).await?
        {
            let target =
                RestoreTarget::Cluster { backup: Some(source), takes_over: config.takes_over };
            let restore = Restore { source, until: None, accepts_loss: false, target };
            ca = match restore.prepare(&disk, self.clock.now()).await {
                // Tables are also missing if the cores were lost before their first upload.
                Err(BackupError::Incomplete { gaps })
                    if self.has_lost_objects() || matches!(gaps[..], [Gap::Tables { .. }]) =>
                {
                    let accepting = Restore { accepts_loss: true, ..restore };
                    accepting.prepare(&disk, self.clock.now()).await?
                }
                prepared => prepared?,
            };
        }
        let identity =
            admin.identity(Role::Core, &machine.name, config.token.clone(), ca, &disk).await?;
        let endpoint = network::endpoint(
            &surroundings.network,
            config.address,
            Some(identity.link.server_config()),
        );
        let (acceptor, tcp) = TcpAcceptor::new(identity.link.clone());
        network::listen(&surroundings.network, config.address.ip(), acceptor);
        let options = self.options(config, &machine.name);
        let observed = surroundings.observed.clone();
        let machine = machine.clone();
        let voted = self.voted.clone();
        let appended = self.appended.clone();
        let link = Some(LinkPort {
            endpoint,
            tcp,
            memory: Default::default(),
            protocol_errors: observed.protocol_errors,
            middleware: Box::new(|core| {
                if !surroundings.plan.is_observed {
                    return core;
                }
                ObservedService { core, machine, surroundings, voted, appended }.start()
            }),
        });
        let usual = Environment::new(disk, Arc::new(self.clock.clone()));
        let restore_from = backup.clone();
        let environment =
            Environment { identity: Some(identity), link, backup, restore_from, ..usual };
        Core::start(environment, options).await
    }

    fn has_lost_objects(&self) -> bool {
        self.surroundings.observed.destructive_faults().has_lost_objects
    }

    fn options(
        &self,
        CoreConfig { address, peers, levels, .. }: CoreConfig,
        name: &str,
    ) -> Options {
        let plan = &self.surroundings.plan;
        let member = CoreOptions {
            address: address.to_string(),
            admin_address: name.into(),
            peers,
            levels,
            shards: plan.shards,
            entries_kept: plan.entries_kept,
            keeps_missed_entries: plan.keeps_missed_entries,
            copy_bytes_per_second: plan.copy_bytes_per_second,
            ..CoreOptions::default()
        };
        let mut options = Options { member, ..Options::default() };
        let settings = &mut options.member.settings;
        settings.max_round_trip =
            settings.max_round_trip.max(Duration::ms(plan.latency.as_millis() as u64 * 5 / 2));
        // The batches of the scripts are from 1970.
        settings.retention.raw = Duration::days(36_600);
        settings.retention.samples = Duration::days(36_600);
        settings.replace_after = Duration::seconds(plan.replace_after_s);
        if plan.has(Fault::ShortCertificates) {
            settings.certificate_lifetime = Duration::seconds(20);
        }
        if let Some(retention) = plan.retention {
            settings.retention = retention;
            // The fast clock skips whole days, in which no node can renew its certificate.
            settings.certificate_lifetime = Duration::days(6);
            options.backup.daily = retention.minutes.get();
        }
        if plan.shares_queries {
            options.series.heavy_after = std::time::Duration::ZERO;
        }
        options.backup.every = std::time::Duration::from_secs(plan.backup_every_s);
        options.store.head_bytes = usize::from(plan.shards) * plan.head_bytes;
        options.store.log.segment_bytes = plan.log_segment_bytes;
        options.rules.builtin_alerts = plan.builtin_alerts.map(|text| (Tenant::system(), text));
        if plan.has(Fault::Rules) {
            options.rules.builtin_alerts = Some((Tenant::system(), invariants::RULES));
            options.rules.remote_write = vec![self.surroundings.observed.remote_store.target()];
        }
        options.rules.alertmanagers = vec![self.surroundings.observed.delivered.target(name)];
        options
    }
}
