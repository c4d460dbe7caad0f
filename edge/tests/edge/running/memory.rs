//! The memory limits of an edge: what groups may use, and what the process may use before requests
//! are rejected.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;
use tributary_edge::{Options, TraceRequest};
use tributary_model::{Signal, Tenant};
use tributary_receivers::{Consumer, IngestError, MemoryLimits};
use tributary_runtime::Clock;
use tributary_time::NanoTimestamp;

use crate::kit::requests::request;
use crate::kit::world::{FLUSHED, World};

#[tokio::test]
async fn new_groups_count_as_overflow_once_groups_use_all_their_memory() {
    let options = Options { group_bytes: 1, ..Options::default() };
    let world = World::start(options).await;
    let overflowed = async |name: &str| {
        world.send(name).await.expect("requests are accepted");
        let metrics = world.metrics();
        (metrics.spans_overflowed_memory.get(), metrics.spans_overflowed_limit.get())
    };
    assert_eq!(overflowed("first").await, (0, 0));
    assert_eq!(overflowed("second").await, (1, 0));
    assert_eq!(overflowed("first").await, (1, 0), "it has a group already");
    world.end().await;
}

#[tokio::test]
async fn memory_of_others_rejects_requests_and_never_changes_what_is_counted() {
    let used = Arc::new(AtomicUsize::new(0));
    let read = used.clone();
    let used_bytes = Arc::new(move || read.load(Relaxed));
    let memory_limits = MemoryLimits { soft_bytes: 100, hard_bytes: 200, used_bytes };
    let world = World::start(Options { memory_limits, ..Options::default() }).await;
    used.store(100, Relaxed);
    for name in ["first", "second", "third"] {
        world.send(name).await.expect("there is capacity");
    }
    assert_eq!(world.metrics().spans_overflowed_memory.get(), 0);
    used.store(101, Relaxed);
    let rejected = world.send("fourth").await.expect_err("there is no capacity");
    assert!(matches!(rejected, IngestError::Memory { .. }), "{rejected}");
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn near_the_limit_only_the_tenant_with_much_unflushed_data_is_rejected() {
    const SOFT_BYTES: usize = 64 << 20;
    let used = Arc::new(AtomicUsize::new(0));
    let read = used.clone();
    let used_bytes = Arc::new(move || read.load(Relaxed));
    let memory_limits = MemoryLimits { soft_bytes: SOFT_BYTES, hard_bytes: 96 << 20, used_bytes };
    let world = World::start(Options { memory_limits, ..Options::default() }).await;
    let [noisy, quiet] = ["noisy", "quiet"].map(|name| Tenant::new(name).unwrap());
    for (tenant, spans) in [(&noisy, 5000), (&quiet, 5)] {
        let spans = request(world.clock.now_ns(), (0..spans).map(|name| format!("{name}")), &[]);
        world.edge.ingest(TraceRequest { tenant: tenant.clone(), ..spans }).await.expect("fits");
    }
    let admit = |tenant| world.edge.admit(Signal::Traces, tenant).map_err(|why| why.to_string());
    assert_eq!(admit(&noisy), Ok(()));
    used.store(SOFT_BYTES - (4 << 10), Relaxed);
    let rejected = admit(&noisy).expect_err("it has more than is left");
    assert!(rejected.contains("its share of the edge's memory"), "{rejected}");
    assert_eq!(admit(&quiet), Ok(()));
    sleep(Duration::from_secs(20)).await;
    assert_eq!(admit(&noisy), Ok(()));
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_backfill_is_flushed_before_its_windows_fill_the_memory() {
    const HOUR_NS: u64 = 3_600_000_000_000;
    let world = World::start(Options { group_bytes: 1 << 20, ..Options::default() }).await;
    // The next regular flush is eight seconds away then.
    sleep(FLUSHED).await;
    let backfill = async |hours: Range<u64>| {
        for hour in hours {
            let names = (0..100).map(|name| format!("span {name}"));
            let end = NanoTimestamp::from_ns(world.clock.now_ns().as_ns() - hour * HOUR_NS);
            let late = request(end, names, &[]);
            world.edge.ingest(late).await.expect("there is capacity");
            sleep(Duration::from_millis(50)).await;
        }
        world.metrics().flushes.get()
    };
    assert_eq!(backfill(1..2).await, 0);
    assert!(backfill(2..50).await > 0);
    world.end().await;
}
