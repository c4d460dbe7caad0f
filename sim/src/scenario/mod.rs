//! The scenario that most seeds run. The others run that of `alerts`.
//!
//! Clients send to two edges all the time. Each fault of the seed's plan has a loop of its own, so
//! the faults overlap. When their time is over, the cluster has to heal by itself, and queries have
//! to return what the clients have sent. At last one core may get faults that stay.

mod backups;
mod ca;
mod checks;
mod machines;
mod membership;
mod partitions;
mod rates;
mod tenants;
mod tokens;
mod upgrades;
mod watch;
mod world;

use std::rc::Rc;
use std::time::Duration;

use futures::future::try_join_all;
use madsim::task::spawn_local;
use tokio::time::{sleep, sleep_until};
use tributary_model::Tenant;

use self::world::World;
use crate::cluster::LastingFault;
use crate::invariants::{self, Violation, violated};
use crate::plan::{Fault, Plan};
use crate::random::{one_in, one_of, pause};
use crate::trace::Trace;

/// How long the faults that are under way, the healing and the final checks may take together.
const HEALING_TIME: Duration = Duration::from_secs(900);

pub(crate) async fn run(plan: Plan, trace: Trace) -> Result<(), Violation> {
    let deadline = spawn_local(sleep(plan.duration + HEALING_TIME));
    let world = Rc::new(Box::pin(World::start(plan, trace)).await);
    let storm_and_heal = Box::pin(async {
        storm(&world).await?;
        world.heal().await?;
        invariants::no_divergence_is_reported(&world.cores).await?;
        Box::pin(leave_faults_in_place(&world)).await
    });
    let verdict = tokio::select! {
        violation = Box::pin(world.watch()) => violation,
        violation = Box::pin(world.keep_querying()) => violation,
        verdict = storm_and_heal => verdict,
        _ = deadline => violated("the cluster settles", world.describe().await),
    };
    // An earlier violation says more than its consequences.
    world.check().and(verdict)
}

async fn storm(world: &Rc<World>) -> Result<(), Violation> {
    let plan = &world.plan;
    let network = &world.cores.surroundings.network;
    let clients = spawn_local(world.clients.clone().keep_sending());
    let metrics_clients = spawn_local(world.clients.clone().keep_sending_metrics());
    *network.loss_percent.lock() = plan.faults.get(&Fault::PacketLoss).copied().unwrap_or(0);
    let loops: Vec<_> = plan
        .faults
        .iter()
        .map(|(fault, intensity)| spawn_local(repeat(world.clone(), *fault, *intensity)))
        .collect();
    sleep_until(world.calm_at).await;
    clients.abort();
    metrics_clients.abort();
    *network.loss_percent.lock() = 0;
    try_join_all(loops).await.expect("a panic ends the run");
    world.check()
}

/// Gives one core lasting faults if the plan has them, and checks that the cluster stays live. Half
/// of them hit the core that evaluates the rules, which has more to lose than the others.
async fn leave_faults_in_place(world: &World) -> Result<(), Violation> {
    let cores = &world.cores;
    if !world.plan.has(Fault::LastingFaults) || cores.in_use().count() < 3 {
        return Ok(());
    }
    let sick = match cores.evaluator_of(&Tenant::default()) {
        Some(evaluator) if one_in(2) => evaluator,
        _ => one_of(cores.in_use()),
    };
    let is_reverted = one_in(6);
    if is_reverted {
        Box::pin(membership::roll_back(world, sick)).await;
    }
    let count = one_of([1, 1, 1, 2]) - usize::from(is_reverted);
    let faults: Vec<_> = (0..count).map(|_| LastingFault::random()).collect();
    invariants::stays_live(cores, &world.clients.edges, sick, &faults, async {}).await?;
    invariants::no_divergence_is_reported(cores).await
}

async fn repeat(world: Rc<World>, fault: Fault, intensity: u64) {
    let longest_pause_ms = match fault {
        Fault::Tenants => 6_000,
        Fault::CaRotations => 12_000,
        Fault::Blackouts => 80_000,
        // The first one always comes in time.
        Fault::Disasters | Fault::MajorityLosses => {
            intensity * world.plan.duration.as_millis() as u64 - 1
        }
        _ => 24_000,
    } / intensity;
    while world.during_faults(await_next_fault(&world, longest_pause_ms)).await.is_some() {
        if let Err(violation) = Box::pin(inject(&world, fault)).await {
            return world.observed.report(violation);
        }
    }
}

/// Waits for a random time until the next fault is due. Often that is early, in order to hit the
/// recovery from another fault.
async fn await_next_fault(world: &World, longest_pause_ms: u64) {
    let during_recovery = async {
        pause(0..longest_pause_ms / 3).await;
        world.observed.recovering.notified().await;
        pause(one_of([0..1, 0..50, 0..1_500])).await;
    };
    tokio::select! {
        () = pause(1..longest_pause_ms) => {}
        () = during_recovery, if one_in(2) => {}
    }
}

/// Injects a fault once, and returns when it is over.
async fn inject(world: &World, fault: Fault) -> Result<(), Violation> {
    match fault {
        Fault::Partitions => partitions::partition(world).await,
        Fault::Firewalls => partitions::block_udp(world).await,
        Fault::Pauses => machines::pause_core(world).await,
        Fault::EdgeCrashes | Fault::JournalDamage => machines::crash_edge(world).await,
        Fault::CoreCrashes => machines::crash_core(world).await,
        Fault::Blackouts => machines::blackout(world).await,
        Fault::SlowDisks => machines::slow_disk(world).await,
        Fault::EdgeDiskErrors => machines::fail_edge_disk(world).await?,
        Fault::CoreDiskErrors => machines::fail_core_disk(world).await,
        Fault::ClockSteps => machines::step_clock(world),
        Fault::Resizing => membership::resize(world).await,
        Fault::Losses => membership::lose(world).await,
        Fault::Tenants => tenants::change(world).await?,
        Fault::Tokens => tokens::race(world).await?,
        Fault::CaRotations => ca::advance(world).await,
        Fault::Upgrades => upgrades::roll_out(world).await?,
        Fault::BucketOutages => backups::fail_bucket(world).await,
        Fault::ShardLosses => backups::lose_shard(world).await,
        Fault::Disasters => backups::lose_all_cores(world).await,
        Fault::MajorityLosses => backups::lose_majority(world).await,
        Fault::ObjectLosses => backups::lose_object(world).await,
        // These last for the whole scenario, or come after it.
        Fault::PacketLoss | Fault::ShortCertificates | Fault::Rules | Fault::LastingFaults => {}
        Fault::Alerts
        | Fault::ClientQueues
        | Fault::BrokerOutages
        | Fault::DeadEdges
        | Fault::LongBacklogs
        | Fault::RuleEdits => unreachable!("only the scenario for alerts has it"),
    }
    Ok(())
}
