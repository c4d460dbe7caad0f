//! Raft groups with three members over real links: they agree, and go on without one of them.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tributary_proto::link::RequestKind;
use tributary_proto::{OtherNodes, ShardId};
use tributary_raft::ShardReads;

use crate::support::{LONG, Node, SHARDS, TestCluster, raft_group_of, reach, send, settle, until};

/// A leader keeps its log for a while after a copy, and a new cluster has just made some. A restart forgets them.
async fn start_without_recent_copies(cluster: &TestCluster) -> [Node; 3] {
    cluster.start_on(cluster.start_all().await.map(Node::crash)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lacks_purged_entries_gets_a_copy() {
    let cluster = TestCluster::new(0);
    let [first, second, third] = start_without_recent_copies(&cluster).await;
    send(&[&first, &second, &third], 1..=2).await;
    reach(&second, 2).await;
    let disk = second.crash();
    send(&[&first, &third], 3..=4).await;
    // The entries have to be gone, so that only a copy helps. A group may put off their purge until a later checkpoint.
    let is_purged =
        |node: &Node| (0..SHARDS).all(|shard| node.groups.first_entry(ShardId(shard)) > 3);
    let (began, mut seq) = (Instant::now(), 4);
    while seq == 4 || !is_purged(&first) || !is_purged(&third) {
        assert!(began.elapsed() < LONG, "waited in vain for the purge");
        seq += 1;
        send(&[&first, &third], seq..=seq).await;
        for node in [&first, &third] {
            reach(node, seq).await;
            node.store.checkpoint().await.expect("a sound disk");
        }
    }
    let second = cluster.start(2, disk).await;
    reach(&second, seq).await;
    // The group goes on after the copy, also after a crash.
    seq += 1;
    send(&[&first, &third], seq..=seq).await;
    reach(&second, seq).await;
    let second = cluster.start(2, second.crash()).await;
    seq += 1;
    send(&[&second, &first, &third], seq..=seq).await;
    for node in [&first, &second, &third] {
        reach(node, seq).await;
    }
    settle(&[&first, &second, &third], seq).await;
    assert!(first.store.exports().await.expect("a sound disk").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_agree_and_two_go_on_without_the_third() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = cluster.start_all().await;
    send(&[&first, &second, &third], 1..=3).await;
    for node in [&first, &second, &third] {
        reach(node, 3).await;
    }
    let disk = second.crash();
    send(&[&first, &third], 4..=6).await;
    // What the second one lacks survives a stop of the others, although their checkpoints contain it.
    let (first, third) = (first.stop().await, third.stop().await);
    let (first, second, third) =
        tokio::join!(cluster.start(1, first), cluster.start(2, disk), cluster.start(3, third));
    reach(&second, 6).await;
    settle(&[&first, &second, &third], 6).await;
    assert_eq!(cluster.protocol_errors.first(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_shard_is_copied_without_beginning_again() {
    let cluster = TestCluster::new(0);
    let [first, second, third] = start_without_recent_copies(&cluster).await;
    send(&[&first], 1..=2).await;
    reach(&second, 2).await;
    let disk = second.crash();
    // Each checkpoint would let the leader purge its whole log.
    let mut seq = 2;
    let mut write_and_checkpoint = async || {
        seq += 1;
        send(&[&first, &third], seq..=seq).await;
        for node in [&first, &third] {
            reach(node, seq).await;
            node.store.checkpoint().await.expect("a sound disk");
        }
    };
    for _ in 0..3 {
        write_and_checkpoint().await;
    }
    // The first copy hangs for longer than the request for its export alone holds the log, and the other shards wait for it.
    cluster.loss.send_replace(|_, request| matches!(request, RequestKind::ReadFile(_)));
    let second = cluster.start(2, disk).await;
    until("the first copy", || second.metric("tributary_raft_bytes_to_copy") > 0.0).await;
    let began = Instant::now();
    while !(0..SHARDS).all(|shard| second.groups.is_current(ShardId(shard))) {
        assert!(began.elapsed() < LONG, "the copies do not end");
        if began.elapsed() > Duration::from_secs(7) {
            cluster.loss.send_replace(|_, _| false);
        }
        write_and_checkpoint().await;
    }
    reach(&second, seq).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), f64::from(SHARDS));
    settle(&[&first, &second, &third], seq).await;
    assert_eq!(cluster.protocol_errors.first(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_that_lags_in_one_shard_answers_queries_for_its_other_shards() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = cluster.start_all().await;
    // The third core is unreachable in shard 0 and the second in shard 1, so neither can answer for all shards.
    cluster.loss.send_replace(|cores, request| match raft_group_of(request) {
        Some(0) => cores.contains(&3),
        Some(1) => cores.contains(&2),
        _ => false,
    });
    send(&[&first], 1..=1).await;
    until("the third core", || ShardReads::new(third.cluster.clone()).elsewhere() == [ShardId(0)])
        .await;
    until("the second core", || {
        ShardReads::new(second.cluster.clone()).elsewhere() == [ShardId(1)]
    })
    .await;
    let found = ShardReads::new(first.cluster.clone())
        .find((0..SHARDS).map(ShardId).collect(), Bytes::new())
        .await;
    let reader_of = |shard| {
        found.parts.iter().find(|part| part.shards.contains(&ShardId(shard))).map(|part| part.node)
    };
    assert_eq!(
        [reader_of(0), reader_of(1)],
        [Some(second.id()), Some(third.id())],
        "{}",
        found.reason
    );
    assert_eq!((found.parts.len(), found.missing.len()), (2, 0));
    assert_eq!(cluster.protocol_errors.first(), None);
}
