//! Tests of the retention task on a store in memory: they compare query results before and after
//! data expires.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{advance, sleep};
use tributary_access::{Retention, TenantSpec};
use tributary_control::{DiskSpace, RetentionTask};
use tributary_core::{Core, Options};
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, Layout, METRIC_NAME, Tenant, WindowEnd,
};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_query::source::{Selection, SeriesSource};
use tributary_runtime::Shutdown;
use tributary_runtime::testing::ManualClock;
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use crate::support::start;

const CALLS: &str = "llm_traces_span_metrics_calls_total";

struct World {
    core: Core,
    disk: MemoryDisk,
    clock: Arc<ManualClock>,
}

impl World {
    async fn new(tenants: &[&str]) -> Self {
        World::with_days(tenants, 10).await
    }

    /// Each tenant has one span at noon of each day. The clock is at the end of the last one.
    async fn with_days(tenants: &[&str], days: i64) -> Self {
        let clock = Arc::new(ManualClock::at(start_of_day(days)));
        let disk = MemoryDisk::new();
        let core = start(disk.clone(), clock.clone(), options()).await;
        let handle = core.handle().cluster.store().clone();
        let mut content = DeltaSet::default();
        let layout = Layout::default();
        for tenant in tenants.iter().map(|name| Tenant::new(name).expect("valid")) {
            let group =
                Group { service: "cart".into(), span_name: "GET /".into(), ..Group::default() };
            let mut delta = Delta::default();
            delta.observe(&layout, 1_000_000);
            let windows = (0..days)
                .map(|day| (WindowEnd::at(start_of_day(day) + Millis::DAY / 2), delta.clone()))
                .collect();
            let id = group.id(&tenant);
            let group_content = GroupContent { group, windows };
            content.tenant(&tenant).layout(layout.id(), &layout).groups.insert(id, group_content);
        }
        let mut parts = content.with_aggregates().by_shard(handle.shards());
        for shard in 0..handle.shards() {
            let part = parts.remove(&shard).unwrap_or_default();
            let batch = DeltaBatch {
                producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([0; 8]) },
                shard: ShardId(shard),
                seq: Seq(1),
                digest: Digest(part.digest()),
                watermark_ms: start_of_day(days).as_ms(),
                payload: Bytes::from(part.encode()),
            };
            let ack = handle.propose(ShardId(shard), ProducerMessage::Batch(batch)).await;
            assert_eq!(ack, Ok(Ack::Applied));
        }
        World { core, disk, clock }
    }

    /// Starts the task, which retains four days, and lets it finish its first round.
    async fn start_retention(&self) {
        let task = RetentionTask::new(self.core.handle().cluster.clone());
        tokio::spawn(async move {
            let (_stop, shutdown) = Shutdown::channel();
            task.run(shutdown).await;
        });
        sleep(Duration::from_secs(3)).await;
    }

    /// The counter's value at noon of each day that has data.
    async fn values_at_noon(&self, tenant: &str) -> Vec<(i64, f64)> {
        let source = tributary_reader::testing::reader(
            self.core.handle().cluster.store().clone(),
            Arc::new(ManualClock::at(start_of_day(10))),
        )
        .query(Default::default());
        let selection = Selection {
            tenant: Tenant::new(tenant).expect("valid"),
            matchers: vec![Matcher::new(METRIC_NAME, MatchOp::Equal, CALLS).expect("valid")],
            start: Timestamp::EPOCH,
            end: start_of_day(10),
        };
        let selected = source.select(&selection).await.expect("valid");
        let points = selected.series[0].times.iter().zip(&selected.series[0].values);
        let noons = points.filter(|(time, _)| time.offset_in(Millis::DAY) == Millis::DAY / 2);
        noons.map(|(time, value)| (day_number(*time), *value)).collect()
    }
}

fn options() -> Options {
    let mut options = Options::default();
    options.member.settings.retention.raw = tributary_model::Duration::days(4);
    options.member.settings.retention.hours = tributary_model::Duration::ZERO;
    options
}

/// Lets monotonic time pass, without the timers of each second in between.
async fn skip_hours(hours: u64) {
    advance(Duration::from_secs(hours * 3600)).await;
    sleep(Duration::from_secs(2)).await;
}

fn start_of_day(day: i64) -> Timestamp {
    Timestamp::EPOCH + Millis::from_days(day)
}

fn day_number(time: Timestamp) -> i64 {
    (time - Timestamp::EPOCH) / Millis::DAY
}

/// The counter's values if data before `day` has expired. They include the expired spans.
fn values_from(day: i64) -> Vec<(i64, f64)> {
    (day..10).map(|day| (day, (day + 1) as f64)).collect()
}

#[tokio::test(start_paused = true)]
async fn data_expires_at_the_start_and_as_time_passes() {
    let world = World::new(&["default"]).await;

    assert_eq!(world.values_at_noon("default").await, values_from(0));
    world.start_retention().await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    // The deletion clock makes up for a day within twelve hours.
    world.clock.set(start_of_day(11));
    skip_hours(11).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    skip_hours(2).await;
    assert_eq!(world.values_at_noon("default").await, values_from(7));
    // Setting the clock back has no effect.
    world.clock.set(start_of_day(1));
    skip_hours(1).await;
    assert_eq!(world.values_at_noon("default").await, values_from(7));
}

#[tokio::test(start_paused = true)]
async fn a_new_policy_of_one_tenant_applies_at_once_and_not_to_others() {
    let world = World::new(&["default", "shop"]).await;
    world.start_retention().await;
    let retention =
        Retention { raw_ms: Some(Millis::from_days(2).as_ms() as u64), ..Retention::default() };
    let spec = |revision| TenantSpec { revision, retention, ..TenantSpec::default() };
    let apply = |force| {
        world.core.handle().control.tenants.apply(Tenant::new("shop").expect("valid"), spec, force)
    };
    apply(false).await.expect_err("the tenant has data");
    apply(true).await.expect("valid");
    sleep(Duration::from_secs(1)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    assert_eq!(world.values_at_noon("shop").await, values_from(8));
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_clock_expires_nothing_even_after_a_restart() {
    let mut world = World::new(&["default"]).await;
    sleep(Duration::from_secs(2)).await;
    world.clock.set(start_of_day(375));
    world.core.stop().await.expect("no task has failed");
    world.core = start(world.disk.reopen(), world.clock.clone(), options()).await;
    world.start_retention().await;
    skip_hours(3).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    let warnings = world.core.handle().control.status.get().await.warnings;
    assert!(warnings.iter().any(|text| text.contains("ctl clock confirm")), "{warnings:?}");

    world.clock.set(start_of_day(10));
    assert_eq!(world.core.handle().control.status.get().await.warnings, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_core_without_a_deletion_clock_trusts_only_a_week_after_its_data() {
    let mut world = World::new(&["default"]).await;
    world.core.stop().await.expect("no task has failed");
    world.disk.remove("CLOCK").await.expect("the disk works");
    world.clock.set(start_of_day(1_000));
    world.core = start(world.disk.reopen(), world.clock.clone(), options()).await;
    sleep(Duration::from_secs(2)).await;
    let deletion_time = world.core.handle().cluster.deletion_time().expect("a single core agrees");
    assert_eq!(day_number(deletion_time.timestamp()), 17);
}

#[tokio::test(start_paused = true)]
async fn a_jump_that_an_operator_has_confirmed_applies_at_once() {
    let world = World::new(&["default"]).await;
    world.start_retention().await;
    world.clock.set(start_of_day(13));
    skip_hours(2).await;
    assert_eq!(world.values_at_noon("default").await, values_from(6));
    world.core.handle().control.settings.confirm_clock().await.expect("a single core agrees");
    sleep(Duration::from_secs(2)).await;
    assert_eq!(world.values_at_noon("default").await, values_from(9));
}

#[tokio::test(start_paused = true)]
async fn the_forecast_for_the_disk_follows_the_retention() {
    // A younger store still grows, since expired hours stay until their month has expired.
    let world = World::with_days(&["default"], 40).await;
    world.core.handle().cluster.store().checkpoint().await.expect("the disk works");
    let control = world.core.handle().control.clone();
    // One byte is free beside the margin of 2 GiB.
    let space =
        DiskSpace { free_bytes: (2 << 30) + 1, size_bytes: 100 << 30, reserved_bytes: 64 << 20 };
    control.disk.observe(space);
    let running = control.clone();
    tokio::spawn(async move { running.run().await });
    sleep(Duration::from_secs(1)).await;
    let disk = control.status.get().await.cores[0].disk.expect("it was measured");
    assert_eq!((disk.has_forecast, disk.full_in_days), (true, None));

    let usual = control.settings.get();
    let mut longer = usual;
    longer.retention.raw = tributary_model::Duration::days(100);
    control.settings.change(usual, longer, false).await.expect("valid");
    sleep(Duration::from_secs(61)).await;
    let warnings = control.status.get().await.warnings;
    assert!(warnings.iter().any(|text| text.contains("will be full today")), "{warnings:?}");
}
