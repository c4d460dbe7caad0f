//! The memory limits of an edge: what groups may use, and what the process may use before requests are rejected.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use tributary_edge::{
    BootIdentity, Edge, EdgeHandle, IngestError, MemoryLimits, Options, TraceRequest,
};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::testing::ManualClock;
use tributary_proto::{BootId, EdgeId, Shutdown};
use tributary_spanmetrics::{Encoding, Tenant};
use tributary_store::Store;

const NOW_MS: i64 = 1_700_000_000_000;
const NOW_NS: u64 = NOW_MS as u64 * 1_000_000;

fn request(name: &str) -> TraceRequest {
    let span = Span { name: name.into(), end_time_unix_nano: NOW_NS, ..Span::default() };
    let scope_spans = vec![ScopeSpans { spans: vec![span], ..Default::default() }];
    let resource_spans = vec![ResourceSpans { scope_spans, ..Default::default() }];
    let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec().into();
    TraceRequest { tenant: Tenant::default(), encoding: Encoding::Protobuf, body }
}

/// Runs an edge with these options, and stops it after the test.
async fn with_edge(options: Options, test: impl AsyncFnOnce(&EdgeHandle)) {
    let disk = MemoryDisk::new();
    let (_store, shards) = Store::open(&disk, Default::default()).await.expect("opens");
    let (stop, stopped) = Shutdown::channel();
    let fresh = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([1; 8]), seed: 7 };
    let files = Arc::new(disk.clone());
    let opened =
        Edge::open(options, fresh, files, Arc::new(ManualClock::at_ms(NOW_MS)), Arc::new(shards))
            .await;
    let (edge, handle) = opened.expect("an edge opens");
    let edge = tokio::spawn(edge.run(stopped));
    test(&handle).await;
    stop.send_replace(true);
    edge.await.expect("the edge stops");
}

#[tokio::test]
async fn new_groups_count_as_overflow_once_groups_use_all_their_memory() {
    let options = Options { group_bytes: 1, ..Options::default() };
    with_edge(options, async |handle| {
        let overflowed = |name: &'static str| async move {
            handle.ingest(request(name)).await.expect("requests are accepted");
            let metrics = handle.metrics();
            (metrics.spans_overflowed_memory.get(), metrics.spans_overflowed_limit.get())
        };
        assert_eq!(overflowed("first").await, (0, 0));
        assert_eq!(overflowed("second").await, (1, 0));
        assert_eq!(overflowed("first").await, (1, 0), "it has a group already");
    })
    .await;
}

#[tokio::test]
async fn memory_of_others_rejects_requests_and_never_changes_what_is_counted() {
    let used = Arc::new(AtomicUsize::new(0));
    let read = used.clone();
    let used_bytes = Arc::new(move || read.load(Relaxed));
    let memory_limits = MemoryLimits { soft_bytes: 100, hard_bytes: 200, used_bytes };
    with_edge(Options { memory_limits, ..Options::default() }, async |handle| {
        used.store(100, Relaxed);
        for name in ["first", "second", "third"] {
            handle.ingest(request(name)).await.expect("there is room");
        }
        assert_eq!(handle.metrics().spans_overflowed_memory.get(), 0);
        used.store(101, Relaxed);
        let rejected = handle.ingest(request("fourth")).await.expect_err("there is no room");
        assert!(matches!(rejected, IngestError::Memory { .. }), "{rejected}");
    })
    .await;
}
