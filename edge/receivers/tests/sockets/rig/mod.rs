//! Shared test code: a real edge behind real sockets, and simple clients.

use std::future::poll_fn;
use std::iter;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use http::Request;
use http_body_util::{BodyExt, Full};
pub(crate) use http2::{CallResult, Http2Client};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::transport::Channel;
use tributary_access::TenantRegistry;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::remote_write::RemoteWrite;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options as EdgeOptions};
use tributary_model::{Signal, Tenant};
use tributary_proto::link::{ElectReplicas, ElectedReplicas};
use tributary_proto::{BootId, EdgeId, ReplicaElector};
use tributary_raft::ReplicatedStore;
pub(crate) use tributary_receivers::serving::compress::*;
use tributary_receivers::serving::{Listeners, Options, Receivers, WriteHandler};
use tributary_receivers::{
    Consumer, ExportRequest, IngestError, MemoryLimits, Prepared, ReceiverMetrics,
};
use tributary_runtime::testing::ManualClock;
use tributary_runtime::{Budget, Permit, Shutdown};
use tributary_store::Options as StoreOptions;
use tributary_time::Timestamp;
use tributary_traffic::otlp::{self, trace_request, without_resource};

pub(crate) mod frames;
mod http2;

pub(crate) const TRACES: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
pub(crate) const METRICS: &str = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export";
pub(crate) const LOGS: &str = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";

pub(crate) const NOW_S: u64 = 1_700_000_000;

/// A hook that runs on an export request just before the edge consumes it.
#[derive(Clone, Debug, Default)]
pub(crate) enum Hook {
    #[default]
    Passes,
    Panics,
    /// The request waits for a permit of the semaphore.
    Waits(Arc<Semaphore>),
    /// The address of the request's sender is sent to the channel.
    ReportsSender(mpsc::UnboundedSender<Option<IpAddr>>),
}

struct HookedEdge(Hook, EdgeHandle);

impl Consumer for HookedEdge {
    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError> {
        self.1.admit(signal, tenant)
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        match &self.0 {
            Hook::Passes => self.1.prepare(request),
            Hook::ReportsSender(senders) => {
                senders.send(request.sender).unwrap();
                self.1.prepare(request)
            }
            Hook::Panics => panic!("a panic for the test"),
            Hook::Waits(gate) => {
                let commit = Box::pin(async {
                    gate.acquire().await.unwrap().forget();
                    self.1.consume(request).await
                });
                Ok(Prepared { commit, ..Prepared::unwritten(0, None) })
            }
        }
    }
}

struct NoCores;

#[async_trait::async_trait]
impl ReplicaElector for NoCores {
    async fn elect(&self, _: ElectReplicas) -> Result<ElectedReplicas, String> {
        Err("the rig has no cores".into())
    }
}

/// Memory limits of 64 MiB (soft) and 96 MiB (hard), and the memory in use, which the test sets.
pub(crate) fn memory_limits() -> (MemoryLimits, Arc<AtomicUsize>) {
    let used = Arc::new(AtomicUsize::new(0));
    let read = used.clone();
    let used_bytes = Arc::new(move || read.load(Ordering::Relaxed));
    (MemoryLimits { soft_bytes: 64 << 20, hard_bytes: 96 << 20, used_bytes }, used)
}

/// An edge with receivers on free ports.
pub(crate) struct Rig {
    pub(crate) grpc: SocketAddr,
    pub(crate) http: SocketAddr,
    handle: EdgeHandle,
    /// Set if the edge is not running. Requests then wait in its queue.
    edge: Option<Edge>,
    stop: watch::Sender<bool>,
    receivers: JoinHandle<()>,
    processing: Budget,
    stop_others: watch::Sender<bool>,
    others: Vec<JoinHandle<()>>,
}

impl Rig {
    pub(crate) async fn start(options: Options) -> Self {
        Self::start_with_hook(options, Hook::default()).await
    }

    pub(crate) async fn start_with_hook(options: Options, hook: Hook) -> Self {
        Self::start_with_edge(options, EdgeOptions::default(), hook).await
    }

    pub(crate) async fn start_with_edge(
        options: Options,
        edge_options: EdgeOptions,
        hook: Hook,
    ) -> Self {
        let mut rig = Self::open(options, edge_options, hook).await;
        let edge = rig.edge.take().expect("just opened");
        rig.others.push(tokio::spawn(edge.run(Shutdown::from_sender(&rig.stop_others))));
        rig
    }

    /// Starts the receivers without running the edge, so that requests stay in its queue.
    pub(crate) async fn start_without_edge(options: Options, edge_options: EdgeOptions) -> Self {
        Self::open(options, edge_options, Hook::default()).await
    }

    async fn open(options: Options, edge_options: EdgeOptions, hook: Hook) -> Self {
        edge_options.access.offer(&TenantRegistry::first().into());
        let disk = MemoryDisk::new();
        let (store, shards) = ReplicatedStore::open_alone(
            &disk,
            StoreOptions { shards: 2, ..StoreOptions::default() },
        )
        .await
        .unwrap();
        let fresh = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([2; 8]), seed: 7 };
        let files = Arc::new(disk.clone());
        let clock = Arc::new(ManualClock::at(Timestamp::from_secs(NOW_S as i64)));
        let (edge, handle) =
            Edge::open(edge_options, fresh, files, clock, Arc::new(shards)).await.unwrap();
        let grpc = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let grpc_at = grpc.local_addr().unwrap();
        let http_at = http.local_addr().unwrap();
        let (stop, stopped) = Shutdown::channel();
        let (stop_others, others_stopped) = Shutdown::channel();
        let groups = store.groups().clone();
        let others = vec![tokio::spawn(store.run(others_stopped))];
        // The first start of openraft computes tables, which would block the test's only thread
        // during its timeouts.
        groups.ready().await;
        let listeners = Listeners { grpc: vec![grpc], http: vec![http] };
        let consumer = Arc::new(HookedEdge(hook, handle.clone()));
        let remote_write = Arc::new(RemoteWrite::new(handle.clone(), Arc::new(NoCores)));
        let remote_write = WriteHandler::new(&options, remote_write, handle.receiver_context());
        let receivers = Receivers::new(options, listeners, consumer, handle.receiver_context())
            .with_remote_write(remote_write);
        Rig {
            grpc: grpc_at,
            http: http_at,
            handle,
            edge: Some(edge),
            processing: receivers.processing_permits(),
            receivers: tokio::spawn(receivers.run(stopped)),
            others,
            stop,
            stop_others,
        }
    }

    pub(crate) fn metrics(&self) -> &ReceiverMetrics {
        &self.handle.metrics().receivers
    }

    pub(crate) fn edge_metrics(&self) -> &tributary_edge::EdgeMetrics {
        self.handle.metrics()
    }

    /// Takes all processing permits. While they are held, large bodies wait.
    pub(crate) fn take_all_processing_permits(&self) -> Vec<Permit> {
        iter::from_fn(|| self.processing.try_acquire(1)).collect()
    }

    /// Drops the edge: requests in its queue fail, and so do later ones.
    pub(crate) fn drop_edge(&mut self) {
        self.edge = None;
    }

    /// Stops the receivers first, then the edge and the store.
    pub(crate) async fn stop(self) {
        self.stop.send_replace(true);
        self.receivers.await.unwrap();
        self.stop_others.send_replace(true);
        for other in self.others {
            other.await.unwrap();
        }
    }
}

/// A request with one span for each age. Every request has a different trace id.
pub(crate) fn spans(ages_s: &[i64]) -> ExportTraceServiceRequest {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    let trace_id = u128::from(NEXT.fetch_add(1, Ordering::Relaxed)).to_be_bytes().to_vec();
    let span = |age_s: &i64| {
        let end = NOW_S.checked_add_signed(-age_s).unwrap() * 1_000_000_000;
        Span { trace_id: trace_id.clone(), kind: 2, ..otlp::span("buy", end - 5_000_000, end) }
    };
    trace_request([without_resource(ages_s.iter().map(span))])
}

pub(crate) const LATE_S: i64 = 31 * 86_400;
pub(crate) const FUTURE_S: i64 = -601;

/// An HTTP/1.1 response.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| {
            let (found, value) = line.split_once(':')?;
            found.eq_ignore_ascii_case(name).then_some(value.trim())
        })
    }
}

pub(crate) async fn send(
    at: SocketAddr,
    line: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Reply {
    let mut stream = TcpStream::connect(at).await.unwrap();
    stream.write_all(&head(line, headers, body.len())).await.unwrap();
    stream.write_all(body).await.unwrap();
    reply(stream).await
}

pub(crate) fn head(line: &str, headers: &[(&str, &str)], length: usize) -> Vec<u8> {
    let headers: String = headers.iter().map(|(n, v)| format!("{n}: {v}\r\n")).collect();
    format!(
        "{line} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n"
    )
    .into()
}

pub(crate) async fn reply(mut stream: TcpStream) -> Reply {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n").expect("an answer");
    let head = String::from_utf8(bytes[..end].to_vec()).unwrap();
    let status = head[9..12].parse().unwrap();
    Reply { status, head, body: bytes[end + 4..].to_vec() }
}

pub(crate) async fn soon<T>(what: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(120), what).await.expect("it finishes")
}

pub(crate) async fn until(holds: impl Fn() -> bool) {
    soon(async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

pub(crate) async fn channel(at: SocketAddr) -> Channel {
    Channel::from_shared(format!("http://{at}")).unwrap().connect().await.unwrap()
}

pub(crate) async fn call(
    at: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> CallResult {
    let mut channel = channel(at).await;
    poll_fn(|cx| GrpcService::<Body>::poll_ready(&mut channel, cx)).await.unwrap();
    let mut request = Request::post(format!("http://{at}{path}")).header("te", "trailers");
    if !headers.iter().any(|(name, _)| *name == "content-type") {
        request = request.header("content-type", "application/grpc");
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Body::new(Full::from(body))).unwrap();
    let (head, body) = channel.call(request).await.unwrap().into_parts();
    let body = body.collect().await.unwrap();
    let trailers = body.trailers().cloned();
    CallResult::new(head, body.to_bytes(), trailers.as_ref())
}

/// Frames a message with gRPC's prefix.
pub(crate) fn frame(flag: u8, message: &[u8]) -> Vec<u8> {
    let length = (message.len() as u32).to_be_bytes();
    [&[flag], length.as_slice(), message].concat()
}
