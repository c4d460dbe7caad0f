//! What the Raft groups of a core report about themselves.

use std::collections::BTreeMap;

use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tributary_proto::link::SlowCause;
use tributary_runtime::{Metric, metric_specs, metrics};

use crate::node::raft_node::RaftNode;
use crate::replication::raft_group::RaftGroup;

metrics! {
    #[derive(Debug, Default)]
    pub(crate) struct ReplicationMetrics {
        /// Times that a shard on this core got a new leader.
        Counter "tributary_raft_leader_changes_total" => pub(crate) leader_changes;
        /// Shards that this core copied from another core, because its replica was new, damaged or
        /// far behind.
        Counter "tributary_raft_copies_total" => pub(crate) copies;
        /// Bytes in the shards that this core copied from another core.
        Counter "tributary_raft_copied_bytes_total" => pub(crate) copied_bytes;
    } and {
        /// The requests of other nodes, by kind.
        requests: Mutex<BTreeMap<&'static str, Requests>>,
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Requests {
    count: u64,
    bulk_bytes: u64,
}

metric_specs! {
    /// 1 if this core can reach the other core, and 0 otherwise.
    Gauge "tributary_core_up" ["core"] => CORE_UP;
    /// 1 if the other core runs, but the link to it is broken or loses many packets. Requests then
    /// go through a third core, if one can relay them.
    Gauge "tributary_core_link_faulty" ["core"] => LINK_FAULTY;
    /// 1 if the core is much slower than the others, and has given up its leaderships and edges. The
    /// cause is `cpu`, `disk` or `network`. Each core reports this for all that it can reach.
    Gauge "tributary_core_slow" ["core", "cause"] => SLOW;
    /// 1 if the core's data folder has gone back in time, until its replicas are copied again, and
    /// for at least a minute.
    Gauge "tributary_core_reverted" ["core"] => REVERTED;
    /// Shards for which this core has not known a leader with a quorum for 5 seconds.
    Gauge "tributary_raft_shards_without_leader" => WITHOUT_LEADER;
    /// Shards that this core leads, and that have a replica that is down or lagging.
    Gauge "tributary_raft_shards_under_replicated" => UNDER_REPLICATED;
    /// Shards that this core leads.
    Gauge "tributary_raft_shards_led" => LED;
    /// The largest number of log entries by which a replica lags, among the shards that this core
    /// leads.
    Gauge "tributary_raft_lag_entries" => LAG;
    /// Bytes that remain of the copies in progress, or 0.
    Gauge "tributary_raft_copy_remaining_bytes" => BYTES_TO_COPY;
    /// Requests that this core received from edges and other cores.
    Counter "tributary_link_requests_total" ["kind"] => REQUESTS;
    /// Bytes of batches, log entries and queries in those requests.
    Counter "tributary_link_request_bytes_total" ["kind"] => REQUEST_BYTES;
}

impl ReplicationMetrics {
    pub(crate) fn count_request(&self, kind: &'static str, bulk_bytes: u64) {
        let mut requests = self.requests.lock();
        let totals = requests.entry(kind).or_default();
        totals.count += 1;
        totals.bulk_bytes += bulk_bytes;
    }

    pub(crate) fn collect(&self, node: &RaftNode, shards: &[RaftGroup]) -> Vec<Metric> {
        let led = shards.iter().filter(|shard| shard.leader() == Some(shard.node.id)).count();
        let lag = shards.iter().filter_map(|shard| {
            let metrics = shard.running()?.raft.metrics().borrow_watched().clone();
            let slowest = metrics.replication?.values().map(LogIdOptionExt::next_index).min()?;
            Some((metrics.last_log_index? + 1).saturating_sub(slowest))
        });
        let is_short = |shard: &&RaftGroup| {
            shard.leadership().is_some_and(|leadership| {
                let healthy =
                    leadership.members.voter_ids().filter(|voter| shard.is_healthy(*voter));
                healthy.count() < node.topology().voters[&shard.id].len()
            })
        };
        let has_no_leader =
            |shard: &&RaftGroup| !node.is_alone() && !shard.activity.quorum.is_recent();
        let membership = node.membership();
        let others = membership.staying().filter(|(id, _)| *id != node.id);
        let requests = self.requests.lock().clone();
        let bytes_to_copy: u64 = shards.iter().map(|shard| shard.bytes_to_copy.get()).sum();
        let mut metrics = self.read(&[]);
        metrics.extend([
            UNDER_REPLICATED.with_value(&[], shards.iter().filter(is_short).count() as f64),
            WITHOUT_LEADER.with_value(&[], shards.iter().filter(has_no_leader).count() as f64),
            LED.with_value(&[], led as f64),
            LAG.with_value(&[], lag.max().unwrap_or(0) as f64),
            BYTES_TO_COPY.with_value(&[], bytes_to_copy as f64),
        ]);
        metrics.extend(
            others.map(|(id, core)| CORE_UP.with_value(&[&core.name], node.is_up(id).into())),
        );
        for (id, core) in membership.staying() {
            let name = core.name.as_str();
            metrics.extend(
                node.peer(id)
                    .map(|peer| LINK_FAULTY.with_value(&[name], peer.has_faulty_link().into())),
            );
            let Some(condition) = node.condition_of(id) else { continue };
            let was_reverted = id == node.id && node.progress.was_reverted_lately();
            metrics
                .push(REVERTED.with_value(&[name], (condition.is_reverted || was_reverted).into()));
            for cause in [SlowCause::Cpu, SlowCause::Disk, SlowCause::Network] {
                metrics.push(
                    SLOW.with_value(&[name, cause.label()], (condition.slow_cause == cause).into()),
                );
            }
        }
        for (kind, Requests { count, bulk_bytes }) in requests {
            metrics.push(REQUESTS.with_value(&[kind], count as f64));
            if bulk_bytes > 0 {
                metrics.push(REQUEST_BYTES.with_value(&[kind], bulk_bytes as f64));
            }
        }
        metrics
    }
}
