//! Faults of the bucket, and losses that only the backup and the edges together make up for.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;
use tributary_proto::ShardId;

use super::ca;
use super::machines::{crash_recovering_edge, stay_down};
use super::world::World;
use crate::bucket::BucketFault;
use crate::cluster::{CoreNode, Outage};
use crate::plan::Fault;
use crate::random::{any_of, between, fault_time, one_in, one_of, pause};

/// An edge finds the cores of a restored cluster within this time.
const RECONNECTION_TIME: Duration = Duration::from_secs(40);

/// Makes the bucket fail for a while. Tables are uploaded only once a day, so an operator sometimes
/// asks for a backup before, and for a verification afterwards.
pub(super) async fn fail_bucket(world: &World) {
    if one_in(3) {
        world.trace.fault("a backup is created");
        world.cores.call(|core| async move { core.backups.create().await }).await;
    }
    let bucket = &world.cores.surroundings.bucket;
    let time = fault_time();
    let fault = BucketFault { percent: one_of([20, 75, 100]), spares_reads: one_in(2) };
    world.trace.fault(format_args!("the bucket fails for {time:?}: {fault:?}"));
    *bucket.fault.lock() = fault;
    sleep(time).await;
    *bucket.fault.lock() = BucketFault::default();
    if one_in(2) {
        world.trace.fault("the backup is verified");
        world.cores.call(|core| async move { core.backups.verify().await }).await;
    }
}

pub(super) async fn lose_object(world: &World) {
    let bucket = &world.cores.surroundings.bucket;
    let folder = one_of(["log", "log", "tables", "manifests"]);
    if let Some(object) = any_of(bucket.names(folder).await) {
        world.trace.fault(format_args!("the object {object} vanishes"));
        world.observed.destructive_faults().has_lost_objects = true;
        bucket.lose(&object).await;
    }
}

pub(super) async fn lose_shard(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    let shard = ShardId(one_of(0..world.plan.shards));
    let Some(survivor) = any_of(cores.in_use()) else { return };
    let hit = cores.in_use().filter(|core| core.machine.name != survivor.machine.name || one_in(2));
    let lives: Vec<_> =
        hit.filter_map(|core| Some((&core.machine, core.machine.life()?))).collect();
    world.trace.fault(format_args!(
        "shard {shard} is lost on {:?}",
        lives.iter().map(|(machine, _)| &machine.name).collect::<Vec<_>>()
    ));
    world.observed.destructive_faults().has_rebuilt_shards = true;
    for (machine, life) in lives {
        world.observed.raft.forget(life.cluster.id());
        // A single core would begin an absent shard anew, and repairs a damaged one by itself.
        let lose = machine.call(|core| async move {
            let replica = core.cluster.replica(shard);
            if core.cluster.is_alone() {
                replica.log_is_damaged("the simulator says so".into()).await;
            } else {
                replica.discard().await;
            }
        });
        lose.await;
    }
    pause(1..5_000).await;
    cores
        .retry(|core| async move { core.control.repairs.rebuild(&[shard.0.into()], true).await })
        .await;
    disturb_resending(world).await;
}

pub(super) async fn lose_all_cores(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    switch_off(world, &cores.all.each_ref()).await;
    while one_in(4) {
        world.trace.fault("a core begins a restore, which is repeated on a new disk");
        cores.restore(&cores.all[..1], true).await;
        pause(one_of([1..1_000, 1..8_000])).await;
        switch_off(world, &[&cores.all[0]]).await;
    }
    let count = between(1..6) as usize;
    world.trace.fault(format_args!("{count} cores restore the cluster"));
    let restore = cores.restore(&cores.all[..count], !one_in(3));
    tokio::join!(restore, interrupt(world, &cores.all[0]), disturb_resending(world));
}

pub(super) async fn lose_majority(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    // The survivor has to have been a member, but may be lagging by now.
    if cores.in_use().count() < 3 || world.during_faults(cores.settle()).await.is_none() {
        return;
    }
    pause(1..15_000).await;
    let Some(survivor) = any_of(cores.in_use()) else { return };
    let lost: Vec<_> =
        cores.in_use().filter(|core| core.machine.name != survivor.machine.name).collect();
    world.observed.destructive_faults().has_lost_unsaved_data |= world.plan.backup_every_s == 0;
    switch_off(world, &lost).await;
    world.trace.fault(format_args!("{} forces a new cluster", survivor.machine.name));
    tokio::join!(cores.force_new_cluster(), interrupt(world, survivor));
    tokio::join!(cores.finish_rebuilds(), disturb_resending(world));
    for core in &lost[..2] {
        let token = cores.token_for(&core.machine.name, true).await;
        let _reserved = core.machine.reserved.lock().await;
        cores.install(core, Some(token)).await;
    }
    if world.plan.has(Fault::CaRotations) {
        ca::replace_if_lost(world).await;
    }
}

/// Takes cores away for good, and lets some time pass.
async fn switch_off(world: &World, lost: &[&CoreNode]) {
    let _reserved = join_all(lost.iter().map(|core| core.machine.reserved.lock())).await;
    let names: Vec<_> = lost.iter().map(|core| &core.machine.name).collect();
    world.trace.fault(format_args!("{names:?} are lost"));
    world.observed.destructive_faults().has_rebuilt_shards = true;
    if lost.len() < world.cores.in_use().count() {
        world.cores.lose_for_good(lost);
    }
    for core in lost {
        core.machine.lose_power();
    }
    sleep(fault_time()).await;
}

/// In half of the cases, crashes the core that bootstraps the new cluster.
async fn interrupt(world: &World, CoreNode { machine, .. }: &CoreNode) {
    if one_in(2) {
        pause(1..1_000).await;
        let _reserved = machine.reserved.lock().await;
        let how = machine.go_down(Outage::random()).await;
        stay_down(world, machine, how).await;
    }
}

/// Often crashes an edge when it has just learned that it has to send its batches again. That
/// is mostly after the time for other faults.
async fn disturb_resending(world: &World) {
    if !one_in(3) {
        crash_recovering_edge(world, RECONNECTION_TIME).await;
    }
}
