//! Faults of machines: their processes, disks and clocks.

use std::sync::Arc;
use std::time::Duration;

use madsim::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tributary_time::Millis;

use super::world::World;
use crate::clients::ClientBehavior;
use crate::clock::LONGEST_STEP_S;
use crate::cluster::{CoreNode, EdgeNode, Machine, Outage};
use crate::disk::{FINGERPRINTS, JOURNAL, SHARDS, Step, Trouble};
use crate::invariants::{self, RECOVERY, Violation};
use crate::plan::Fault;
use crate::random::{any_of, between, fault_time, one_in, one_of, pause};

/// Crashes the next edge that closes a producer or learns of a new timeline, within its next
/// writes.
pub(super) async fn crash_recovering_edge(world: &World, patience: Duration) {
    let mut region = world.observed.recovering_edge.subscribe();
    if timeout(patience, region.changed()).await.is_err() {
        return;
    }
    let edge = world.clients.edges.iter().find(|edge| edge.region == *region.borrow());
    let Some(EdgeNode { machine, .. }) = edge else { return };
    let Ok(_reserved) = machine.reserved.try_lock() else { return };
    let step = Step::After { steps: between(1..8), under: "edge/outbox" };
    let how = machine.go_down(one_of([Outage::Power(step), Outage::Process(step)])).await;
    stay_down(world, machine, how).await;
}

pub(super) async fn crash_edge(world: &World) {
    if one_in(6) {
        return crash_recovering_edge(world, Duration::from_secs(3)).await;
    }
    let machine = &one_of(&world.clients.edges).machine;
    let Ok(_reserved) = machine.reserved.try_lock() else { return };
    if one_in(6) {
        // The crash then hits the edge while it closes its producer and signs off.
        machine.stop();
    }
    let how = machine.go_down(Outage::random()).await;
    // The other edge keeps its journal, so that all invariants hold for its region.
    let is_damaged = world.plan.has(Fault::JournalDamage) && machine.name == world.region_to_damage;
    for _ in 0..if is_damaged { between(0..3) } else { 0 } {
        if let Some(record) = machine.disk.damage(JOURNAL).await {
            world.trace.fault(format_args!("{}: record {record} is damaged", machine.name));
            world.observed.destructive_faults().damaged_edges.insert(machine.name.clone());
        }
    }
    stay_down(world, machine, how).await;
}

pub(super) async fn crash_core(world: &World) {
    let Some(CoreNode { machine, setup }) = any_of(world.cores.in_use()) else { return };
    let Ok(_reserved) = machine.reserved.try_lock() else { return };
    let how = if one_in(2) {
        machine.go_down(Outage::random()).await
    } else {
        let (promised, what) = one_of([(&setup.voted, "a vote"), (&setup.appended, "an append")]);
        if timeout(Duration::from_secs(10), promised.notified()).await.is_err() {
            return;
        }
        machine.lose_power();
        format!("power loss after {what}")
    };
    stay_down(world, machine, how).await;
}

pub(super) async fn blackout(world: &World) {
    let machines = world.cores.in_use().map(|core| &core.machine);
    let hit: Vec<_> =
        machines.filter_map(|machine| Some((machine, machine.reserved.try_lock().ok()?))).collect();
    for (machine, _) in &hit {
        machine.lose_power();
    }
    futures::future::join_all(
        hit.iter().map(|(machine, _)| stay_down(world, machine, "blackout".into())),
    )
    .await;
}

pub(super) async fn pause_core(world: &World) {
    let Some(CoreNode { machine, .. }) = any_of(world.cores.in_use()) else { return };
    let time = fault_time();
    let Ok(_reserved) = machine.reserved.try_lock() else { return };
    world.trace.fault(format_args!("{} is paused for {time:?}", machine.name));
    Handle::current().pause(machine.node);
    sleep(time).await;
    Handle::current().resume(machine.node);
}

pub(super) async fn slow_disk(world: &World) {
    let Some(CoreNode { machine, .. }) = any_of(world.cores.in_use()) else { return };
    let time = fault_time();
    let ms = one_of([50, 500, 8_000]);
    world.trace.fault(format_args!("{}: syncs take up to {ms} ms for {time:?}", machine.name));
    *machine.disk.slowness_ms.lock() = ms;
    sleep(time).await;
    *machine.disk.slowness_ms.lock() = 0;
}

pub(super) async fn fail_core_disk(world: &World) {
    let folders = ["", "log", "log", SHARDS, SHARDS];
    let Some(core) = any_of(world.cores.in_use()) else { return };
    fail_disk(world, &core.machine, &folders).await;
}

/// Makes the disk of a random edge fail for a while. Afterwards the edge has to accept a request
/// without a restart, unless it is told to stop.
pub(super) async fn fail_edge_disk(world: &World) -> Result<(), Violation> {
    let clients = &world.clients;
    let edge = one_of(0..world.clients.edges.len());
    fail_disk(world, &clients.edges[edge].machine, &["", JOURNAL, JOURNAL, FINGERPRINTS]).await;
    let Some(life) = clients.life(edge) else { return Ok(()) };
    let began = Instant::now();
    let request = clients.start(edge, ClientBehavior::default());
    while clients.life(edge).is_some_and(|now| now.producer == life.producer)
        && !clients.edges[edge].machine.is_stopping()
        && !request.is_acked(clients)
    {
        if began.elapsed() > RECOVERY {
            return Err(invariants::does_not_recover(clients.edges[edge].region));
        }
        pause(50..150).await;
    }
    Ok(())
}

pub(super) fn step_clock(world: &World) {
    let edge = one_of(&world.clients.edges);
    let longest_ms = LONGEST_STEP_S * 1_000;
    let off_ms = one_of([-1, 0, 1]) * between(0..longest_ms) as i64;
    world.trace.fault(format_args!("{}: the clock is off by {off_ms} ms", edge.region));
    edge.clock.step_to(Millis::from_ms(off_ms));
}

async fn fail_disk<L>(world: &World, machine: &Machine<L>, folders: &[&'static str]) {
    if one_in(2) {
        return fail_rare_write(world, machine).await;
    }
    let trouble = Trouble::random(folders);
    let time = fault_time();
    world.trace.fault(format_args!("{}: {trouble:?} for {time:?}", machine.name));
    machine.disk.begin(trouble);
    sleep(time).await;
    machine.disk.end_trouble();
}

/// Makes single writes fail. Rare kinds of writes are hit as often as frequent ones.
async fn fail_rare_write<L>(world: &World, machine: &Machine<L>) {
    let aimed = async {
        for _ in 0..between(1..4) {
            let place = machine.disk.trap().fail(Step::Rare { odds: one_of([1, 2, 5]) }).await;
            world.trace.fault(format_args!("{}: an I/O error {place}", machine.name));
        }
    };
    machine.disk.begin_aimed_errors();
    let _ = timeout(Duration::from_secs(15), aimed).await;
    machine.disk.end_trouble();
}

/// Starts a machine after a while. Now and then it crashes again while it recovers.
pub(super) async fn stay_down<L: Clone + Send + 'static>(
    world: &World,
    machine: &Arc<Machine<L>>,
    mut how: String,
) {
    loop {
        let time = fault_time();
        world.trace.fault(format_args!("{} is down for {time:?}: {how}", machine.name));
        sleep(time).await;
        machine.come_up();
        world.observed.recovering.notify_waiters();
        if !one_in(4) {
            return;
        }
        how = machine.go_down(Outage::random()).await;
    }
}
