//! Gray failures: faults with which one core goes on running, and which nobody repairs.

use std::net::IpAddr;
use std::time::Duration;

use madsim::runtime::Handle;
use tokio::time::sleep;
use tributary_disk::memory::MemoryDisk;
use tributary_metadata::RaftGroupId;
use tributary_model::Tenant;
use tributary_raft::Cluster;
use tributary_time::Millis;

use super::core::CoreNode;
use super::cores::Cores;
use crate::random::{between, one_of, pause};

#[derive(Clone, Copy, Debug)]
pub(crate) enum LastingFault {
    /// Some of the core's links lose `percent` of their datagrams.
    Loss {
        links: Links,
        direction: Direction,
        percent: u64,
    },
    /// Each sync of the core's disk takes up to `longest_ms`.
    SlowDisk {
        longest_ms: u64,
    },
    /// The process runs for about a tenth of the time.
    SlowProcess,
    WrongClock {
        offset_ms: i64,
    },
}

#[derive(Clone, Copy, Debug)]
#[expect(clippy::enum_variant_names, reason = "each says where the links lead")]
pub(crate) enum Links {
    ToOneCore,
    ToAllCores,
    ToAllNodes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Both,
    Inbound,
    Outbound,
}

impl LastingFault {
    pub(crate) const BROKEN_LINK: Self =
        LastingFault::Loss { links: Links::ToOneCore, direction: Direction::Both, percent: 100 };

    pub(crate) fn random() -> Self {
        match between(0..7) {
            0..3 => LastingFault::Loss {
                links: one_of([
                    Links::ToOneCore,
                    Links::ToOneCore,
                    Links::ToAllCores,
                    Links::ToAllNodes,
                ]),
                direction: one_of([Direction::Both, Direction::Inbound, Direction::Outbound]),
                percent: one_of([100, 100, between(20..80)]),
            },
            3 => LastingFault::SlowDisk { longest_ms: one_of([1_000, 4_000, 4_000, 8_000]) },
            4 => LastingFault::SlowProcess,
            _ => {
                let size = one_of([
                    Millis::from_secs(5),
                    Millis::from_mins(5),
                    Millis::from_mins(50),
                    Millis::DAY,
                    Millis::from_days(30 * 365),
                ]);
                LastingFault::WrongClock { offset_ms: one_of([-1, 1]) * size.as_ms() }
            }
        }
    }

    /// Injects the fault into a core, and never returns. [`Cores::repair`] ends it, once this
    /// future is dropped.
    pub(crate) async fn inject(self, cores: &Cores, sick: &CoreNode, edges: &[IpAddr]) {
        let CoreNode { machine, setup } = sick;
        cores.surroundings.trace.fault(format_args!("{} has for good: {self:?}", machine.name));
        match self {
            LastingFault::Loss { links, direction, percent } => {
                let addresses = cores.in_use().map(|core| core.machine.ip);
                let mut others: Vec<_> = addresses.filter(|ip| *ip != machine.ip).collect();
                match links {
                    Links::ToOneCore => others = vec![one_of(others)],
                    Links::ToAllCores => {}
                    Links::ToAllNodes => others.extend(edges),
                }
                let mut lossy = cores.surroundings.network.lossy.lock();
                for other in others {
                    if direction != Direction::Inbound {
                        lossy.insert((machine.ip, other), percent);
                    }
                    if direction != Direction::Outbound {
                        lossy.insert((other, machine.ip), percent);
                    }
                }
            }
            LastingFault::SlowDisk { longest_ms } => *machine.disk.slowness_ms.lock() = longest_ms,
            LastingFault::SlowProcess => loop {
                Handle::current().pause(machine.node);
                pause(400..1_400).await;
                Handle::current().resume(machine.node);
                sleep(Duration::from_millis(100)).await;
            },
            LastingFault::WrongClock { offset_ms } => {
                setup.clock.step_to(Millis::from_ms(offset_ms));
            }
        }
        std::future::pending::<()>().await;
    }
}

/// The disk of a core at an earlier time.
pub(crate) struct DiskSnapshot {
    /// The id of the core.
    pub(crate) core: u64,
    disk: MemoryDisk,
}

impl CoreNode {
    /// Copies the disk of a running core as a power loss leaves it, and starts the core again.
    pub(crate) fn take_snapshot(&self) -> DiskSnapshot {
        let snapshot = DiskSnapshot { core: self.handle().cluster.id(), disk: MemoryDisk::new() };
        self.machine.lose_power();
        snapshot.disk.copy_from(&self.machine.disk.memory);
        self.machine.come_up();
        snapshot
    }
}

impl Cores {
    /// Ends all lasting faults of a core.
    pub(crate) fn repair(&self, CoreNode { machine, setup }: &CoreNode) {
        self.surroundings.trace.fault(format_args!("{} is repaired", machine.name));
        self.surroundings.network.lossy.lock().clear();
        *machine.disk.slowness_ms.lock() = 0;
        Handle::current().resume(machine.node);
        setup.clock.step_to(Millis::ZERO);
    }

    /// Starts a core from an earlier state of its disk.
    pub(crate) fn revert(&self, core: &CoreNode, snapshot: &DiskSnapshot) {
        let machine = &core.machine;
        self.surroundings.trace.fault(format_args!("{} is reverted to a snapshot", machine.name));
        self.surroundings.observed.raft.forget(snapshot.core);
        self.surroundings.observed.destructive_faults().has_reverted_core = true;
        machine.lose_power();
        machine.disk.memory.copy_from(&snapshot.disk);
        machine.come_up();
    }

    /// The core that evaluates the rules of a tenant, if one is known.
    pub(crate) fn evaluator_of(&self, tenant: &Tenant) -> Option<&CoreNode> {
        let evaluates = |cluster: &Cluster| {
            let evaluator = cluster.rule_states().evaluator_of(tenant);
            cluster.is_current(RaftGroupId::RULE_STATES)
                && evaluator.is_some_and(|evaluator| evaluator.core == cluster.id())
        };
        self.in_use().find(|core| core.machine.life().is_some_and(|life| evaluates(&life.cluster)))
    }
}
