//! Faults of the bucket, and losses that only the backup and the edges together make up for.

use std::sync::atomic::Ordering;

use futures::future::join_all;
use tokio::time::sleep;
use tributary_proto::ShardId;

use super::world::World;
use crate::random::{between, fault_time, one_in, one_of, pause};

/// Tables are uploaded only once a day, so an operator asks for them in between.
pub(super) async fn fail_bucket(world: &World) {
    if one_in(2) {
        world.trace.fault("a backup is created and verified");
        world
            .cores
            .call(|core| async move { tokio::join!(core.backups.create(), core.backups.verify()) })
            .await;
    }
    let bucket = &world.cores.surroundings.bucket;
    let time = fault_time();
    world.trace.fault(format_args!("the bucket fails for {time:?}"));
    bucket.is_failing.store(true, Ordering::Relaxed);
    sleep(time).await;
    bucket.is_failing.store(false, Ordering::Relaxed);
}

pub(super) async fn lose_shard(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    let shard = ShardId(one_of(0..world.plan.shards));
    let survivor = one_of(cores.in_use());
    let hit = cores.in_use().filter(|core| core.machine.name != survivor.machine.name || one_in(2));
    let lives = Vec::from_iter(hit.filter_map(|core| Some((&core.machine, core.machine.life()?))));
    world.trace.fault(format_args!(
        "shard {shard} is lost on {:?}",
        Vec::from_iter(lives.iter().map(|(machine, _)| &machine.name))
    ));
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
    while !matches!(
        cores
            .call(|core| async move { core.control.repairs.rebuild(&[shard.0.into()], true).await })
            .await,
        Some(Ok(_))
    ) {
        pause(100..1_000).await;
    }
}

pub(super) async fn lose_all_cores(world: &World) {
    let cores = &world.cores;
    let _changing = world.changing_members.lock().await;
    let reserved = join_all(cores.all.iter().map(|core| core.machine.reserved.lock())).await;
    world.trace.fault("all cores are lost");
    cores.all.iter().for_each(|core| core.machine.lose_power());
    sleep(fault_time()).await;
    let count = between(1..6) as usize;
    world.trace.fault(format_args!("{count} cores restore the cluster"));
    drop(reserved);
    cores.restore(&cores.all[..count], one_in(2)).await;
}
