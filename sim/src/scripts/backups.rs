//! Backups while members change, and old cores after a restore.

use std::time::Duration;

use tokio::time::sleep;
use tributary_core::testing::{batch, watermark};
use tributary_metadata::MetadataCommand;
use tributary_proto::ShardId;
use tributary_time::Millis;

use crate::cluster::{Cores, Exit, Outage};
use crate::disk::Step;

pub(super) async fn a_new_leader_that_has_copied_its_shard_leaves_no_gap_in_the_backup(
    cores: &Cores,
) {
    let [first, _, _, fourth, fifth, _] = &cores.all;
    cores.await_backup().await;
    cores.send(4..=6).await;
    tokio::join!(cores.add(fourth), cores.add(fifth));
    cores.send(7..=9).await;
    cores.agree_on(9).await;
    cores.await_backup().await;
    assert_eq!(first.handle().cluster.metadata().backup.gap, None);
}

pub(super) async fn old_cores_that_still_run_are_fenced_off_by_a_restore(cores: &Cores) {
    let [old, ..] = &cores.all;
    let new = &cores.all[3..];
    cores.await_backup().await;
    let old_core = old.handle();
    let backed_up = || old.handle().cluster.metadata().backup.shards[&0].entries;
    // The new cores ask their own cluster first, since the old one does not know their tokens.
    cores.surroundings.admin_ports.lock().rotate_left(3);
    let takes_over = true;
    cores.restore(new, takes_over).await;
    cores.send(4..=4).await;
    cores.agree_on(4).await;

    // The old cores still take batches, but never tell an edge that these are in the backup.
    let before = backed_up();
    let sent = old
        .machine
        .call(|core| async move { core.cluster.store().propose(ShardId(0), batch(0, 4)).await });
    assert!(matches!(sent.await, Some(Ok(_))));
    sleep(Duration::from_secs(30)).await;
    assert_eq!(
        (backed_up(), watermark(&old_core.cluster.store().views()[0])),
        (before, Some(Millis::from_secs(4)))
    );
    assert!(
        old_core
            .backups
            .problem()
            .is_some_and(|problem| problem.contains("was restored elsewhere"))
    );

    for core in &cores.all[..3] {
        core.machine.lose_power();
    }
    old.is_refused("removed from its cluster").await;
    assert!(new.iter().all(|core| !matches!(core.machine.exit(), Some(Exit::Failed(_)))));
}

pub(super) async fn a_rebuild_that_another_core_has_finished_leaves_no_second_leader(
    cores: &Cores,
) {
    let [first, second, third, ..] = &cores.all;
    let order_rebuild = async |core| {
        let timeline = first.handle().cluster.membership().timeline_of(0).next();
        let timeline = timeline.expect("there are few rebuilds");
        let order = MetadataCommand::BeginRebuild { shard: 0, timeline, core, accepts_loss: false };
        first.change(order).await;
    };
    for (steps, batch) in (1..48).step_by(2).zip(4..) {
        cores.await_backup().await;
        let discard = third.machine.call(|core| async move {
            core.cluster.parked(ShardId(0)).await.replica.discard().await;
        });
        let crash = async {
            discard.await;
            third.machine.go_down(Outage::Process(Step::After { steps, under: "log" })).await;
        };
        tokio::join!(crash, order_rebuild(third.id()));
        order_rebuild(second.id()).await;
        cores.await_backup().await;
        third.start().await;
        cores.send(batch..=batch).await;
        cores.agree_on(batch).await;
    }
}
