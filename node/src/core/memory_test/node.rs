//! A whole node in the test's process, with real ports, and its client.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::HttpBody;
use reqwest::{Client, RequestBuilder};
use tokio::time::{Instant, sleep};
use tributary_config::{Budgets, Config};
use tributary_core::CoreHandle;
use tributary_http::Route;
use tributary_receivers::serving::Listeners;
use tributary_runtime::{Clock, Metric, SystemClock};
use tributary_store::View;

use super::{QUERY_MEMORY_BYTES, meter, passed_in_child_process};
use crate::core::roles::DEV;
use crate::core::running::CoreProcess;
use crate::core::servers::ServerListeners;
use crate::health::{self, Health};
use crate::process::Options;
use crate::process::ports::{Ports, listen_anywhere};
use crate::scrape::{self, Scrape};
use crate::self_metrics::{self, Registry};

/// Short windows let a test follow its data to the shards.
const CONFIG: &str = "
edge: { window: 1s, grace: 0s }
store: { shards: 2 }
rules: { builtin_alerts: false }
";
/// The number of bytes of a response that are kept, for messages.
const QUOTED_BYTES: usize = 300;

pub(super) struct Node {
    pub(super) core: CoreHandle,
    pub(super) api: SocketAddr,
    pub(super) otlp_http: SocketAddr,
    pub(super) otlp_grpc: SocketAddr,
    /// The routes of all HTTP ports but that of OTLP, each with its port.
    pub(super) routes: Vec<(SocketAddr, Route)>,
    pub(super) http1: Client,
    pub(super) http2: Client,
    registry: Registry,
}

/// A response that was read to its end.
#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    /// Whether neither HTTP nor gRPC reports an error.
    pub(super) is_success: bool,
    pub(super) start: String,
}

impl Node {
    /// Runs `test` against a node whose configuration has the sections of `config`.
    pub(super) async fn run(config: &str, test: impl AsyncFnOnce(&Node)) {
        if passed_in_child_process() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let text = format!("{CONFIG}{config}");
        let config = Config::parse(Path::new("test.yaml"), &text).unwrap();
        // No process listens on these ports, so no probe succeeds by chance.
        let ports = Ports::new(&config.listen, 50_000).unwrap();
        let budgets = Budgets { queries_bytes: QUERY_MEMORY_BYTES, ..Budgets::default() };
        let options =
            Options { data: dir.path().join("data"), config, budgets, ..Options::default() };
        let health = Health::new(Arc::new(SystemClock));
        let mut core = Box::pin(CoreProcess::open(DEV, options, ports, health)).await.unwrap();
        let node = Box::pin(Node::serve(&mut core)).await;
        meter::observe(node.core.edge.receiver_context().metrics);
        tokio::select! {
            ended = Box::pin(core.core.run()) => panic!("the core has ended: {ended:?}"),
            () = Box::pin(test(&node)) => {}
        }
        Box::pin(core.stop()).await.unwrap();
    }

    async fn serve(core: &mut CoreProcess) -> Node {
        let listen = async || {
            let (listener, address) = listen_anywhere().await.unwrap();
            (vec![listener], address)
        };
        let (grpc, otlp_grpc) = listen().await;
        let (http, otlp_http) = listen().await;
        core.start_local_edges(Listeners { grpc, http }).await.unwrap();
        let (api, api_at) = listen().await;
        let (self_metrics, self_metrics_at) = listen().await;
        let (span_metrics, span_metrics_at) = listen().await;
        let listeners = ServerListeners { api, self_metrics, span_metrics, admin: Vec::new() };
        core.serve(listeners).await.unwrap();
        let process = &mut core.process;
        let (health_port, health_at) = listen().await;
        let health_routes = health::routes(process.health().clone());
        let scrape = Scrape::new(scrape::Options::default(), process.edges().scraped());
        let registry = process.registry().clone();
        let tables = [
            (self_metrics_at, self_metrics::routes(registry.clone()).table().to_vec()),
            (span_metrics_at, scrape::routes(scrape).table().to_vec()),
            (health_at, health_routes.table().to_vec()),
            (api_at, core.api_table.clone()),
        ];
        process.serve("the health port", health_port, health_routes);
        process.health().set_starting(false);
        let routes = tables
            .into_iter()
            .flat_map(|(address, table)| table.into_iter().map(move |route| (address, route)));
        let client =
            || tributary_http_client::builder("http://", &Default::default()).unwrap().no_proxy();
        Node {
            core: core.core.handle().clone(),
            api: api_at,
            otlp_http,
            otlp_grpc,
            routes: routes.collect(),
            http1: client().build().unwrap(),
            http2: client().http2_prior_knowledge().build().unwrap(),
            registry,
        }
    }

    /// The sum of the node's own metrics with this name.
    pub(super) fn metric(&self, name: &str) -> usize {
        let metrics = self.registry.collect();
        let samples = metrics.iter().filter(|metric| metric.name == name).flat_map(Metric::samples);
        samples.map(|sample| sample.value as usize).sum()
    }

    /// Waits until the shards have all that the edge has accepted.
    pub(super) async fn await_delivery(&self) {
        let now = Some(SystemClock.now());
        let is_complete = |view: &View| view.completeness().complete_to >= now;
        until("the edge's watermark", || self.core.cluster.store().views().iter().all(is_complete))
            .await;
    }
}

/// Polls for something of which a node tells only by its metrics or its state.
pub(super) async fn until(what: &str, has_happened: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !has_happened() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// Sends a request, and reads the response without keeping it.
pub(super) async fn send(request: RequestBuilder) -> Reply {
    let (head, mut body) = http::Response::from(request.send().await.unwrap()).into_parts();
    let mut headers = head.headers;
    let mut start = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        match frame.unwrap().into_data() {
            Ok(data) => start.extend(data.iter().take(QUOTED_BYTES - start.len())),
            Err(trailers) => headers.extend(trailers.into_trailers().unwrap_or_default()),
        }
    }
    start.extend(headers.get("grpc-message").map_or(&[][..], |text| text.as_bytes()));
    let is_grpc_error = headers.get("grpc-status").is_some_and(|status| status != "0");
    Reply {
        status: head.status.as_u16(),
        is_success: head.status.is_success() && !is_grpc_error,
        start: String::from_utf8_lossy(&start).into(),
    }
}
