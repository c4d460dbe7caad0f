//! Members that lag, and how they catch up.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_core::testing::{SHARDS, join_edge, watermark};
use tributary_model::Tenant;
use tributary_proto::link::RequestKind;
use tributary_proto::{OtherNodes, ShardId};
use tributary_query::{Engine, Value};
use tributary_raft::ShardReads;
use tributary_time::{Millis, Timestamp};

use super::steps::{raft_group_of, until};
use crate::cluster::{CoreNode, Cores, Outage};
use crate::random::one_in;

pub(super) async fn distant_cores_replicate_64_shards_within_30_seconds(cores: &Cores) {
    let [_, second, third, ..] = &cores.all;
    let began = Instant::now();
    tokio::join!(cores.add(second), cores.add(third));
    cores.settle().await;
    cores.surroundings.trace.fault(format_args!("healthy after {:?}", began.elapsed()));
    assert!(began.elapsed() < Duration::from_secs(30));
}

pub(super) async fn a_stop_keeps_the_entries_that_a_member_lacks(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    second.machine.lose_power();
    cores.send(4..=6).await;
    for core in [first, third] {
        core.machine.go_down(Outage::Stop).await;
    }
    for core in cores.in_use() {
        core.machine.come_up();
    }
    cores.agree_on(6).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), 0.0);
}

pub(super) async fn a_core_catches_up_from_the_log_although_all_leaders_have_restarted(
    cores: &Cores,
) {
    let [first, second, third, ..] = &cores.all;
    second.machine.lose_power();
    cores.send(4..=10).await;
    for core in [first, third] {
        sleep(Duration::from_secs(10)).await;
        core.machine.lose_power();
        core.start().await;
    }
    cores.send(11..=15).await;
    // The logs are purged at least once in this time.
    sleep(Duration::from_secs(70)).await;
    second.start().await;
    cores.agree_on(15).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), 0.0);
}

pub(super) async fn a_copy_keeps_to_its_rate(cores: &Cores) {
    let second = &cores.all[1];
    let began = Instant::now();
    cores.add(second).await;
    cores.agree_on(3).await;
    let seconds = second.metric("tributary_raft_copied_bytes_total")
        / cores.surroundings.plan.copy_bytes_per_second as f64;
    // The last file does not wait for its own time.
    assert!(seconds > 10.0 && began.elapsed().as_secs_f64() > seconds / 2.0, "{seconds} s");
}

pub(super) async fn the_leaders_share_an_aggregation_unless_they_fail(cores: &Cores) {
    let query = "sum(llm_traces_span_metrics_calls_total @ 100)";
    let before = cores.requests("ReadShards");
    assert_eq!(cores.total(query).await, Some(u64::from(3 * SHARDS)));
    assert!(cores.requests("ReadShards") > before);
    cores.lose(|_, request| matches!(request, RequestKind::ReadShards(_)) && one_in(2));
    for _ in 0..20 {
        assert_eq!(cores.total(query).await, Some(u64::from(3 * SHARDS)));
    }
}

pub(super) async fn a_busy_shard_is_copied_without_beginning_again(cores: &Cores) {
    let [first, second, ..] = &cores.all;
    // For a minute after the first copies, the leaders keep all entries.
    sleep(Duration::from_secs(60)).await;
    second.machine.lose_power();
    cores.send(4..=20).await;
    // The leaders purge their logs once their appends to the second core have failed.
    sleep(Duration::from_secs(6)).await;
    // The copies hang for longer than the request for an export alone holds the log.
    cores.lose(|_, request| matches!(request, RequestKind::ReadFile(_)));
    second.start().await;
    until(|| second.metric("tributary_raft_copy_remaining_bytes") > 0.0).await;
    for seq in 21..=60 {
        if seq == 50 {
            cores.lose(|_, _| false);
        }
        cores.send(seq..=seq).await;
        sleep(Duration::from_millis(250)).await;
    }
    cores.agree_on(60).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), f64::from(SHARDS));
    second.machine.lose_power();
    second.start().await;
    cores.send(61..=61).await;
    cores.agree_on(61).await;
    assert!(first.handle().cluster.store().exports().await.expect("the disk is sound").is_empty());
}

pub(super) async fn a_core_that_missed_purged_metadata_follows_again(cores: &Cores) {
    let [first, second, ..] = &cores.all;
    second.machine.lose_power();
    for id in 0..100 {
        first.change(join_edge(id, &format!("edge/{id}"))).await;
    }
    for id in 100..102 {
        second.start().await;
        until(|| second.handle().cluster.metadata().edges.contains_key(&(id - 1).to_string()))
            .await;
        second.change(join_edge(id, "edge/new")).await;
        second.machine.lose_power();
    }
}

pub(super) async fn a_core_that_lags_in_one_shard_answers_for_the_others(cores: &Cores) {
    let [_, second, third, ..] = &cores.all;
    // Neither the second nor the third core can then serve all shards, and the first serves none.
    // It keeps running, since a replica without a quorum soon counts as lagging too.
    cores.lose(|names, request| match raft_group_of(request) {
        Some(0) => names.contains(&"core-3"),
        Some(1) => names.contains(&"core-2"),
        _ => matches!(request, RequestKind::ReadShards(_)) && names[1] == "core-1",
    });
    // A restart makes the other members elect leaders that they can reach.
    for core in [second, third] {
        core.machine.lose_power();
        core.start().await;
    }
    cores.send(4..=4).await;
    let elsewhere = |core: &CoreNode| ShardReads::new(core.handle().cluster).elsewhere();
    until(|| elsewhere(third) == [ShardId(0)] && elsewhere(second) == [ShardId(1)]).await;
    // A follower applies a batch a moment after its leader has acknowledged it.
    let has_batch = |core: &CoreNode, lagging: ShardId| {
        let views = core.handle().cluster.store().views();
        let mut current = views.iter().filter(|view| view.shard() != lagging);
        current.all(|view| watermark(view) == Some(Millis::from_secs(4)))
    };
    until(|| has_batch(third, ShardId(0)) && has_batch(second, ShardId(1))).await;
    let query = second.machine.call(|core| async move {
        Engine::default()
            .instant(
                &core.series.query(Default::default()),
                &Tenant::default(),
                "sum(llm_traces_span_metrics_calls_total)",
                Timestamp::from_secs(100),
                &Default::default(),
            )
            .await
    });
    let answer = query.await.expect("it runs").expect("each shard has a replica");
    assert!(
        matches!(&answer.value, Value::Vector(sums) if sums[0].value == f64::from(4 * SHARDS)),
        "{answer:?}"
    );
}
