//! Restores on a bad day: something else has gone wrong too.

use std::time::Duration;

use object_store::ObjectStoreExt;
use tributary_admin_proto::HealthLevel;
use tributary_backup::{BackupError, Gap, PendingRestore};
use tributary_disk::memory::MemoryDisk;
use tributary_proto::ShardId;
use tributary_runtime::Clock;
use tributary_time::{Millis, Timestamp};

use crate::backup_site::{Flags, Node, Site, until};

async fn gaps(site: &Site, source: &Site) -> Vec<Gap> {
    match site.prepare(&source.bucket("a"), None).await.map(drop) {
        Err(BackupError::Incomplete { gaps }) => gaps,
        other => panic!("{other:?}"),
    }
}

async fn restored(site: &Site, source: &Site, flags: Flags) -> Node {
    let disk = site.prepare_with(&source.bucket("a"), flags).await.expect("it is allowed");
    site.start_from(source, disk).await.expect("the core starts")
}

fn accepting() -> Flags {
    Flags { accepts_loss: true, ..Flags::default() }
}

/// Returns the disk of a restore that has stopped at damage which its plan could not see.
async fn stopped_restore(site: &Site) -> MemoryDisk {
    let disk = site.prepare(&site.bucket("a"), None).await.expect("all objects are there");
    let error = site.start_from(site, disk.clone()).await.map(drop).expect_err("it has a gap");
    assert!(format!("{error:?}").contains("Incomplete"), "{error:?}");
    disk.kill(1);
    disk.reopen()
}

#[tokio::test(start_paused = true)]
async fn a_missing_log_object_stops_a_restore_until_it_is_back() {
    let site = Site::new();
    site.with_three_batches().await.stop().await;
    let path = site.second_log_object().await;
    let content = site.take(&path).await;
    let before = site.names("").await;
    assert!(
        matches!(&gaps(&site, &site).await[..], [Gap::Log { shards, .. }] if shards.len() == 4)
    );
    assert_eq!(site.names("").await, before, "a refusal writes nothing");
    site.objects.put(&path, content.into()).await.unwrap();
    assert_eq!(restored(&site, &site, Flags::default()).await.spans().await, [3; 4]);
}

#[tokio::test(start_paused = true)]
async fn an_accepted_loss_is_undone_by_a_restore_to_the_time_before() {
    let site = Site::new();
    let node = site.with_three_batches().await;
    let end = site.clock.now();
    node.stop().await;
    let path = site.second_log_object().await;
    let content = site.take(&path).await;
    let node = restored(&site, &site, accepting()).await;
    assert_eq!(node.spans().await, [1; 4]);
    node.await_backup().await;
    site.objects.put(&path, content.into()).await.unwrap();
    assert_eq!(site.restore(node, Some(end)).await.spans().await, [3; 4]);
}

#[tokio::test(start_paused = true)]
async fn an_accepted_loss_outlasts_another_restore_until_it_is_acknowledged() {
    let site = Site::new();
    site.with_three_batches().await.stop().await;
    let end = site.clock.now();
    site.take(&site.second_log_object().await).await;
    let node = restored(&site, &site, accepting()).await;
    node.await_backup().await;
    let node = site.restore(node, None).await;
    let control = &node.handle().control;
    let status = control.status.get().await;
    let [loss] = &status.losses[..] else { panic!("{:?}", status.losses) };
    assert_eq!(loss.shards, [0, 1, 2, 3]);
    assert!((end - Millis::from_mins(3)..end).contains(&Timestamp::from_ms(loss.from_ms.unwrap())));
    assert!(Timestamp::from_ms(loss.to_ms) > end);
    assert_eq!(status.health().level, HealthLevel::Unhealthy);
    control.repairs.acknowledge_loss(loss.id).await.unwrap();
    assert_eq!(control.status.get().await.health().level, HealthLevel::Healthy);
}

#[tokio::test(start_paused = true)]
async fn a_shard_without_tables_begins_empty_only_if_that_is_accepted() {
    let site = Site::new();
    site.with_three_batches().await.stop().await;
    site.take(&site.names("manifests/00001").await[0]).await;
    assert_eq!(gaps(&site, &site).await, [Gap::Tables { shards: vec![ShardId(1)] }]);
    assert_eq!(restored(&site, &site, accepting()).await.spans().await, [3, 0, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_goes_on_without_downloading_its_tables_again() {
    let site = Site::new();
    site.with_three_batches().await.stop().await;
    let path = site.second_log_object().await;
    site.flip(&path).await;
    let disk = stopped_restore(&site).await;
    site.flip(&path).await;
    for table in site.names("tables").await {
        site.flip(&table).await;
    }
    assert_eq!(site.start(disk.clone()).await.spans().await, [3; 4]);
    assert!(PendingRestore::read(&disk).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_shows_only_in_the_download_can_be_accepted_afterwards() {
    let site = Site::new();
    site.with_three_batches().await.stop().await;
    site.flip(&site.second_log_object().await).await;
    let disk = stopped_restore(&site).await;
    PendingRestore::read(&disk).await.unwrap().unwrap().accept_loss(&disk).await.unwrap();
    let node = site.start(disk).await;
    assert_eq!(node.spans().await, [1; 4]);
    assert_eq!(node.state().losses.unacknowledged().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn earlier_tables_make_up_for_damaged_ones_and_the_marker_is_not_needed() {
    let site = Site::new();
    let node = site.with_three_batches().await;
    let earlier = site.names("tables").await;
    node.handle().backups.create().await.unwrap();
    node.await_backup().await;
    node.stop().await;
    let tables = site.names("tables").await;
    site.flip(tables.iter().find(|table| !earlier.contains(table)).unwrap()).await;
    site.take(&"backup.json".into()).await;
    assert_eq!(restored(&site, &site, Flags::default()).await.spans().await, [3; 4]);
}

#[tokio::test(start_paused = true)]
async fn the_backup_of_a_running_cluster_is_taken_over_only_on_request() {
    let site = Site::new();
    let production = site.with_three_batches().await;
    let bucket = site.bucket("a");
    for (seq, target) in [(4, &site), (5, &site.beside("rehearsal"))] {
        let (refused, ()) = tokio::join!(target.prepare(&bucket, None), production.send([seq]));
        assert!(matches!(refused, Err(BackupError::InUse { .. })));
        production.await_backup().await;
    }

    let rehearsal = restored(&site, &site, Flags { takes_over: true, ..Flags::default() }).await;
    rehearsal.await_backup().await;
    rehearsal.stop().await;
    let problem = || production.handle().backups.problem();
    until(|| problem().is_some_and(|text| text.contains("restored elsewhere"))).await;
    // Without the fence it uploads again, but a restore would still choose the rehearsal.
    site.take(&"generations/1".into()).await;
    until(|| problem().is_none()).await;
    assert!(production.verify().await[0].contains("another cluster"));
}

#[tokio::test(start_paused = true)]
async fn a_point_in_time_applies_once() {
    let site = Site::new();
    let node = site.with_three_batches().await;
    let until = Some(node.await_backup().await);
    node.send(4..=9).await;
    node.await_backup().await;
    let node = site.restore(node, until).await;
    // This core is lost before it has uploaded anything, and the mistake must not come back.
    let node = site.restore(node, None).await;
    assert_eq!(node.spans().await, [3; 4]);
    node.send([4]).await;
    node.await_backup().await;
    assert_eq!(site.restore(node, until).await.spans().await, [4; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_point_in_time_in_a_gap_is_refused_and_one_in_a_quiet_hour_is_not() {
    let site = Site::new();
    let node = site.with_three_batches().await;
    let third = site.names("log").await.pop().unwrap();
    let until = Some(site.clock.now() + Millis::from_mins(30));
    site.clock.set_ahead(Duration::from_secs(3600));
    node.send([4]).await;
    node.await_backup().await;
    node.stop().await;
    assert!(site.prepare(&site.bucket("a"), until).await.is_ok());
    site.take(&third).await;
    let refused = site.prepare(&site.bucket("a"), until).await;
    assert!(matches!(refused, Err(BackupError::Incomplete { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_second_restore_into_a_new_bucket_names_the_first_and_has_its_own_generation() {
    let source = Site::new();
    source.with_three_batches().await.stop().await;
    let first = restored(&source.beside("first"), &source, Flags::default()).await;
    let site = source.beside("second");
    let gaps = gaps(&site, &source).await;
    assert!(matches!(&gaps[..], [Gap::LaterBackup { url, .. }] if url == "memory://first"));
    let second = restored(&site, &source, accepting()).await;
    assert_eq!([first, second].map(|node| node.state().membership.generation), [1, 2]);
}
