//! The plan that a seed determines before the simulation: the size of the cluster and of its
//! buffers, and which faults happen how often.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tributary_metadata::RetentionPolicy;

use crate::bug::InjectedBug;

/// A kind of fault, or a feature that is used during the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Fault {
    /// The network loses datagrams
    PacketLoss,
    /// A node, some pairs of nodes, or one direction is partitioned
    Partitions,
    /// The process of a core is paused
    Pauses,
    /// An edge stops, is killed or loses power
    EdgeCrashes,
    /// A core does, often just after it has voted or acknowledged an entry
    CoreCrashes,
    /// All cores lose power at once
    Blackouts,
    /// The disk of a core takes up to seconds for a sync
    SlowDisks,
    /// The disk of an edge fails or is full
    EdgeDiskErrors,
    /// The disk of a core fails or is full
    CoreDiskErrors,
    /// Bits flip in the journal of an edge
    JournalDamage,
    /// The clock of an edge jumps by minutes
    ClockSteps,
    /// Cores join with a token, are drained, and get new addresses
    Resizing,
    /// A core, its disk, or some of its synced data is lost for good
    Losses,
    /// Tenants and API keys are added, changed and deleted
    Tenants,
    /// Nodes race for tokens, and try those that have expired or were revoked
    Tokens,
    /// Rolling upgrades, some of which fail
    Upgrades,
    /// Certificates live for 20 seconds
    ShortCertificates,
    /// Recording and alerting rules are evaluated, and their results are sent by remote write
    Rules,
    /// The cores upload backups to a bucket that fails
    BucketOutages,
    /// A shard loses two or all of its replicas, and is rebuilt
    ShardLosses,
    /// All cores are lost for good, and others restore the cluster
    Disasters,
    /// All cores but one are lost for good, and that one forces a new cluster
    MajorityLosses,
    /// Objects vanish from the bucket
    ObjectLosses,
    /// The CA is rotated, and the previous one is withdrawn.
    CaRotations,
    /// At the end, one core gets a bad link, disk, process or clock, which stays
    LastingFaults,
    /// The firewall of an edge blocks UDP, for a while or for good
    Firewalls,
    /// The seed runs the scenario for rules and alerts. Only that has the following faults
    Alerts,
    /// A client keeps its data for minutes, or always sends some of it late
    ClientQueues,
    /// The broker of an edge's Kafka source is down
    BrokerOutages,
    /// An edge loses its disk, and is replaced or never returns
    DeadEdges,
    /// The data of a site is late by 12 to 25 minutes
    LongBacklogs,
    /// The rules are edited
    RuleEdits,
}

/// The faults that only the scenario for alerts has.
const ONLY_WITH_ALERTS: [Fault; 6] = [
    Fault::Alerts,
    Fault::ClientQueues,
    Fault::BrokerOutages,
    Fault::DeadEdges,
    Fault::LongBacklogs,
    Fault::RuleEdits,
];
/// The faults that both scenarios have.
const ALSO_WITH_ALERTS: [Fault; 5] = [
    Fault::PacketLoss,
    Fault::Partitions,
    Fault::EdgeCrashes,
    Fault::CoreCrashes,
    Fault::Firewalls,
];

#[derive(Clone, Debug)]
pub struct Plan {
    /// The faults that are on, each with its intensity. With 4, a fault is four times as frequent
    /// as with 1.
    pub faults: BTreeMap<Fault, u64>,
    pub bug: Option<InjectedBug>,
    pub(crate) cores: u8,
    /// Whether the scenario for alerts runs on one core in place of `cores`. That takes a tenth of the
    /// time, because heartbeats are most of its work.
    pub(crate) has_one_core_for_alerts: bool,
    pub(crate) shards: u16,
    /// The time of a datagram from one node to another.
    pub(crate) latency: Duration,
    /// The time during which new faults begin. A script may take this much longer than usual.
    pub(crate) duration: Duration,
    /// The size at which a shard writes a checkpoint.
    pub(crate) head_bytes: usize,
    pub(crate) log_segment_bytes: u64,
    /// The number of entries that a log keeps for members that are down.
    pub(crate) entries_kept: u64,
    pub(crate) keeps_missed_entries: bool,
    /// How long an edge recognises a repeated request.
    pub(crate) dedup_window: Duration,
    pub(crate) replace_after_s: u64,
    /// The time between two uploads of the log. With zero, there is no backup unless a fault needs
    /// one.
    pub(crate) backup_every_s: u64,
    /// How many seconds before midnight UTC the simulation begins. With zero, it begins at a random
    /// time.
    pub(crate) before_midnight_s: u64,
    /// Whether each aggregation counts as heavy, so that the cores share it.
    pub(crate) shares_queries: bool,
    pub(crate) copy_bytes_per_second: u64,
    /// The retention policy of the cluster. With `None`, nothing expires.
    pub(crate) retention: Option<RetentionPolicy>,
    /// The rule file of the built-in alerts, unless the fault `Rules` brings its own.
    pub(crate) builtin_alerts: Option<&'static str>,
    /// Whether each edge keeps a local copy.
    pub(crate) has_local_copies: bool,
    /// Whether the requests to the cores are recorded and checked.
    pub(crate) is_observed: bool,
}

impl Plan {
    /// Draws the random plan of a seed. The plan has a generator of its own, so switching one fault
    /// off changes nothing else in it.
    pub fn draw(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut pick = |choices: &[u64]| choices[random.gen_range(0..choices.len())];
        // With all faults on, little would work, and so little could go wrong.
        let share = pick(&[1, 2, 2, 3]);
        let faults = Fault::value_variants().iter().filter_map(|fault| {
            let draw = match fault {
                // These excuse missing spans or rule out other faults, so they have to be rarer.
                Fault::JournalDamage | Fault::ObjectLosses | Fault::MajorityLosses => {
                    pick(&[0, 3, 3, 3, 3, 3])
                }
                Fault::Disasters | Fault::ShardLosses => pick(&[0, 3, 3]),
                Fault::Alerts => pick(&[0, 3]),
                _ if ONLY_WITH_ALERTS.contains(fault) => pick(&[0, 0, 1, 2]),
                _ => pick(&[0, 1, 2, 3]),
            };
            if draw < share { Some((*fault, pick(&[1, 2, 4]))) } else { None }
        });
        Plan {
            faults: faults.collect(),
            bug: None,
            cores: pick(&[1, 3, 3, 3, 4, 5]) as u8,
            shards: pick(&[1, 2, 4, 8]) as u16,
            latency: Duration::from_millis(pick(&[1, 1, 5, 40, 140])),
            duration: Duration::from_secs(pick(&[30, 60, 90])),
            head_bytes: pick(&[0, 256, 4 << 10, 1 << 20]) as usize,
            log_segment_bytes: pick(&[256 << 10, 64 << 20]),
            entries_kept: pick(&[0, 3, 20, 10_000]),
            dedup_window: Duration::from_secs(pick(&[45, 600])),
            replace_after_s: pick(&[0, 10, 15]),
            backup_every_s: pick(&[0, 0, 1, 3, 10]),
            before_midnight_s: pick(&[0, 0, 0, 0, 25, 60]),
            keeps_missed_entries: pick(&[0, 1]) > 0,
            shares_queries: pick(&[0, 1]) > 0,
            has_one_core_for_alerts: pick(&[0, 1, 1, 1, 1, 1]) > 0,
            ..Plan::calm()
        }
    }

    /// The plan that scripts start from: three cores without faults.
    pub(crate) fn calm() -> Self {
        Plan {
            faults: BTreeMap::new(),
            bug: None,
            cores: 3,
            has_one_core_for_alerts: false,
            shards: tributary_core::testing::SHARDS,
            latency: Duration::from_millis(1),
            duration: Duration::ZERO,
            head_bytes: 1 << 20,
            log_segment_bytes: 64 << 20,
            entries_kept: 1000,
            keeps_missed_entries: false,
            dedup_window: Duration::ZERO,
            replace_after_s: 0,
            backup_every_s: 0,
            before_midnight_s: 0,
            shares_queries: false,
            copy_bytes_per_second: 100 << 20,
            retention: None,
            builtin_alerts: None,
            has_local_copies: false,
            is_observed: true,
        }
    }

    /// Makes the plan consistent, once its faults are chosen.
    #[must_use]
    pub fn reconciled(mut self) -> Self {
        if self.has(Fault::Alerts) {
            self.faults.retain(|fault, _| {
                ONLY_WITH_ALERTS.contains(fault) || ALSO_WITH_ALERTS.contains(fault)
            });
            // It runs for ten times as long, and its clients retry for longer.
            let dedup_window = Duration::from_secs(600);
            let shards = self.shards.min(4);
            let cores = if self.has_one_core_for_alerts { 1 } else { self.cores };
            return Plan {
                cores,
                shards,
                dedup_window,
                backup_every_s: 0,
                replace_after_s: 0,
                ..self
            };
        }
        self.faults.retain(|fault, _| !ONLY_WITH_ALERTS.contains(fault));
        let backup_faults =
            [Fault::BucketOutages, Fault::ShardLosses, Fault::Disasters, Fault::ObjectLosses];
        if self.backup_every_s == 0 && backup_faults.iter().any(|fault| self.has(*fault)) {
            self.backup_every_s = 10;
        }
        if self.has(Fault::ObjectLosses) {
            // A restore could get a CA that is withdrawn.
            self.faults.remove(&Fault::CaRotations);
        }
        if self.loses_metadata() {
            // These rely on the last changes of the cluster metadata.
            let lost =
                [Fault::Resizing, Fault::Losses, Fault::Tenants, Fault::Tokens, Fault::Upgrades];
            self.faults.retain(|fault, _| !lost.contains(fault));
        }
        self
    }

    /// Whether the last changes of the cluster metadata may get lost.
    pub(crate) fn loses_metadata(&self) -> bool {
        self.has(Fault::Disasters) || self.has(Fault::MajorityLosses)
    }

    pub(crate) fn has(&self, fault: Fault) -> bool {
        self.faults.contains_key(&fault)
    }
}
