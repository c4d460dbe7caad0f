//! The metrics of an edge, also while requests wait and its core does not answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::sync::watch;
use tokio::time::sleep;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{Edge, EdgeHandle, Options};
use tributary_proto::{Ack, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_runtime::testing::TokioClock;
use tributary_runtime::{Clock, Metric};
use tributary_time::NanoTimestamp;
use tributary_traffic::otlp::resource_spans;

use crate::kit::process::{Task, identity};
use crate::kit::requests::{numbered_request, request_with, span};
use crate::kit::world::{BASE_NS, World};

/// A core that does not answer until the channel holds `true`.
struct Silent(watch::Receiver<bool>);

#[async_trait]
impl Shards for Silent {
    async fn count(&self) -> u16 {
        1
    }

    async fn propose(&self, _: ShardId, _: ProducerMessage) -> Result<Ack, ProposeError> {
        let mut is_answering = self.0.clone();
        let _ = is_answering.wait_for(|is_answering| *is_answering).await;
        Ok(Ack::Applied)
    }
}

fn values(edge: &EdgeHandle) -> BTreeMap<String, f64> {
    let metrics = edge.collect();
    let samples = metrics.iter().flat_map(Metric::samples);
    let plain = samples.filter(|sample| sample.le.is_none());
    plain.map(|sample| (sample.name.replace("tributary_edge_", ""), sample.value)).collect()
}

#[tokio::test(start_paused = true)]
async fn open_windows_are_measured_once_a_second_at_most() {
    let world = World::start(Options::default()).await;
    let open = || world.metrics().open_deltas.get();
    world.send("first").await.expect("there is capacity");
    assert_eq!(open(), 1);
    for number in 0..20 {
        world.send(&format!("in the same second {number}")).await.expect("there is capacity");
    }
    assert_eq!(open(), 1);
    sleep(Duration::from_secs(1)).await;
    world.send("in the next").await.expect("there is capacity");
    assert_eq!(open(), 22);
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn spans_that_end_before_they_begin_are_counted() {
    let world = World::start(Options::default()).await;
    let now = world.clock.now_ns().as_ns();
    let starting_at = |start_time_unix_nano| Span { start_time_unix_nano, ..span("", now) };
    let request = request_with([resource_spans([], [now + 1, now, now - 1].map(starting_at))]);
    world.edge.ingest(request.clone()).await.expect("is acked");
    // A repeat counts nothing.
    world.edge.ingest(request).await.expect("is acked");
    let counted = values(&world.edge);
    assert_eq!((counted["spans_accepted_total"], counted["spans_clamped_total"]), (3.0, 1.0));
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn metrics_follow_a_request_from_the_queue_to_its_shard() {
    let (answering, is_answering) = watch::channel(false);
    let clock = Arc::new(TokioClock::starting_at(NanoTimestamp::from_ns(BASE_NS)));
    let files = Arc::new(MemoryDisk::new());
    let shards = Arc::new(Silent(is_answering));
    let opened = Edge::open(Options::default(), identity(1, 1), files, clock.clone(), shards).await;
    let (edge, handle) = opened.expect("opens");

    // The edge does not run yet, so the request stays in the queue.
    let ingest = tokio::spawn({
        let handle = handle.clone();
        let request = numbered_request(clock.now_ns(), "", 0);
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
    assert_eq!(waiting["journal_sync_duration_seconds_count"], 0.0);

    let edge = Task::spawn(|stopped| edge.run(stopped));
    ingest.await.expect("runs").expect("is acked");
    let open = values(&handle);
    assert_eq!((open["queue_bytes"], open["requests_accepted_total"]), (0.0, 1.0));
    assert_eq!((open["open_deltas"], open["journal_sync_duration_seconds_count"]), (1.0, 1.0));
    assert!(open["open_bytes"] > 0.0 && open["unacked_age_seconds"] < 20.0);

    // By then its window is flushed, and the core does not answer.
    sleep(Duration::from_secs(60)).await;
    let silent = values(&handle);
    assert_eq!((silent["open_deltas"], silent["open_bytes"]), (0.0, 0.0));
    assert_eq!((silent["outbox_messages"], silent["label_sets"]), (1.0, 1.0));
    assert_eq!(silent["totals_bytes"], 0.0, "nothing has scraped the edge");
    assert!(silent["label_sets_bytes"] > 0.0);
    let age = silent["unacked_age_seconds"];
    // The first watermark waits as well.
    assert!((60.0..80.0).contains(&age), "{age} s");
    sleep(Duration::from_secs(5)).await;
    assert_eq!(values(&handle)["unacked_age_seconds"], age + 5.0);

    // The gauge follows the acknowledgement, and does not wait for the next flush.
    answering.send_replace(true);
    sleep(Duration::from_millis(1)).await;
    assert_eq!(values(&handle)["outbox_messages"], 0.0);
    sleep(Duration::from_secs(20)).await;
    let acked = values(&handle);
    assert_eq!((acked["outbox_messages"], acked["unacked_age_seconds"]), (0.0, 0.0));
    edge.stop().await;
}
