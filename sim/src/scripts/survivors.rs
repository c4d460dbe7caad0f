//! Clusters that go on after most of their cores were lost (decision 0088).

use std::time::Duration;

use tokio::time::sleep;
use tributary_admin_proto::HealthLevel;
use tributary_core::testing::join_edge;
use tributary_metadata::{LossCause, MetadataCommand};

use super::steps::until;
use crate::cluster::{CoreNode, Cores, EdgeNode, Outage};
use crate::disk::Step;

pub(super) async fn one_survivor_goes_on_and_the_old_cores_are_refused(cores: &Cores) {
    let [first, second, survivor, fourth, fifth, _] = &cores.all;
    survivor.change(join_edge(7, "edge/eu")).await;
    for (lost, reason) in [(&[][..], "has a quorum"), (&[first, second], "is not lost")] {
        assert!(refusal(survivor, lost).await.contains(reason));
    }
    cores.lose_for_good(&[first, second]);
    let advice = "'tributary ctl core force-new-cluster --lost core-1,core-2'";
    cores.await_status(|status| status.warnings.iter().any(|text| text.contains(advice))).await;
    assert!(refusal(survivor, &[]).await.contains("add it to --lost"));

    cores.force_new_cluster().await;
    cores.send(4..=4).await;
    assert!(survivor.handle().cluster.metadata().edges.contains_key("7"));
    // Together they form a quorum of the old cluster.
    let reason = "removed from its cluster";
    tokio::join!(first.is_refused(reason), second.is_refused(reason));
    cores.lose_for_good(&[first, second]);
    tokio::join!(cores.add(fourth), cores.add(fifth));
    cores.agree_on(4).await;
}

pub(super) async fn a_survivor_loses_power_again_and_again_while_it_goes_on(cores: &Cores) {
    let [first, second, survivor, ..] = &cores.all;
    cores.lose_for_good(&[first, second]);
    let crashes = async {
        for (steps, under) in [(2, "RESTORE"), (1, "NODE"), (2, "NODE")] {
            survivor.machine.go_down(Outage::Power(Step::After { steps, under })).await;
            survivor.machine.come_up();
        }
        for steps in 1..60 {
            survivor.machine.go_down(Outage::Power(Step::After { steps, under: "" })).await;
            survivor.machine.come_up();
        }
    };
    tokio::join!(cores.force_new_cluster(), crashes);
    cores.send(4..=4).await;
    cores.agree_on(4).await;
}

pub(super) async fn two_survivors_of_four_rebuild_the_shards_that_each_has(cores: &Cores) {
    let [first, second, third, fourth, ..] = &cores.all;
    // The old log gets longer than the number of results that a core remembers.
    for _ in 0..1010 {
        first.change(MetadataCommand::Barrier).await;
    }
    let group = tributary_metadata::RaftGroupId::METADATA;
    let voters = first.handle().cluster.metadata().placements[&group].voters.clone();
    let mut members = [first, second, third, fourth];
    members.sort_by_key(|core| !voters.contains(&core.id()));
    cores.lose_for_good(&members[..2]);
    cores.force_new_cluster().await;
    cores.send(4..=4).await;
    cores.agree_on(4).await;
    for core in &members[2..] {
        core.change(MetadataCommand::Barrier).await;
    }
}

pub(super) async fn the_backup_makes_up_for_what_a_survivor_has_missed(cores: &Cores) {
    let [first, second, survivor, ..] = &cores.all;
    survivor.machine.lose_power();
    first.change(join_edge(7, "edge/eu")).await;
    cores.send(4..=6).await;
    cores.await_backup().await;
    cores.await_backup().await;
    cores.lose_for_good(&[first, second]);
    survivor.start().await;
    cores.force_new_cluster().await;
    cores.send(7..=7).await;
    cores.agree_on(7).await;
    assert!(survivor.handle().cluster.metadata().edges.contains_key("7"));
    cores.await_backup().await;
}

pub(super) async fn what_a_survivor_has_missed_is_a_loss_until_it_is_acknowledged(cores: &Cores) {
    let [first, second, survivor, ..] = &cores.all;
    let edge = EdgeNode::start(1, "north", cores).await;
    edge.send_span("before").await;
    cores.await_calls("before", 1).await;
    cores.settle().await;
    survivor.machine.lose_power();
    edge.send_span("missed").await;
    cores.await_calls("missed", 1).await;
    sleep(Duration::from_secs(10)).await;
    cores.lose_for_good(&[first, second]);
    survivor.start().await;
    cores.force_new_cluster().await;
    edge.send_span("after").await;
    cores.await_calls("before|missed|after", 2).await;

    until(|| {
        let losses = survivor.handle().cluster.metadata().losses.all().to_vec();
        losses.iter().any(|loss| loss.causes.contains(&LossCause::MissingBatches))
    })
    .await;
    let level = async || cores.status().await.expect("the core runs").health().level;
    let warnings = async || cores.query("up").await.expect("the core runs").warnings;
    assert_eq!(level().await, HealthLevel::Unhealthy);
    assert!(warnings().await[0].text.contains("recorded this as loss 1"));
    cores.acknowledge_losses().await;
    assert_eq!(level().await, HealthLevel::Healthy);
    assert_eq!(warnings().await, []);
}

async fn refusal(core: &CoreNode, lost: &[&CoreNode]) -> String {
    let names: Vec<_> = lost.iter().map(|core| core.machine.name.clone()).collect();
    let forced = core.machine.call(|core| async move { core.force_new_cluster(&names).await });
    forced.await.expect("the core runs").expect_err("it refuses").to_string()
}
