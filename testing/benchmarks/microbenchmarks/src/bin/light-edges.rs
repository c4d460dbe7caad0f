//! Many edges in one process, for `make bench NAME=many-edges`.
//!
//! Each has its own certificate, QUIC connection and journal, and counts and delivers with the
//! product's code. They lack the servers, the probes and the threads of an edge's process, with
//! which 200 edges would take the CPUs of a small machine away from the cores.
//!
//! In each window, every label set gets one span, and the program then prints the window's number.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use clap::Parser;
use mimalloc::MiMalloc;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use tributary_client::GrpcRegistrar;
use tributary_disk::real::{self, RealDisk};
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options, RemoteShards};
use tributary_identity::{IdentityOptions, JoinOptions, NodeIdentity, Role};
use tributary_link::quinn::Endpoint;
use tributary_link::{CongestionControl, Link, ProtocolErrors};
use tributary_model::{Labels, Signal, Tenant};
use tributary_receivers::{Consumer, ExportRequest};
use tributary_runtime::{Clock, Shutdown, SystemClock};
use tributary_time::NanoTimestamp;
use tributary_traffic::otlp::{encode_traces, service_spans};
use xxhash_rust::xxh3::xxh3_128_with_seed;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const WINDOW: Duration = Duration::from_secs(10);
/// An edge's timeout for the response of a core, as in an edge's process.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The period over which the flushes of the edges are spread, as in an edge's process.
const FLUSH_SPREAD: Duration = Duration::from_secs(1);
const MAX_SPAN_NS: u64 = 100_000_000;

#[derive(Parser)]
struct Arguments {
    /// The data folders are made in this one
    #[arg(long)]
    dir: PathBuf,
    /// The admin port of a core
    #[arg(long)]
    join: String,
    /// Each service sends to one edge
    #[arg(long)]
    services: usize,
    /// Operations of each service
    #[arg(long)]
    operations: usize,
    /// After so many windows, the edges keep running without spans
    #[arg(long)]
    windows: u32,
    /// One for each edge
    #[arg(required = true)]
    tokens: Vec<String>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let (_running, shutdown) = Shutdown::channel();
    let mut edges = Vec::new();
    for number in 0..arguments.tokens.len() {
        edges.push(Box::pin(arguments.start_edge(number, shutdown.clone())).await?);
    }
    let mut turns = tokio::time::interval(WINDOW / edges.len() as u32);
    for window in 1..=arguments.windows {
        for (number, edge) in edges.iter().enumerate() {
            turns.tick().await;
            let request =
                ExportRequest::new(Signal::Traces, Tenant::default(), arguments.spans(number));
            edge.consume(request).await.map_err(|error| anyhow!("edge {number}: {error:?}"))?;
        }
        println!("{window}");
    }
    std::future::pending().await
}

impl Arguments {
    async fn start_edge(&self, number: usize, shutdown: Shutdown) -> Result<EdgeHandle> {
        let disk =
            Arc::new(RealDisk::open(self.dir.join(number.to_string()), real::Options::default())?);
        let identity = self.join(number, disk.clone()).await?;
        let credentials = identity.credentials();
        let mut cores: Vec<_> = credentials.cores.iter().map(|core| core.link.clone()).collect();
        cores.rotate_left(number % credentials.cores.len());
        let endpoint = Endpoint::client((Ipv4Addr::UNSPECIFIED, 0).into())?;
        let link = Link::new(
            endpoint,
            identity.link.clone(),
            cores,
            RESPONSE_TIMEOUT,
            ProtocolErrors::default(),
        );

        let region = credentials.location;
        let mut options = Options::default();
        options.config.external = Labels::from_pairs([("region", region.as_str())]);
        options.grace += FLUSH_SPREAD * number as u32 / self.tokens.len() as u32;
        let access = options.access.clone();
        let clock = Arc::new(SystemClock);
        let shards =
            RemoteShards::load(Arc::new(link), region, disk.clone(), access, clock.clone());
        let shards = Arc::new(shards.await?);
        let (edge, handle) =
            Edge::open(options, BootIdentity::random(), disk, clock, shards.clone()).await?;
        tokio::spawn(edge.run(shutdown));
        tokio::spawn(shards.clone().keep_in_touch(handle.id(), handle.metrics().clone()));
        shards.await_signed_on().await;
        Ok(handle)
    }

    async fn join(&self, number: usize, disk: Arc<RealDisk>) -> Result<Arc<NodeIdentity>> {
        let options = JoinOptions {
            role: Role::Edge,
            cores: vec![self.join.clone()],
            token: self.tokens[number].parse()?,
            wanted_name: format!("edge-{number}"),
            region: String::new(),
            hosts: Vec::new(),
        };
        tributary_identity::join(&*disk, &GrpcRegistrar, options).await?;
        let options = IdentityOptions {
            role: Role::Edge,
            hosts: Vec::new(),
            ip: None,
            congestion_control: CongestionControl::Bbr,
        };
        Ok(NodeIdentity::open(options, disk, Arc::new(SystemClock)).await?)
    }

    /// A request with one span for each label set of an edge.
    fn spans(&self, edge: usize) -> Bytes {
        let services = (edge..self.services).step_by(self.tokens.len());
        encode_traces(services.map(|service| self.spans_of(service))).into()
    }

    fn spans_of(&self, service: usize) -> ResourceSpans {
        let end_ns = NanoTimestamp::from(SystemClock.now()).as_ns();
        let spans = (0..self.operations).map(|operation| {
            let id =
                xxh3_128_with_seed(&(service * self.operations + operation).to_le_bytes(), end_ns);
            Span {
                trace_id: id.to_le_bytes().into(),
                span_id: (id as u64).to_le_bytes().into(),
                name: format!("operation-{operation}"),
                kind: SpanKind::Server.into(),
                start_time_unix_nano: end_ns - id as u64 % MAX_SPAN_NS,
                end_time_unix_nano: end_ns,
                ..Span::default()
            }
        });
        service_spans(&format!("service-{service}"), spans)
    }
}
