//! An edge and a store in memory. Tests can step the clock and make the store unavailable.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use async_trait::async_trait;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tributary_edge::{
    BootIdentity, Edge, EdgeHandle, EdgeMetrics, Options, TraceAnswer, TraceRequest,
};
use tributary_journal::disk::Files;
use tributary_journal::disk::memory::MemoryDisk;
use tributary_model::{Encoding, SPAN_WEIGHT, Tenant};
use tributary_proto::testing::TokioClock;
use tributary_proto::{
    Ack, BootId, Clock, EdgeId, ProducerMessage, ProposeError, ShardId, Shards, Shutdown,
};
use tributary_raft::ReplicatedStore;
use tributary_receivers::IngestError;
use tributary_store::StoreHandle;

pub(crate) const IDENTITY: BootIdentity =
    BootIdentity { edge: EdgeId([1; 16]), boot: BootId([1; 8]), seed: 7 };
pub(crate) const BASE_NS: u64 = 1_700_000_000_000_000_000;
/// Time after which a span's window is flushed: a window's width, the grace period, and one iteration of the edge's loop.
pub(crate) const FLUSHED: Duration = Duration::from_secs(18);

/// A store that a test can make unavailable.
pub(crate) struct Core {
    store: StoreHandle,
    is_silent: AtomicBool,
    /// The size of the largest batch that it accepted.
    pub(crate) largest_bytes: AtomicUsize,
}

impl Core {
    pub(crate) fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Relaxed);
    }
}

#[async_trait]
impl Shards for Core {
    async fn count(&self) -> u16 {
        self.store.shards()
    }

    async fn propose(&self, shard: ShardId, entry: ProducerMessage) -> Result<Ack, ProposeError> {
        if self.is_silent.load(Relaxed) {
            return Err(ProposeError::Unavailable { shard, reason: "the test says so".into() });
        }
        if let ProducerMessage::Batch(batch) = &entry {
            self.largest_bytes.fetch_max(batch.payload.len(), Relaxed);
        }
        self.store.propose(shard, entry).await
    }
}

pub(crate) struct World {
    pub(crate) clock: Arc<TokioClock>,
    pub(crate) core: Arc<Core>,
    pub(crate) edge: EdgeHandle,
    stop: watch::Sender<bool>,
    tasks: [JoinHandle<()>; 2],
}

impl World {
    pub(crate) async fn start(options: Options) -> Self {
        Self::start_ahead(options, Duration::ZERO).await
    }

    /// Starts with a clock that is ahead by this much.
    pub(crate) async fn start_ahead(options: Options, ahead: Duration) -> Self {
        Self::start_on(Arc::new(MemoryDisk::new()), options, ahead).await
    }

    /// Starts with `files` as the disk of the edge.
    pub(crate) async fn start_on(files: Arc<dyn Files>, options: Options, ahead: Duration) -> Self {
        let clock = Arc::new(TokioClock::starting_at_ns(BASE_NS));
        clock.set_ahead(ahead);
        let (store, handle) = ReplicatedStore::open_alone(&MemoryDisk::new(), Default::default())
            .await
            .expect("opens");
        let core = Core { store: handle, is_silent: false.into(), largest_bytes: 0.into() };
        let core = Arc::new(core);
        let opened = Edge::open(options, IDENTITY, files, clock.clone(), core.clone()).await;
        let (edge, handle) = opened.expect("an edge opens");
        let (stop, stopped) = Shutdown::channel();
        let tasks = [tokio::spawn(edge.run(stopped.clone())), tokio::spawn(store.run(stopped))];
        World { clock, core, edge: handle, stop, tasks }
    }

    pub(crate) fn metrics(&self) -> &EdgeMetrics {
        self.edge.metrics()
    }

    /// Sends one span with this name, which ends now.
    pub(crate) async fn send(&self, name: &str) -> Result<TraceAnswer, IngestError> {
        self.edge.ingest(request(self.clock.now_ns(), [name.to_owned()], &[])).await
    }

    /// The number of spans in the store.
    pub(crate) async fn counted(&self) -> u64 {
        let mut spans = 0;
        for view in self.core.store.views() {
            let content = view.content().await.expect("the disk works");
            let layouts = content.tenants.values().flat_map(|tenant| tenant.layouts.values());
            let groups = layouts.flat_map(|layout| layout.groups.values());
            let deltas = groups.flat_map(|group| group.windows.values());
            spans += deltas.map(|delta| delta.count / SPAN_WEIGHT).sum::<u64>();
        }
        spans
    }

    /// The completeness time of the shard that lags most.
    pub(crate) fn complete_to_ms(&self) -> i64 {
        let views = self.core.store.views();
        let to_ms = views.iter().map(|view| view.completeness().complete_to_ms.unwrap_or(i64::MIN));
        to_ms.min().expect("there are shards")
    }

    /// Waits until the condition holds. Returns `None` if it does not within `time`.
    pub(crate) async fn within(
        &self,
        time: Duration,
        condition: impl Fn(&World) -> bool,
    ) -> Option<()> {
        let began = Instant::now();
        while !condition(self) {
            if began.elapsed() > time {
                return None;
            }
            sleep(Duration::from_millis(100)).await;
        }
        Some(())
    }

    pub(crate) async fn end(self) {
        self.stop.send_replace(true);
        for task in self.tasks {
            task.await.expect("it does not panic");
        }
    }
}

/// One span of each name, all of a resource with these attributes.
pub(crate) fn request(
    now_ns: u64,
    names: impl IntoIterator<Item = String>,
    attributes: &[(String, String)],
) -> TraceRequest {
    request_of(names.into_iter().map(|name| span(name, now_ns)).collect(), attributes)
}

/// One span, in a request that differs from those with other numbers.
pub(crate) fn numbered_request(now_ns: u64, name: &str, number: u64) -> TraceRequest {
    let span_id = number.to_be_bytes().to_vec();
    request_of(vec![Span { span_id, ..span(name.into(), now_ns) }], &[])
}

/// A span of 3 ms.
pub(crate) fn span(name: String, end_ns: u64) -> Span {
    let start_time_unix_nano = end_ns - 3_000_000;
    Span { name, start_time_unix_nano, end_time_unix_nano: end_ns, ..Span::default() }
}

pub(crate) fn request_of(spans: Vec<Span>, attributes: &[(String, String)]) -> TraceRequest {
    let attributes = attributes.iter().map(|(key, value)| KeyValue {
        key: key.clone(),
        value: Some(AnyValue { value: Some(Value::StringValue(value.clone())) }),
        ..KeyValue::default()
    });
    let resource = Resource { attributes: attributes.collect(), ..Resource::default() };
    let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
    let resource_spans =
        vec![ResourceSpans { resource: Some(resource), scope_spans, ..Default::default() }];
    let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec().into();
    TraceRequest { tenant: Tenant::default(), encoding: Encoding::Protobuf, body }
}
