//! Operation sums take the place of label sets on the days on which they equal them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, Labels, Layout, Naming, Tenant, WindowEnd,
};
use tributary_proto::{Ack, ShardId};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{
    DeleteId, DeleteRequest, GroupSelector, Options, Precision, RetentionCutoffs, SetRetention,
    TimeRange, WindowRequest, WindowVisitor,
};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, midnight, noon};

const SHARD: ShardId = ShardId(0);
/// January and nine days of February. One more day has data, so that these have ended.
const DAYS: i64 = 40;

/// A store with one operation, which has a new version and one span on each day.
struct Deployments {
    store: RunningStore,
    batches: u64,
}

/// What a query of all days has read.
#[derive(Debug, PartialEq)]
struct Read {
    groups: usize,
    spans: u64,
}

impl WindowVisitor for Read {
    fn begin(&mut self, _: usize, _: &[TimeRange]) {
        self.groups += 1;
    }

    fn window(&mut self, _: &Arc<Layout>, _: WindowEnd, _: WindowEnd, delta: &Delta) {
        self.spans += delta.spans;
    }

    fn end(&mut self) {}
}

impl Deployments {
    async fn new(disk: &MemoryDisk) -> Self {
        let mut deployments = Deployments { store: open(disk).await, batches: 0 };
        deployments.send(0..=DAYS).await;
        deployments.compact().await;
        deployments
    }

    async fn send(&mut self, days: impl IntoIterator<Item = i64>) {
        let tenant = Tenant::default();
        let layout = Layout::default();
        let mut content = DeltaSet::default();
        for day in days {
            let dimensions = Labels::from_pairs([("service.version", day.to_string())]);
            let group = Group { service: "cart".into(), dimensions, ..Group::default() };
            let mut delta = Delta::default();
            delta.observe(&layout, 1_000_000);
            let windows = BTreeMap::from([(WindowEnd::at(noon(day)), delta)]);
            let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
            layout_content.add(group.id(&tenant), GroupContent { group, windows });
        }
        self.batches += 1;
        let batch = batch_of(SHARD, self.batches, Timestamp::EPOCH, &content);
        assert_eq!(self.store.propose(SHARD, batch).await, Ok(Ack::Applied));
    }

    async fn set_retention(&self, cutoffs: RetentionCutoffs) {
        let command = SetRetention { tenant: Tenant::default().to_string(), cutoffs };
        self.store.propose(SHARD, command).await.expect("the shard answers");
    }

    /// Some runs become final only after two more checkpoints, and each needs a log entry.
    async fn compact(&self) {
        for _ in 0..3 {
            self.set_retention(RetentionCutoffs::default()).await;
            self.store.compact(SHARD).await.expect("writes");
        }
    }

    async fn read(&self, cuts: &[Timestamp]) -> Read {
        let tenant = Tenant::default();
        let naming = Naming::default();
        let view = self.store.views().remove(0);
        let selector = GroupSelector::new(&[], &naming);
        let all_days = TimeRange { from: midnight(0), to: midnight(DAYS) };
        let precision = Precision { cuts, idle: Millis::HOUR };
        let found = view.find_operations(&tenant, &selector, all_days, precision).await;
        let mut read = Read { groups: 0, spans: 0 };
        for (range, groups) in found.expect("it can be read") {
            let ids: Vec<_> = groups.iter().map(|(id, _)| id).collect();
            let request = WindowRequest {
                range,
                sums: true,
                buckets: true,
                values_after: Timestamp::MIN,
                counters: false,
                cuts: Some(cuts),
            };
            view.read_windows(&tenant, &ids, &request, &mut read).await.expect("it can be read");
        }
        read
    }
}

async fn open(disk: &MemoryDisk) -> RunningStore {
    RunningStore::start(disk, Options { shards: 1, ..Options::default() }).await.expect("opens")
}

#[tokio::test(start_paused = true)]
async fn all_versions_are_one_group_also_after_rollups_and_a_restart() {
    let disk = MemoryDisk::new();
    let deployments = Deployments::new(&disk).await;
    let midnights: Vec<_> = (0..=DAYS).map(midnight).collect();
    assert_eq!(deployments.read(&midnights).await, Read { groups: 1, spans: 40 });

    let cutoffs =
        RetentionCutoffs { raw: midnight(35), minutes: midnight(20), ..Default::default() };
    deployments.set_retention(cutoffs).await;
    deployments.compact().await;
    deployments.store.stop().await;
    let deployments = Deployments { store: open(&disk.reopen()).await, batches: 0 };
    assert_eq!(deployments.read(&midnights).await, Read { groups: 1, spans: 40 });
}

#[tokio::test(start_paused = true)]
async fn day_with_a_cut_is_read_from_its_label_sets() {
    let deployments = Deployments::new(&MemoryDisk::new()).await;
    assert_eq!(
        deployments.read(&[midnight(10) + Millis::ONE]).await,
        Read { groups: 3, spans: 40 }
    );
}

#[tokio::test(start_paused = true)]
async fn late_span_counts_at_once_and_is_added_to_the_sums_later() {
    let mut deployments = Deployments::new(&MemoryDisk::new()).await;
    deployments.send([10, 35]).await;
    assert_eq!(deployments.read(&[]).await, Read { groups: 5, spans: 42 });
    deployments.store.checkpoint().await.expect("writes");
    assert_eq!(deployments.read(&[]).await.spans, 42);
    deployments.compact().await;
    assert_eq!(deployments.read(&[]).await, Read { groups: 1, spans: 42 });
}

#[tokio::test(start_paused = true)]
async fn delete_hides_at_once_and_is_taken_out_of_the_sums_later() {
    let deployments = Deployments::new(&MemoryDisk::new()).await;
    let matchers = vec![Matcher::new("service_version", MatchOp::Regex, "1.").expect("valid")];
    let request = DeleteRequest {
        id: DeleteId(1),
        tenant: Tenant::default(),
        groups: Some(matchers.clone()),
        naming: Naming::default(),
        series: matchers,
        range: TimeRange::ALL,
    };
    deployments.store.delete(request).await.expect("the shard answers");
    assert_eq!(deployments.read(&[]).await, Read { groups: 40, spans: 30 });
    deployments.compact().await;
    assert_eq!(deployments.read(&[]).await, Read { groups: 1, spans: 30 });
}
