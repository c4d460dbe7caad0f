//! Data folders that go back in time, as after the revert of a disk snapshot.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_access::TenantSpec;
use tributary_access::stored::Stored;
use tributary_admin_proto::HealthLevel;
use tributary_disk::Files;
use tributary_metadata::{Checkpoint, Content, DataLoss, LossCause};
use tributary_model::Tenant;
use tributary_time::Timestamp;

use super::steps::until;
use crate::cluster::{CoreNode, Cores};

/// The other cores have saved a new progress mark of a running core after this time.
const MARK_TIME: Duration = Duration::from_secs(12);

/// The two cores that run meanwhile form a quorum, and neither has the change.
pub(super) async fn a_reverted_core_cannot_undo_a_change(cores: &Cores) {
    let [first, reverted, third, ..] = &cores.all;
    let snapshot = reverted.take_snapshot();
    cores.settle().await;
    sleep(MARK_TIME).await;
    third.machine.lose_power();
    add_tenant(cores, "shop").await;
    cores.send(4..=6).await;

    first.machine.lose_power();
    cores.revert(reverted, &snapshot);
    third.start().await;
    cores.await_status(|status| status.cores.iter().any(|core| core.is_reverted)).await;
    sleep(Duration::from_secs(20)).await;
    let status = cores.status().await.expect("two cores run");
    for group in status.raft_groups() {
        assert_eq!(group.leader, "", "the reverted core has voted: {group:?}");
    }

    first.start().await;
    cores.agree_on(6).await;
    until(|| cores.in_use().all(|core| has_tenant(core, "shop"))).await;
    cores.await_status(|status| status.health().level == HealthLevel::Healthy).await;
    cores
        .await_status(|status| {
            status
                .warnings
                .iter()
                .any(|warning: &String| warning.contains("find out what has reverted the disk"))
        })
        .await;
}

/// The first core of a cluster has no peers in its configuration, so only the heartbeats of the
/// others tell it that it is not alone.
pub(super) async fn a_core_reverted_to_when_it_was_alone_rejoins(cores: &Cores) {
    let [reverted, second, third, ..] = &cores.all;
    let snapshot = reverted.take_snapshot();
    cores.add(second).await;
    cores.add(third).await;
    cores.settle().await;
    sleep(MARK_TIME).await;
    add_tenant(cores, "shop").await;
    cores.send(4..=6).await;

    reverted.setup.config.lock().peers.clear();
    cores.revert(reverted, &snapshot);
    until(|| {
        reverted.machine.life().is_some_and(|life| life.cluster.membership().cores.len() == 3)
    })
    .await;
    cores.send(7..=9).await;
    cores.agree_on(9).await;
    until(|| cores.in_use().all(|core| has_tenant(core, "shop"))).await;
    cores.await_status(|status| status.health().level == HealthLevel::Healthy).await;
}

/// Snapshots of several machines are not taken at the same moment, so each core may have seen a
/// later mark of another one.
pub(super) async fn cores_that_are_all_reverted_go_on(cores: &Cores) {
    let mut snapshots = Vec::new();
    for core in cores.in_use() {
        snapshots.push(core.take_snapshot());
        cores.settle().await;
        sleep(MARK_TIME).await;
    }
    for core in cores.in_use() {
        core.machine.lose_power();
    }
    cores.surroundings.observed.raft.forget_all();
    for (core, snapshot) in cores.in_use().zip(&snapshots) {
        cores.revert(core, snapshot);
    }
    cores.send(4..=4).await;
    cores.agree_on(4).await;
    cores.await_status(|status| status.health().level == HealthLevel::Healthy).await;
}

/// The file is changed as an entry would have changed it that the other replicas have forgotten.
pub(super) async fn replicas_that_differ_are_reported(cores: &Cores) {
    let [_, odd, ..] = &cores.all;
    odd.machine.lose_power();
    let disk = odd.machine.disk.reopen();
    let stored = disk.read("META").await.expect("the disk is sound").expect("it exists");
    let mut checkpoint = Checkpoint::decode(&stored).expect("it is intact");
    let Content::Metadata(metadata) = &mut checkpoint.content else { panic!("another content") };
    let loss = DataLoss::new(LossCause::SkippedEntry, Timestamp::EPOCH, Timestamp::EPOCH, [0]);
    Arc::make_mut(&mut metadata.losses).record(DataLoss { is_acknowledged: true, ..loss });
    disk.replace("META", checkpoint.encode()).await.expect("the disk is sound");
    odd.start().await;

    cores
        .await_status(|status| {
            status
                .warnings
                .iter()
                .any(|warning: &String| warning.starts_with("replicas of core-2 differ"))
        })
        .await;
    cores.await_status(|status| status.health().level == HealthLevel::Unhealthy).await;
    cores.add(odd).await;
    cores.await_status(|status| status.health().level == HealthLevel::Healthy).await;
}

async fn add_tenant(cores: &Cores, name: &'static str) {
    cores
        .retry(|core| async move {
            let tenant = Tenant::new(name).expect("a valid name");
            core.control
                .tenants
                .apply(tenant, |revision| TenantSpec { revision, ..TenantSpec::default() }, false)
                .await
        })
        .await;
}

fn has_tenant(core: &CoreNode, name: &str) -> bool {
    let tenant = Tenant::new(name).expect("a valid name");
    core.handle().cluster.access().tenant_registry().has_tenant(&tenant)
}
