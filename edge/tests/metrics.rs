//! What an edge tells of itself while its disk is slow and its core silent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use tokio::sync::watch;
use tokio::time::sleep;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options, TraceRequest};
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::testing::TokioClock;
use tributary_proto::{
    Ack, BootId, Clock, EdgeId, Metric, ProducerMessage, ProposeError, ShardId, Shards, Shutdown,
};
use tributary_spanmetrics::{Encoding, Tenant};

/// A core that takes nothing until it is told to.
struct Silent(watch::Receiver<bool>);

#[async_trait]
impl Shards for Silent {
    async fn count(&self) -> u16 {
        1
    }

    async fn propose(&self, _: ShardId, _: ProducerMessage) -> Result<Ack, ProposeError> {
        let mut told = self.0.clone();
        let _ = told.wait_for(|told| *told).await;
        Ok(Ack::Applied)
    }
}

fn request(now_ns: u64) -> TraceRequest {
    request_of(&[(now_ns - 3_000_000, now_ns)])
}

/// Spans with these starts and ends.
fn request_of(times: &[(u64, u64)]) -> TraceRequest {
    let span = |&(start_ns, end_ns): &(u64, u64)| Span {
        start_time_unix_nano: start_ns,
        end_time_unix_nano: end_ns,
        ..Default::default()
    };
    let spans = times.iter().map(span).collect();
    let scope_spans = vec![ScopeSpans { spans, ..Default::default() }];
    let resource_spans = vec![ResourceSpans { scope_spans, ..Default::default() }];
    let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec().into();
    TraceRequest { tenant: Tenant::default(), encoding: Encoding::Protobuf, body }
}

fn values(edge: &EdgeHandle) -> BTreeMap<String, f64> {
    let metrics = edge.collect();
    let samples = metrics.iter().flat_map(Metric::samples);
    let plain = samples.filter(|sample| sample.le.is_none());
    plain.map(|sample| (sample.name.replace("tributary_edge_", ""), sample.value)).collect()
}

/// Its core takes nothing until it is `told` to.
async fn opened(told: watch::Receiver<bool>) -> (Arc<TokioClock>, Edge, EdgeHandle) {
    let clock = Arc::new(TokioClock::starting_at_ns(1_700_000_000_000_000_000));
    let fresh = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([1; 8]), seed: 7 };
    let (files, shards) = (Arc::new(MemoryDisk::new()), Arc::new(Silent(told)));
    let opened = Edge::open(Options::default(), fresh, files, clock.clone(), shards).await;
    let (edge, handle) = opened.expect("opens");
    (clock, edge, handle)
}

#[tokio::test(start_paused = true)]
async fn spans_that_end_before_they_begin_are_counted() {
    let (clock, edge, handle) = opened(watch::channel(true).1).await;
    let (stop, stopped) = Shutdown::channel();
    let edge = tokio::spawn(edge.run(stopped));
    let now = clock.now_ns();
    let request = request_of(&[(now, now - 1), (now, now), (now - 1, now)]);
    handle.ingest(request.clone()).await.expect("is acked");
    // A repeat counts nothing.
    handle.ingest(request).await.expect("is acked");
    let counted = values(&handle);
    assert_eq!((counted["spans_accepted_total"], counted["spans_clamped_total"]), (3.0, 1.0));
    stop.send_replace(true);
    edge.await.expect("ends in peace");
}

#[tokio::test(start_paused = true)]
async fn what_waits_and_what_is_held_shows() {
    let (speak, told) = watch::channel(false);
    let (clock, edge, handle) = opened(told).await;

    // Nothing takes it from the queue yet.
    let ingest = tokio::spawn({
        let (handle, request) = (handle.clone(), request(clock.now_ns()));
        async move { handle.ingest(request).await }
    });
    while handle.metrics().requests_received.get() == 0 {
        tokio::task::yield_now().await;
    }
    let waiting = values(&handle);
    assert!(waiting["queue_bytes"] > 512.0, "{waiting:?}");
    assert_eq!(
        (waiting["requests_received_total"], waiting["requests_accepted_total"]),
        (1.0, 0.0)
    );
    assert_eq!(waiting["journal_seconds_count"], 0.0);

    let (stop, stopped) = Shutdown::channel();
    let edge = tokio::spawn(edge.run(stopped));
    ingest.await.expect("runs").expect("is acked");
    let open = values(&handle);
    assert_eq!((open["queue_bytes"], open["requests_accepted_total"]), (0.0, 1.0));
    assert_eq!((open["open_deltas"], open["journal_seconds_count"]), (1.0, 1.0));
    assert!(open["open_bytes"] > 0.0 && open["unacked_age_seconds"] < 20.0);

    // By then its window is flushed, and the core does not answer.
    sleep(Duration::from_secs(60)).await;
    let silent = values(&handle);
    assert_eq!((silent["open_deltas"], silent["open_bytes"]), (0.0, 0.0));
    assert_eq!((silent["outbox_messages"], silent["groups"]), (1.0, 1.0));
    assert!(silent["totals_bytes"] > 0.0 && silent["groups_bytes"] > 0.0);
    let age = silent["unacked_age_seconds"];
    // The first watermark waits as well.
    assert!((60.0..80.0).contains(&age), "{age} s");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(values(&handle)["unacked_age_seconds"], age + 5.0);

    speak.send_replace(true);
    sleep(Duration::from_secs(20)).await;
    let acked = values(&handle);
    assert_eq!((acked["outbox_messages"], acked["unacked_age_seconds"]), (0.0, 0.0));
    stop.send_replace(true);
    edge.await.expect("ends in peace");
}
