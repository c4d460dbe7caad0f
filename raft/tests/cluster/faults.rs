//! Faults of one core that once cost the whole cluster its data or its progress.

use std::time::Duration;

use bytes::Bytes;
use tributary_journal::disk::Files;
use tributary_journal::disk::memory::{Fault, MemoryDisk, Operation};
use tributary_journal::encode_message;
use tributary_link::Link;
use tributary_model::Tenant;
use tributary_proto::link::{Hello, LINK_VERSION, Levels, Propose, RequestKind};
use tributary_proto::{Ack, DAY_MS, ProducerMessage, ShardId};
use tributary_store::PANICKING_TENANT;

use crate::support::{
    LONG, Node, SHARDS, TestCluster, batch, batch_of, join_edge, raft_group_of, send, settle, until,
};

/// Three cores that have the batches 1 to 3, and of which each leads a shard.
async fn settled(cluster: &TestCluster) -> [Node; 3] {
    let nodes = cluster.start_all().await;
    send(&[&nodes[0]], 1..=3).await;
    until("the leaders", || nodes.iter().all(|node| node.leaders().contains(&Some(node.id()))))
        .await;
    settle(&nodes.each_ref(), 3).await;
    nodes
}

/// The path and the content of the only segment of a core's log.
async fn log_of(disk: &MemoryDisk) -> (String, Vec<u8>) {
    let path = format!("log/{}", disk.list("log").await.expect("lists")[0]);
    let content = disk.read(&path).await.expect("reads").expect("exists");
    (path, content.to_vec())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_clock_that_is_ahead_does_not_move_the_agreed_time() {
    let [first, second, _third] = settled(&TestCluster::new(1000)).await;
    first.clock.set_ms(400 * DAY_MS);
    second.clock.set_ms(5);
    until("the second clock", || first.groups.node.agreed_now_ms() == Some(5)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_that_missed_purged_entries_of_the_state_follows_again() {
    let cluster = TestCluster::new(20);
    let [first, second, _third] = settled(&cluster).await;
    let mut disk = second.crash();
    for id in 0..100 {
        first.groups.change_state_eventually(&join_edge(id, &format!("edge/{id}"))).await.unwrap();
    }
    for edges in 100..102 {
        let second = cluster.start(2, disk).await;
        until("the state", || second.groups.node.state().edges.len() == edges).await;
        second.groups.change_state_eventually(&join_edge(edges, "edge/new")).await.unwrap();
        disk = second.crash();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_folder_or_a_cloned_machine_does_not_start() {
    let mut cluster = TestCluster::new(1000);
    let [first, _second, _third] = settled(&cluster).await;
    let copy = MemoryDisk::new();
    for file in ["NODE", "META"] {
        copy.replace(file, first.disk.read(file).await.unwrap().unwrap()).await.unwrap();
    }
    assert!(cluster.refusal(4, copy.clone()).await.contains("belongs to 1"));
    cluster.addresses[1] = cluster.addresses[5];
    assert!(cluster.refusal(1, copy.clone()).await.contains("another process runs as this core"));
    assert!(cluster.refusal(1, MemoryDisk::new()).await.contains("a core named 1 is running"));
    copy.remove("NODE").await.unwrap();
    assert!(cluster.refusal(1, copy).await.contains("damaged or missing"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_lost_the_end_of_its_log_does_not_lead_on() {
    let cluster = TestCluster::new(1000);
    let nodes = settled(&cluster).await;
    let (path, earlier) = log_of(&nodes[0].disk).await;
    send(&[&nodes[0]], 4..=6).await;
    settle(&nodes.each_ref(), 6).await;
    let disks = nodes.map(Node::crash);
    disks[0].replace(&path, earlier.into()).await.unwrap();
    let nodes = cluster.start_on(disks).await;
    send(&[&nodes[0]], 7..=7).await;
    settle(&nodes.each_ref(), 7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bits_cost_no_replica() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = settled(&cluster).await;
    send(&[&first], 4..=40).await;
    settle(&[&first, &second, &third], 40).await;
    // The last checkpoint contains the damaged entry, so no copy is needed.
    let disk = second.stop().await;
    let (path, mut log) = log_of(&disk).await;
    let producers: Vec<_> = (0..log.len()).filter(|at| log[*at..].starts_with(&[1; 24])).collect();
    log[producers[producers.len() / 2]] ^= 4;
    disk.replace(&path, log.into()).await.unwrap();
    let second = cluster.start(2, disk).await;
    settle(&[&first, &second, &third], 40).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), 0.0);
    // Now records of unknown streams are lost, and so is the cluster metadata.
    let disk = second.stop().await;
    let (path, mut log) = log_of(&disk).await;
    log[100..4096].fill(0xaa);
    disk.replace(&path, log.into()).await.unwrap();
    disk.replace("META", Bytes::from_static(b"damaged")).await.unwrap();
    let second = cluster.start(2, disk).await;
    send(&[&second], 41..=41).await;
    settle(&[&second, &first, &third], 41).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_that_was_cut_off_deposes_no_leader() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = settled(&cluster).await;
    cluster.loss.send_replace(|cores, _| cores.contains(&3));
    send(&[&first], 4..=4).await;
    // While it sends this many heartbeats, 200 ms apart, the third core would call several elections.
    let mut lost_heartbeats = cluster.lost_heartbeats.subscribe();
    let tried = tokio::time::timeout(
        Duration::from_secs(120),
        lost_heartbeats.wait_for(|lost| *lost >= 15),
    )
    .await;
    drop(tried.expect("the third core sends heartbeats"));
    let changes = first.metric("tributary_raft_leader_changes_total");
    // No leader can transfer its leadership, so each change would be by force.
    cluster.loss.send_replace(|_, request| matches!(request, RequestKind::TransferLeadership(_)));
    settle(&[&first, &second, &third], 4).await;
    assert_eq!(first.metric("tributary_raft_leader_changes_total"), changes);
}

#[tokio::test(flavor = "multi_thread")]
async fn nearly_full_disks_refuse_batches_and_take_everything_else() {
    let [first, second, third] = settled(&TestCluster::new(1000)).await;
    second.groups.node.set_low_on_space(true);
    send(&[&second], 4..=4).await;
    third.groups.node.set_low_on_space(true);
    until("the reports", || {
        [&second, &third].iter().all(|node| first.groups.node.is_low_on_space(node.id()))
    })
    .await;
    let refusal = first.store.propose(ShardId(0), batch(0, 5)).await.unwrap_err();
    assert!(refusal.is_retryable() && refusal.to_string().contains("nearly full"), "{refusal}");
    let close = ProducerMessage::Close { producer: batch(0, 5).producer() };
    assert_eq!(first.store.propose(ShardId(0), close).await, Ok(Ack::Applied));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edge_stays_with_its_core_while_one_shard_has_no_majority() {
    let cluster = TestCluster::new(1000);
    let [first, _second, _third] = settled(&cluster).await;
    cluster.loss.send_replace(|_, request| raft_group_of(request) == Some(0));
    first.groups.change_state_eventually(&join_edge(0, "edge/a")).await.unwrap();
    let own = cluster.links("edge/b");
    let link = Link::new(
        own.endpoint,
        own.identity,
        cluster.options.peers.clone(),
        LONG,
        own.protocol_errors,
    );
    let hello = Hello {
        version: LINK_VERSION,
        edge: vec![1; 16].into(),
        levels: Some(Levels::SUPPORTED),
        ..Hello::default()
    };
    let id = Bytes::from(link.ask(hello, Bytes::new()).await.unwrap().cluster.to_vec());
    for shard in 0..SHARDS {
        let answer = link
            .ask(
                Propose { cluster: id.clone(), shard: shard.into() },
                encode_message(&batch(shard, 1)),
            )
            .await;
        let ack = answer.expect("the core answers for each shard").into_ack(ShardId(shard));
        assert_eq!(ack.is_ok(), shard > 0, "{ack:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_fails_gives_up_leadership() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = settled(&cluster).await;
    second.disk.fail(Fault::always(Operation::Append).under("log"));
    send(&[&second], 4..=6).await;
    second.disk.clear_faults();
    settle(&[&first, &second, &third], 6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_tables_cannot_be_written_gives_up_leadership() {
    let mut cluster = TestCluster::new(1000);
    cluster.head_bytes = 0;
    let [first, second, third] = settled(&cluster).await;
    second.disk.fail(Fault::always(Operation::Write).under("shards"));
    send(&[&first], 4..=12).await;
    until("the other leaders", || !first.leaders().contains(&Some(second.id()))).await;
    second.disk.clear_faults();
    settle(&[&first, &second, &third], 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_panics_stops_only_its_shard_until_it_is_skipped() {
    let cluster = TestCluster::new(1000);
    let [first, second, third] = settled(&cluster).await;
    let all = [&first, &second, &third];
    let poison = batch_of(Tenant::new(PANICKING_TENANT).unwrap(), 0, 4);
    assert!(first.store.propose(ShardId(0), poison).await.is_err());
    let stopped_at = |node: &Node| node.store.failed_shards().first()?.stopped_at;
    until("the stop of a replica", || all.iter().any(|node| stopped_at(node).is_some())).await;
    let index = all.iter().find_map(|node| stopped_at(node)).unwrap().index;
    let warnings = second.cluster.status().await.warnings.join("\n");
    assert!(warnings.contains(&format!("tributary ctl shard skip 0 {index}")), "{warnings}");
    assert_eq!(second.store.propose(ShardId(1), batch(1, 4)).await, Ok(Ack::Applied));

    assert!(second.cluster.skip_entry(0, index + 1).await.is_err());
    second.cluster.skip_entry(0, index).await.unwrap();
    until("the shard", || all.iter().all(|node| node.store.failed_shards().is_empty())).await;
    for shard in 2..SHARDS {
        assert_eq!(second.store.propose(ShardId(shard), batch(shard, 4)).await, Ok(Ack::Applied));
    }
    send(&all, 5..=6).await;
    settle(&all, 6).await;

    // The entry is still in the log.
    let restarted = cluster.start(3, third.crash()).await;
    send(&[&first], 7..=7).await;
    settle(&[&first, &second, &restarted], 7).await;
}
