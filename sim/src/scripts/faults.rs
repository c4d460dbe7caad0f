//! Faults of one core that once cost the whole cluster its data or its progress.

use std::time::Duration;

use tokio::time::sleep;
use tributary_core::testing::{PRODUCER, SHARDS, batch, batch_of};
use tributary_disk::memory::{Fault, Operation};
use tributary_model::Tenant;
use tributary_proto::link::RequestKind;
use tributary_proto::{Ack, ProducerMessage, ShardId};
use tributary_store::{PANICKING_TENANT, View};
use tributary_time::Millis;
use tributary_wal::streams::{MetadataKey, StreamId};

use super::steps::{raft_group_of, until};
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode, Outage};

pub(super) async fn a_leader_that_lost_the_end_of_its_log_does_not_lead_on(cores: &Cores) {
    let [first, ..] = &cores.all;
    let earlier = first.log().await;
    cores.send(4..=6).await;
    cores.agree_on(6).await;
    cores.surroundings.observed.raft.forget(first.id());
    for core in cores.in_use() {
        core.machine.lose_power();
    }
    first.replace_log(earlier).await;
    for core in cores.in_use() {
        core.machine.come_up();
    }
    cores.send(7..=7).await;
    cores.agree_on(7).await;
}

pub(super) async fn flipped_bits_cost_no_replica(cores: &Cores) {
    let [_, second, ..] = &cores.all;
    cores.send(4..=40).await;
    cores.agree_on(40).await;
    // The last checkpoint contains the damaged entry, so no copy is needed.
    second.machine.go_down(Outage::Stop).await;
    let mut log = second.log().await;
    let producers: Vec<_> = (0..log.len()).filter(|at| log[*at..].starts_with(&[1; 24])).collect();
    log[producers[producers.len() / 2]] ^= 4;
    second.replace_log(log).await;
    second.start().await;
    cores.agree_on(40).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), 0.0);
    // Now records of unknown streams are lost, and so is the cluster metadata.
    second.machine.go_down(Outage::Stop).await;
    let mut log = second.log().await;
    log[100..4096].fill(0xaa);
    second.replace_log(log).await;
    second.machine.disk.damage_file("META").await;
    second.start().await;
    cores.send(41..=41).await;
    cores.agree_on(41).await;
}

pub(super) async fn a_replica_whose_vote_or_members_are_damaged_is_copied(cores: &Cores) {
    let [_, second, ..] = &cores.all;
    let damage = second.machine.call(|core| async move {
        let replica = core.cluster.replica(ShardId(0));
        let shard = replica.state.borrow().expect("it is open").stream;
        let metadata = StreamId(0xffff);
        let vote = MetadataKey(0);
        let members = MetadataKey(1);
        for (stream, key) in [(shard, vote), (metadata, members)] {
            replica.log.put_metadata(stream, key, vec![0xff].into()).await.expect("it is written");
        }
    });
    damage.await;
    cores.surroundings.observed.raft.forget(second.id());
    second.machine.lose_power();
    second.start().await;
    cores.send(4..=4).await;
    cores.agree_on(4).await;
    assert_eq!(second.metric("tributary_raft_copies_total"), 1.0);
}

pub(super) async fn a_core_that_was_partitioned_deposes_no_leader(cores: &Cores) {
    let [first, ..] = &cores.all;
    cores.lose(|names, _| names.contains(&"core-3"));
    sleep(Duration::from_secs(10)).await;
    let changes = first.metric("tributary_raft_leader_changes_total");
    // The third core asks for votes, and no leader can reach it in order to transfer its
    // leadership.
    cores.lose(|[_, receiver], _| receiver == "core-3");
    sleep(Duration::from_secs(10)).await;
    assert_eq!(first.metric("tributary_raft_leader_changes_total"), changes);
}

pub(super) async fn a_leadership_transfer_that_is_lost_ends_in_an_election(cores: &Cores) {
    let [first, second, ..] = &cores.all;
    second.machine.lose_power();
    cores.send(4..=4).await;
    cores.lose(|_, request| matches!(request, RequestKind::TransferLeadership(_)));
    second.start().await;
    until(|| first.leaders().contains(&Some(second.id()))).await;
    cores.send(5..=5).await;
}

pub(super) async fn nearly_full_disks_refuse_batches_and_take_everything_else(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    second.handle().cluster.set_low_on_space(true);
    cores.send(4..=4).await;
    third.handle().cluster.set_low_on_space(true);
    let cluster = first.handle().cluster;
    let store = cluster.store();
    until(|| cluster.is_low_on_space(second.id()) && cluster.is_low_on_space(third.id())).await;
    let refusal = store.propose(ShardId(0), batch(0, 5)).await.expect_err("it is refused");
    assert!(refusal.is_retryable() && refusal.to_string().contains("nearly full"), "{refusal}");
    assert_eq!(
        store
            .propose(
                ShardId(0),
                ProducerMessage::Close { producer: PRODUCER, after: Default::default() }
            )
            .await,
        Ok(Ack::Applied)
    );
}

pub(super) async fn an_edge_delivers_to_the_other_shards_while_one_has_no_quorum(cores: &Cores) {
    let [first, ..] = &cores.all;
    cores.lose(|_, request| raft_group_of(request) == Some(0));
    let edge = EdgeNode::start(1, "north", cores).await;
    until(|| edge.machine.life().is_some()).await;
    let producer = edge.machine.life().expect("it runs").producer;
    let later = now() + Millis::MINUTE;
    let has_watermark = |view: &View| {
        view.completeness().live.iter().any(|(id, time)| *id == producer && *time > later)
    };
    until(|| {
        let views = first.handle().cluster.store().views();
        views.iter().map(has_watermark).eq([false, true, true, true])
    })
    .await;
}

pub(super) async fn a_leader_whose_log_or_tables_fail_gives_up_leadership(cores: &Cores) {
    let [first, second, ..] = &cores.all;
    for (operation, folder, seqs) in
        [(Operation::Append, "log", 4..=6), (Operation::Write, "shards", 7..=15)]
    {
        until(|| first.leaders().contains(&Some(second.id()))).await;
        second.machine.disk.memory.fail(Fault::always(operation).under(folder));
        cores.send(seqs.clone()).await;
        until(|| !first.leaders().contains(&Some(second.id()))).await;
        second.machine.disk.end_trouble();
        cores.agree_on(*seqs.end()).await;
    }
}

pub(super) async fn an_entry_that_panics_stops_only_its_shard_until_it_is_skipped(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    let store = first.handle().cluster.store().clone();
    let poison = batch_of(Tenant::new(PANICKING_TENANT).expect("a valid name"), 0, 4);
    assert!(store.propose(ShardId(0), poison).await.is_err());
    let stopped_at = || {
        cores
            .in_use()
            .find_map(|core| core.handle().cluster.store().failed_shards().first()?.stopped_at)
    };
    until(|| stopped_at().is_some()).await;
    let index = stopped_at().expect("it has stopped").index;
    let advice = format!("tributary ctl shard skip 0 {index}");
    cores.await_status(|status| status.warnings.join("").contains(&advice)).await;
    for shard in 1..SHARDS {
        assert_eq!(store.propose(ShardId(shard), batch(shard, 4)).await, Ok(Ack::Applied));
    }
    let skip = |index| {
        second.machine.call(move |core| async move {
            core.control.repairs.skip_entry(0, index).await.is_ok()
        })
    };
    assert_eq!([skip(index + 1).await, skip(index).await], [Some(false), Some(true)]);
    cores.send(5..=6).await;
    cores.agree_on(6).await;
    // The entry is still in the log.
    third.machine.lose_power();
    third.start().await;
    cores.send(7..=7).await;
    cores.agree_on(7).await;
}

pub(super) async fn an_isolated_leader_neither_answers_queries_nor_applies_its_entries(
    cores: &Cores,
) {
    let [first, second, ..] = &cores.all;
    let led = second.leaders().iter().position(|leader| *leader == Some(second.id()));
    let shard = led.expect("each core leads a shard") as u16;
    cores.lose(|names, _| names.contains(&"core-2"));
    let cluster = second.handle().cluster;
    let never_committed = batch_of(Tenant::new("other").expect("a valid name"), shard, 4);
    assert!(cluster.store().propose(ShardId(shard), never_committed).await.is_err());
    assert!(!cluster.is_current(ShardId(shard)), "the isolated core would answer with old data");
    second.machine.lose_power();
    cores.send(4..=4).await;
    assert!(!first.leaders().contains(&Some(cluster.id())));
    cores.lose(|_, _| false);
    second.start().await;
    cores.agree_on(4).await;
}
