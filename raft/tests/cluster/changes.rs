//! Cores join, leave, move and are replaced.

use tokio::time::timeout;
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::link::Levels;
use tributary_raft::{MembershipError, MetadataCommand, Settings};

use crate::support::{LONG, Node, TestCluster, send, settle, until};

#[tokio::test(flavor = "multi_thread")]
async fn one_core_grows_to_four_and_is_drained() {
    let cluster = TestCluster::new(0);
    let mut first = cluster.start(1, MemoryDisk::new()).await;
    send(&[&first], 1..=3).await;
    let start = |number| cluster.start(number, MemoryDisk::new());
    let (second, third, fourth) = tokio::join!(start(2), start(3), start(4));
    send(&[&fourth], 4..=6).await;
    first.cluster.drain("1", false).await.expect("three cores remain");
    first
        .groups
        .change_state(&MetadataCommand::JournalSent { id: first.id() })
        .await
        .expect("a majority runs");
    send(&[&second], 7..=9).await;
    settle(&[&second, &third, &fourth], 9).await;
    assert!(matches!(timeout(LONG, &mut first.upkeep).await, Ok(Ok(MembershipError::Drained))));
    assert!(cluster.refusal(1, first.stop().await).await.contains("was drained"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_with_a_new_disk_replaces_itself() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = cluster.start_all().await;
    send(&[&first], 1..=3).await;
    settle(&[&first, &second, &third], 3).await;
    let old_disk = second.crash();
    let second = cluster.start(2, MemoryDisk::new()).await;
    send(&[&second], 4..=6).await;
    settle(&[&first, &second, &third], 6).await;
    until("the third core's membership", || third.groups.node.membership().cores.len() == 3).await;
    second.stop().await;
    assert!(cluster.refusal(2, old_disk).await.contains("has replaced this one"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_core_is_replaced_and_returns_under_a_new_id() {
    let mut cluster = TestCluster::new(1000);
    cluster.options.settings.0.insert(Settings::REPLACE_AFTER.into(), 4000);
    let [first, second, third] = cluster.start_all().await;
    let fourth = cluster.start(4, MemoryDisk::new()).await;
    send(&[&first], 1..=3).await;
    settle(&[&first, &second, &third, &fourth], 3).await;
    let (old_id, disk) = (second.id(), second.crash());
    settle(&[&first, &third, &fourth], 3).await;
    until("the membership on all cores", || {
        [&third, &fourth].iter().all(|node| node.groups.node.membership().cores.len() == 3)
    })
    .await;
    assert!(cluster.refusal(2, disk.clone()).await.contains("under a new id"));
    let second = cluster.start(2, disk).await;
    assert_ne!(second.id(), old_id);
    settle(&[&second, &first, &third, &fourth], 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_is_not_removed_while_it_runs_or_is_needed_for_a_majority() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = cluster.start_all().await;
    send(&[&first], 1..=1).await;
    settle(&[&first, &second, &third], 1).await;
    let refusal = async || first.cluster.remove("2").await.expect_err("is refused").to_string();
    assert!(refusal().await.contains("is running"));
    let _ = (second.crash(), third.crash());
    let without_majority = async {
        while !refusal().await.contains("has no majority without 2") {
            tokio::task::yield_now().await;
        }
    };
    timeout(LONG, without_majority).await.expect("the cores fall silent");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_cores_get_new_addresses_at_once() {
    let mut cluster = TestCluster::new(1000);
    let nodes = cluster.start_all().await;
    send(&[&nodes[0]], 1..=2).await;
    let disks = nodes.map(Node::crash);
    cluster.addresses.rotate_left(3);
    cluster.options.peers = cluster.addresses[1..=3].iter().map(ToString::to_string).collect();
    let [first, second, third] = cluster.start_on(disks).await;
    send(&[&first], 3..=3).await;
    settle(&[&first, &second, &third], 3).await;
    let is_new = |address| cluster.options.peers.contains(&address);
    until("the membership", || {
        first.groups.node.membership().cores.values().all(|core| is_new(core.address.clone()))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_transfers_its_leaderships_before_it_stops_and_gets_them_back() {
    let mut cluster = TestCluster::new(1000);
    // No election can stand in for the leadership transfer.
    cluster.options.settings.0.insert(Settings::MAX_ROUND_TRIP.into(), 100_000);
    let [first, second, third] = cluster.start_all().await;
    send(&[&first], 1..=1).await;
    settle(&[&first, &second, &third], 1).await;
    let id = Some(second.id());
    until("a leadership", || first.leaders().contains(&id)).await;
    let disk = second.stop().await;
    send(&[&first], 2..=2).await;
    let _second = cluster.start(2, disk).await;
    until("the leadership's return", || first.leaders().contains(&id)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_that_does_not_read_the_level_joins_nothing() {
    let mut cluster = TestCluster::new(1000);
    let [first, _second, third] = cluster.start_all().await;
    let disk = third.stop().await;
    let newest = Levels::SUPPORTED.newest;
    for (level, fault) in [(newest - 1, "too old"), (newest + 1, "too new")] {
        cluster.options.levels = Levels { oldest: level, newest: level };
        assert!(cluster.refusal(3, disk.clone()).await.contains(fault));
        assert!(cluster.refusal(4, MemoryDisk::new()).await.contains(fault));
    }
    assert_eq!(first.groups.node.membership().cores.len(), 3);
}
