//! Edges and a store in one process, on paused time: the clock moves when all tasks wait.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use tempfile::TempDir;
use tokio::time::sleep;
use tributary_edge::{Options, SampleDelivery, TraceRequest};
use tributary_model::{DeltaSet, Labels, Tenant};
use tributary_otlp::Config;
use tributary_proto::Digest;
use tributary_runtime::Clock;
use tributary_runtime::testing::TokioClock;
use tributary_store::View;
use tributary_time::{Millis, NanoTimestamp};
use tributary_traffic::otlp::{service_spans, status};

use crate::any_split::expected::REGION;
use crate::any_split::sent::{BASE_NS, Sent, SentSpan};
use crate::any_split::split::{Split, Step};
use crate::kit::core::{Core, Proposal};
use crate::kit::paused;
use crate::kit::place::{NodeDisk, Place};
use crate::kit::process::{EdgeProcess, identity};
use crate::kit::requests::{numbered_span, request_with};

/// What a store holds in the end.
#[derive(Debug)]
pub(crate) struct Held {
    /// All shards together.
    pub(crate) content: DeltaSet,
    /// The digest of each shard.
    pub(crate) digests: Vec<Digest>,
    /// What the edges had proposed when the store was complete.
    pub(crate) proposed: Vec<Proposal>,
}

/// An injected bug: a function that changes a span, given the time at which it arrives.
pub(crate) type Bend = fn(&SentSpan, u64) -> SentSpan;

/// Sends as the split says, and waits until all of it is complete.
pub(crate) fn run(place: &Place, sent: &Sent, split: &Split) -> Held {
    run_bent(place, sent, split, |span, _| span.clone())
}

pub(crate) fn run_bent(place: &Place, sent: &Sent, split: &Split, bend: Bend) -> Held {
    paused(async {
        let folder = TempDir::new().expect("a folder");
        let disk = NodeDisk::new(place, &folder);
        let (core, store) = Core::start(&disk).await;
        let clock = Arc::new(TokioClock::starting_at(NanoTimestamp::from_ns(BASE_NS)));
        let disks = (0..split.edges).map(|_| disk.another()).collect();
        let mut scenario = Scenario { clock, core, disks, edges: Vec::new(), boots: 0 };
        for edge in 0..split.edges {
            scenario.boot(edge).await;
        }
        scenario.take(sent, split, bend).await;
        scenario.until_complete(sent).await;
        let held = scenario.held().await;
        for edge in scenario.edges {
            edge.task.stop().await;
        }
        store.stop().await;
        held
    })
}

struct Scenario {
    clock: Arc<TokioClock>,
    core: Arc<Core>,
    /// The disk of each edge.
    disks: Vec<NodeDisk>,
    edges: Vec<EdgeProcess>,
    boots: u64,
}

impl Scenario {
    /// Starts the edge with this index, and inserts it among the running ones.
    async fn boot(&mut self, edge: usize) {
        self.boots += 1;
        let external = Labels::from_pairs([("region", REGION)]);
        let options = Options {
            dir: format!("edge-{edge}"),
            config: Config { external, ..Config::default() },
            segment_bytes: 4 << 10,
            ..Options::default()
        };
        let identity = identity(b'0' + edge as u8, self.boots);
        let files = self.disks[edge].files();
        let started =
            EdgeProcess::start(options, identity, files, self.clock.clone(), self.core.clone());
        self.edges.insert(edge, started.await);
    }

    async fn take(&mut self, sent: &Sent, split: &Split, bend: Bend) {
        for step in &split.steps {
            match step {
                Step::Pause { ms } => sleep(Duration::from_millis(*ms)).await,
                Step::Restart { edge, seed } => self.restart(*edge, *seed).await,
                Step::Samples { edge, samples } => {
                    let samples: Vec<_> = samples.iter().map(|at| &sent.samples[*at]).collect();
                    let tenant = samples[0].tenant();
                    let samples = samples.iter().map(|sample| sample.sample()).collect();
                    let taken = self.edges[*edge]
                        .handle
                        .ingest_samples(&tenant, samples, SampleDelivery::Soon)
                        .await;
                    taken.expect("samples are acked");
                }
                Step::Spans { edge, spans } => {
                    let tenant = Tenant::new(sent.spans[spans[0]].tenant).expect("valid");
                    let now_ns = self.clock.now_ns().as_ns();
                    let bent = spans.iter().map(|at| encode(*at, &bend(&sent.spans[*at], now_ns)));
                    let request = TraceRequest { tenant, ..request_with(bent) };
                    let answer = self.edges[*edge].handle.ingest(request).await;
                    let answer = answer.expect("a request is acked");
                    assert_eq!(answer.accepted + answer.late + answer.future, spans.len() as u64);
                }
            }
        }
    }

    /// Restarts an edge: after a clean shutdown if `seed` is even, and otherwise after a power cut.
    async fn restart(&mut self, edge: usize, seed: u64) {
        let task = self.edges.remove(edge).task;
        if seed.is_multiple_of(2) {
            task.stop().await;
        } else {
            task.kill().await;
            self.disks[edge].crash(seed);
        }
        self.boot(edge).await;
    }

    /// Waits until every shard is complete up to the last span, and the producers of earlier lives
    /// are closed.
    async fn until_complete(&self, sent: &Sent) {
        let ends = sent.spans.iter().filter(|span| span.is_admitted).map(|span| span.end_ns);
        let last_end = NanoTimestamp::from_ns(ends.max().unwrap_or_default());
        let last = last_end.max(self.clock.now_ns()).to_timestamp();
        let live: BTreeSet<_> = self.edges.iter().map(|edge| edge.producer).collect();
        for _ in 0..3_600 {
            if self.core.complete_to() > last + Millis::from_secs(10) && self.core.waits_for(&live)
            {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
        let views = self.core.store.views();
        let completeness: Vec<_> = views.iter().map(View::completeness).collect();
        panic!("after an hour the shards are not complete: {completeness:?}");
    }

    async fn held(&self) -> Held {
        let proposed = self.core.proposed();
        let mut digests = Vec::new();
        for view in self.core.store.views() {
            digests.push(view.content_digest().await.expect("the shard can be read"));
        }
        Held { content: self.core.content().await, digests, proposed }
    }
}

/// A span with its number as its id, so that no two requests are the same.
fn encode(number: usize, span: &SentSpan) -> ResourceSpans {
    let encoded = Span {
        kind: span.kind,
        status: span.status.map(status),
        start_time_unix_nano: span.start_ns,
        ..numbered_span(span.name, span.end_ns, number as u64)
    };
    service_spans(span.service, [encoded])
}
