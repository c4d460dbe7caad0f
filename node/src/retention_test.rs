//! Tests of the retention task on a store in memory: they compare query results before and after data expires.

use bytes::Bytes;
use tokio::sync::watch;
use tributary_journal::disk::memory::MemoryDisk;
use tributary_model::{Delta, DeltaSet, Group, GroupContent, Layout, METRIC_NAME, WindowEnd};
use tributary_proto::testing::ManualClock;
use tributary_proto::{
    BootId, Clock, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, Shutdown,
};
use tributary_query::source::{Selection, SeriesSource};
use tributary_query::span_series::SpanSeries;
use tributary_raft::{CoreOptions, LinkedCore, ReplicatedStore};
use tributary_store::{MatchOp, Matcher};

use super::*;

const DAY: Duration = Duration::from_secs(86_400);
const CALLS: &str = "llm_traces_span_metrics_calls_total";

struct World {
    store: StoreHandle,
    groups: Arc<RaftGroups>,
    clock: Arc<ManualClock>,
    /// Stops the store when it is dropped.
    stop: watch::Sender<bool>,
}

impl World {
    /// Each tenant has one span at noon of each of the first ten days. The clock is at the end of the tenth day.
    async fn new(tenants: &[&str]) -> Self {
        let (disk, clock) = (MemoryDisk::new(), Arc::new(ManualClock::at_ms(10 * DAY_MS)));
        let core =
            LinkedCore::open(Arc::new(disk.clone()), CoreOptions::default(), None).await.unwrap();
        let node = core.join(clock.clone()).await.unwrap();
        let (store, handle) = ReplicatedStore::open(&disk, Default::default(), node).await.unwrap();
        let groups = store.groups().clone();
        let (stop, stopped) = Shutdown::channel();
        tokio::spawn(store.run(stopped));
        let mut content = DeltaSet::default();
        let layout = Layout::default();
        for tenant in tenants.iter().map(|name| Tenant::new(name).unwrap()) {
            let group =
                Group { service: "cart".into(), span_name: "GET /".into(), ..Group::default() };
            let mut delta = Delta::default();
            delta.observe(&layout, 1_000_000);
            let noon = |day| (WindowEnd(day * DAY_MS + DAY_MS / 2), delta.clone());
            let id = group.id(&tenant);
            let of_group = GroupContent { group, windows: (0..10).map(noon).collect() };
            content.tenant(&tenant).layout(layout.id(), &layout).groups.insert(id, of_group);
        }
        let mut parts = content.by_shard(handle.shards());
        for shard in 0..handle.shards() {
            let part = parts.remove(&shard).unwrap_or_default();
            let batch = DeltaBatch {
                producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([0; 8]) },
                shard: ShardId(shard),
                seq: Seq(1),
                digest: Digest(part.digest()),
                watermark_ms: 10 * DAY_MS,
                payload: Bytes::from(part.encode()),
            };
            let answer = handle.propose(ShardId(shard), ProducerMessage::Batch(batch)).await;
            assert_eq!(answer, Ok(Ack::Applied));
        }
        World { store: handle, groups, clock, stop }
    }

    /// A task that retains four days.
    fn retention_task(&self) -> RetentionTask {
        RetentionTask::new(Cluster::new(self.store.clone(), self.groups.clone()), |_, _| {
            options(retain_days(4))
        })
    }

    /// The counter's value at noon of each day that has data.
    async fn values_at_noon(&self, tenant: &str) -> Vec<(i64, f64)> {
        let source = SpanSeries::new(
            self.store.clone(),
            Default::default(),
            Arc::new(ManualClock::at_ms(10 * DAY_MS)),
        );
        let selection = Selection {
            tenant: Tenant::new(tenant).unwrap(),
            matchers: vec![Matcher::new(METRIC_NAME, MatchOp::Equal, CALLS).unwrap()],
            start: 0,
            end: 10 * DAY_MS,
        };
        let answer = source.select(&selection).await.unwrap();
        let points = answer.series[0].times.iter().zip(&answer.series[0].values);
        let noons = points.filter(|(time, _)| **time % DAY_MS == DAY_MS / 2);
        noons.map(|(time, value)| (time / DAY_MS, *value)).collect()
    }
}

fn retain_days(days: u32) -> Policy {
    let retained = days * DAY;
    Policy { raw: retained, minutes: retained, hours: retained, exemplars: retained }
}

fn options(policy: Policy) -> Options {
    let (interval, retry) = (Duration::from_secs(3600), Duration::from_secs(60));
    Options { policy, tenants: BTreeMap::new(), interval, retry }
}

/// The counter's values if data before `day` has expired. They include the expired spans.
fn values_from(day: i64) -> Vec<(i64, f64)> {
    (day..10).map(|day| (day, (day + 1) as f64)).collect()
}

#[tokio::test]
async fn expired_windows_are_hidden_and_counters_keep_their_value() {
    let world = World::new(&["default"]).await;
    assert_eq!(world.values_at_noon("default").await, values_from(0));
    let task = world.retention_task();
    assert!(task.run_round(&options(retain_days(4)), world.clock.now_ms()).await);
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    world.clock.set_ms(12 * DAY_MS);
    assert!(task.run_round(&options(retain_days(4)), world.clock.now_ms()).await);
    assert_eq!(world.values_at_noon("default").await, values_from(8));
    // Setting the clock back has no effect.
    world.clock.set_ms(DAY_MS);
    assert!(task.run_round(&options(retain_days(4)), world.clock.now_ms()).await);
    assert_eq!(world.values_at_noon("default").await, values_from(8));
}

#[tokio::test]
async fn policy_of_one_tenant_does_not_affect_others() {
    let world = World::new(&["default", "shop"]).await;
    let tenants = [(Tenant::new("shop").unwrap(), retain_days(2))].into();
    assert!(
        world
            .retention_task()
            .run_round(&Options { tenants, ..options(retain_days(7)) }, 10 * DAY_MS)
            .await
    );
    assert_eq!(world.values_at_noon("default").await, values_from(3));
    assert_eq!(world.values_at_noon("shop").await, values_from(8));
}

#[tokio::test(start_paused = true)]
async fn rounds_run_at_the_start_and_at_every_interval() {
    let world = World::new(&["default"]).await;
    let task = world.retention_task();
    let running = tokio::spawn(task.run(Shutdown::from_sender(&world.stop)));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    world.clock.set_ms(11 * DAY_MS);
    sleep(Duration::from_secs(3500)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    sleep(Duration::from_secs(200)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(7));
    world.stop.send_replace(true);
    running.await.expect("does not panic");
}

#[tokio::test]
async fn round_fails_if_the_store_does_not_answer() {
    let world = World::new(&["default"]).await;
    let task = world.retention_task();
    world.stop.send_replace(true);
    while world.store.checkpoint().await.is_ok() {
        tokio::task::yield_now().await;
    }
    assert!(!task.run_round(&options(retain_days(4)), world.clock.now_ms()).await);
}

#[tokio::test(start_paused = true)]
async fn no_data_expires_for_an_hour_if_the_clock_is_far_ahead() {
    let world = World::new(&["default"]).await;
    let task = world.retention_task();
    world.clock.set_ms(1_000 * DAY_MS);
    let (_stop, stopped) = Shutdown::channel();
    tokio::spawn(task.run(stopped));
    sleep(Duration::from_secs(3500)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(0));
    world.clock.set_ms(10 * DAY_MS);
    sleep(Duration::from_secs(200)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
}

#[tokio::test(start_paused = true)]
async fn no_data_expires_for_an_hour_after_the_clock_has_jumped() {
    let world = World::new(&["default"]).await;
    tokio::spawn(world.retention_task().run(Shutdown::from_sender(&world.stop)));
    sleep(Duration::from_secs(1)).await;
    world.clock.set_ms(13 * DAY_MS);
    sleep(Duration::from_secs(7000)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    sleep(Duration::from_secs(400)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(9));
}
