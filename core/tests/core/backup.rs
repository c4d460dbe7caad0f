//! Backups of a single core in a bucket in memory. The simulator covers several cores, edges and
//! failing buckets.

use std::time::Duration;

use object_store::ObjectStoreExt;
use object_store::path::Path;
use tributary_backup::BackupError;
use tributary_core::CoreHandle;
use tributary_core::testing::watermark;
use tributary_disk::memory::MemoryDisk;
use tributary_proto::ShardId;
use tributary_runtime::Clock;
use tributary_time::{Millis, Timestamp};

use crate::backup_site::{Site, until};

#[tokio::test(start_paused = true)]
async fn any_earlier_time_can_be_restored_and_the_restored_cluster_has_a_backup_of_its_own() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    let before = node.await_backup().await - Millis::from_secs(5);
    node.send(1..=3).await;
    let third = node.await_backup().await;
    node.send(4..=5).await;
    node.await_backup().await;
    let cluster = node.state().membership.cluster.clone();
    let too_early = site.prepare(&site.bucket("a"), Some(before)).await;
    assert!(matches!(too_early, Err(BackupError::TooEarly { .. })));

    let node = site.restore(node, Some(third)).await;
    assert_eq!((node.spans().await, &node.state().membership.cluster), (vec![3; 4], &cluster));
    assert_eq!(
        watermark(&node.handle().cluster.store().views()[0]),
        None,
        "queries do not wait for a producer that may have ended"
    );
    node.send(4..=4).await;
    node.await_backup().await;
    let node = site.restore(node, None).await;
    assert_eq!(node.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn another_cluster_and_another_key_are_refused() {
    let site = Site::new();
    assert!(matches!(
        site.prepare(&site.bucket("a"), None).await,
        Err(BackupError::NoBackup { .. })
    ));
    site.start(MemoryDisk::new()).await.await_backup().await;
    assert!(matches!(
        site.prepare(&site.bucket("b"), None).await,
        Err(BackupError::OtherKey { .. })
    ));
    let second = site.start(MemoryDisk::new()).await;
    until(|| {
        second.handle().backups.problem().is_some_and(|problem| problem.contains("another cluster"))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_log_is_kept_during_an_outage_and_new_tables_follow_if_that_does_not_suffice() {
    let site = Site::new();
    let mut node = site.start(MemoryDisk::new()).await;
    for (seqs, has_gap) in [(1..=50, false), (51..=1200, true)] {
        node.await_backup().await;
        node.backups.abort();
        node.send(seqs).await;
        node.backups = tokio::spawn(node.handle().backups.clone().run());
        node.await_backup().await;
        assert_eq!(node.state().backup.gap.is_some(), has_gap);
    }
    assert_eq!(site.restore(node, None).await.spans().await, [1200; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_single_core_repairs_a_damaged_shard_by_itself() {
    let node = Site::new().start(MemoryDisk::new()).await;
    node.send(1..=3).await;
    node.await_backup().await;
    let cluster = &node.handle().cluster;
    cluster.replica(ShardId(2)).log_is_damaged("a test says so".into()).await;
    until(|| !cluster.store().failed_shards().is_empty()).await;
    until(|| cluster.is_current(ShardId(2))).await;
    node.send(4..=4).await;
    assert_eq!(node.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_verification_finds_damage_and_new_tables_make_up_for_it() {
    let site = Site::new();
    let node = site.with_three_batches().await;
    assert_eq!(node.verify().await, [""; 0]);
    let table = site.names("tables/00001").await.remove(0);
    site.objects.put(&table, "damaged".into()).await.unwrap();
    site.take(&site.second_log_object().await).await;

    let problems = node.verify().await;
    assert!(
        problems[0].contains(table.as_ref()) && problems[2].contains("shards 0, 2, 3 has a gap"),
        "{problems:?}"
    );
    node.await_backup().await;
    assert_eq!(site.restore(node, None).await.spans().await, [3; 4]);
}

#[tokio::test(start_paused = true)]
async fn expired_objects_are_deleted_and_each_listed_time_can_still_be_restored() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    for day in 1..=10 {
        site.clock.set_ahead(Duration::from_hours(24 * day));
        node.handle().cluster.confirm_time().await.unwrap();
        until(|| {
            node.state()
                .backup
                .shards
                .values()
                .filter(|shard| site.clock.now() - shard.tables_exported < Millis::DAY / 2)
                .count()
                == 4
        })
        .await;
        node.send([day]).await;
        node.await_backup().await;
    }
    assert_eq!(site.names("manifests/00000").await.len(), 5);
    assert!(
        site.names("log").await[0]
            > Path::from(format!("log/{}", Millis::from_days(20_006).as_ms()))
    );
    assert_eq!(node.verify().await, [""; 0]);

    let periods = node.handle().backups.list().await.unwrap().periods;
    let from = periods[0].from;
    assert_eq!((from - Timestamp::EPOCH) / Millis::DAY, 20_006);
    // The tables of the sixth day are from before that day's batch.
    assert_eq!(site.restore(node, Some(from)).await.spans().await, [5; 4]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_after_a_clock_that_was_ahead_is_set_back() {
    let site = Site::new();
    let node = site.start(MemoryDisk::new()).await;
    for (seq, days) in [(1, 0), (2, 1), (3, 0), (4, 0)] {
        site.clock.set_ahead(Millis::from_days(days).to_duration());
        node.send([seq]).await;
        let applied =
            || node.handle().cluster.store().views().into_iter().map(|view| view.entries());
        until(|| applied().eq(node.state().backup.shards.values().map(|shard| shard.entries)))
            .await;
    }
    assert_eq!(site.restore(node, None).await.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn missing_objects_are_noticed_and_healed_within_the_hour() {
    for (folder, from_end) in
        [("log", 1), ("log", 0), ("tables", 0), ("manifests", 0), ("metadata", 0)]
    {
        let site = Site::new();
        let node = site.with_three_batches().await;
        let last_metadata = site.names("metadata").await.pop();
        site.take(&site.names(folder).await.into_iter().nth_back(from_end).unwrap()).await;
        site.clock.set_ahead(Duration::from_secs(50 * 60));
        until(|| !node.state().backup.verification.problems.is_empty()).await;
        node.await_backup().await;
        node.await_backup().await;
        assert!(site.names("metadata").await.pop() > last_metadata, "{folder}");
        assert_eq!(site.restore(node, None).await.spans().await, [3; 4], "{folder}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_repair_stops_at_a_gap_until_the_operator_accepts_the_loss() {
    let site = Site::new();
    let node = site.with_three_batches().await;
    // Only the cluster knows that the last object has existed.
    site.take(site.names("log").await.last().unwrap()).await;
    let CoreHandle { cluster, control, backups, .. } = node.handle();
    cluster.replica(ShardId(1)).log_is_damaged("a test says so".into()).await;
    until(|| backups.problem().is_some_and(|text| text.contains("shard 1 has a gap"))).await;
    assert!(node.state().membership.rebuilds.keys().eq([&1]));
    control.repairs.rebuild(&[1], true).await.unwrap();
    until(|| cluster.is_current(ShardId(1))).await;
    assert_eq!(node.spans().await, [3, 2, 3, 3]);
}
