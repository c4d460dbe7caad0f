//! Tests of the span metrics endpoint with real edges and a real port.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options as EdgeOptions, TraceRequest};
use tributary_http as http;
use tributary_model::{Labels, Tenant};
use tributary_otlp::Config;
use tributary_proto::{BootId, EdgeId};
use tributary_raft::ReplicatedStore;
use tributary_runtime::testing::ManualClock;
use tributary_runtime::{Clock, Shutdown, SystemClock};
use tributary_traffic::otlp::{self, encode_traces, without_resource};

use super::{Edges, Options, Scrape, routes};

const CALLS: &str = "llm_traces_span_metrics_calls_total";
const LATENCY: &str = "llm_traces_span_metrics_latency";

struct World {
    edges: Vec<EdgeHandle>,
    address: SocketAddr,
    stop: watch::Sender<bool>,
    running: Vec<JoinHandle<()>>,
}

impl World {
    /// Starts an edge for each region, and an endpoint with all of them.
    async fn start(regions: &[&str]) -> Self {
        World::with_clock(regions, Arc::new(SystemClock)).await
    }

    async fn with_clock(regions: &[&str], clock: Arc<dyn Clock>) -> Self {
        World::serving(Default::default(), Default::default(), regions, clock).await
    }

    async fn serving(
        options: Options,
        http_options: http::Options,
        regions: &[&str],
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (store, shards) =
            ReplicatedStore::open_alone(&MemoryDisk::new(), Default::default()).await.unwrap();
        let (stop, stopped) = Shutdown::channel();
        let mut running = vec![tokio::spawn(store.run(stopped.clone()))];
        let mut edges = Vec::new();
        let mut scraped = Edges::default();
        for (at, region) in (1..).zip(regions) {
            let external = Labels::from_pairs([("region", *region)]);
            let config = Config { external, ..Config::default() };
            let options = EdgeOptions { config, ..EdgeOptions::default() };
            let identity = BootIdentity { edge: EdgeId([at; 16]), boot: BootId([at; 8]), seed: 7 };
            let files = Arc::new(MemoryDisk::new());
            let shards = Arc::new(shards.clone());
            let opened = Edge::open(options, identity, files, clock.clone(), shards);
            let (edge, handle) = opened.await.unwrap();
            running.push(tokio::spawn(edge.run(stopped.clone())));
            // The totals begin when they are first read, and a window may end during a test.
            handle.totals().page(&Tenant::default(), None).await.unwrap();
            scraped.add(&handle);
            edges.push(handle);
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = routes(Scrape::new(options, scraped))
            .into_unguarded()
            .layer(axum::Extension(tributary_access::Caller::default()));
        // The server outlives the edges, to test requests after these have ended.
        tokio::spawn(http::serve(vec![listener], router, http_options, never()));
        World { edges, address, stop, running }
    }

    /// Sends one span of 3 ms for each name.
    async fn send(&self, edge: usize, names: &[String]) {
        let now_ns = SystemClock.now_ns().as_ns();
        let span = |name: &String| Span {
            span_id: rand::random::<u64>().to_be_bytes().to_vec(),
            ..otlp::span(name, now_ns - 3_000_000, now_ns)
        };
        let body = encode_traces([without_resource(names.iter().map(span))]).into();
        let tenant = Tenant::default();
        self.edges[edge].ingest(TraceRequest { tenant, body }).await.unwrap();
    }

    /// Scrapes the endpoint. Returns the headers and the decoded body.
    async fn get(&self, headers: &str) -> (String, Vec<u8>) {
        let mut stream = self.request(headers).await;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        let end = answer.windows(4).position(|four| four == b"\r\n\r\n").expect("has headers");
        let head = String::from_utf8(answer[..end].to_vec()).unwrap();
        let rest = &answer[end + 4..];
        let is_chunked = head.contains("transfer-encoding: chunked");
        let body = if is_chunked { unchunked(rest).expect("is complete") } else { rest.to_vec() };
        (head, body)
    }

    async fn request(&self, headers: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let request =
            format!("GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn text(&self) -> String {
        String::from_utf8(self.get("").await.1).unwrap()
    }
}

/// A shutdown that is never requested.
fn never() -> Shutdown {
    let (stop, stopped) = Shutdown::channel();
    tokio::spawn(async move { stop.closed().await });
    stopped
}

/// Decodes a chunked body. `None` if it is incomplete.
fn unchunked(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let end = rest.windows(2).position(|two| two == b"\r\n")?;
        let size = usize::from_str_radix(std::str::from_utf8(&rest[..end]).ok()?, 16).ok()?;
        rest = &rest[end + 2..];
        if size == 0 {
            return Some(body);
        }
        body.extend_from_slice(rest.get(..size)?);
        rest = rest.get(size + 2..)?;
    }
}

/// Parses the response into series and values. Checks that no series is there twice, and that the
/// samples of each family are together.
fn series(text: &str) -> BTreeMap<String, f64> {
    let mut found = BTreeMap::new();
    let mut families = BTreeSet::new();
    let mut family = "";
    for line in text.lines() {
        if let Some(declaration) = line.strip_prefix("# TYPE ") {
            family = declaration.split(' ').next().unwrap();
            assert!(families.insert(family), "{family} is there twice");
        } else if !line.starts_with('#') {
            assert!(line.starts_with(family), "{line} is in the family {family}");
            let (series, value) = line.rsplit_once(' ').unwrap();
            let known = found.insert(series.to_owned(), value.parse().unwrap());
            assert_eq!(known, None, "{series} is there twice");
        }
    }
    found
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("op {n}")).collect()
}

#[tokio::test]
async fn each_family_has_all_groups_of_all_edges() {
    let world = World::start(&["north", "south"]).await;
    world.send(0, &names(1300)).await;
    world.send(1, &names(700)).await;
    world.send(1, &names(1)).await;
    let series = series(&world.text().await);
    let count_series =
        |name: &str| series.keys().filter(|key| key.starts_with(&format!("{name}{{"))).count();
    let buckets = Config::default().layout.bounds_ns().len() + 1;
    let found = ["_bucket", "_sum", "_count"].map(|part| count_series(&format!("{LATENCY}{part}")));
    assert_eq!((count_series(CALLS), found), (2000, [2000 * buckets, 2000, 2000]));
    let calls = |region: &str| {
        let labels =
            r#"span_kind="SPAN_KIND_UNSPECIFIED",span_name="op 0",status_code="STATUS_CODE_UNSET""#;
        series[&format!("{CALLS}{{region=\"{region}\",{labels}}}")]
    };
    assert_eq!((calls("north"), calls("south")), (1.0, 2.0));
}

#[tokio::test]
async fn group_in_two_edges_is_one_series_with_their_sum() {
    let world = World::start(&["north", "south", "north"]).await;
    world.send(0, &names(600)).await;
    world.send(1, &names(1)).await;
    world.send(2, &names(601)).await;
    world.send(2, &names(1)).await;
    let series = series(&world.text().await);
    let calls: BTreeMap<_, _> = series.iter().filter(|(key, _)| key.starts_with(CALLS)).collect();
    assert_eq!(calls.len(), 602);
    let calls_for = |region: &str, name: &str| {
        let region = format!("region=\"{region}\"");
        let name = format!("span_name=\"{name}\"");
        let found = calls.iter().find(|(key, _)| key.contains(&region) && key.contains(&name));
        **found.expect("is there").1
    };
    assert_eq!((calls_for("north", "op 0"), calls_for("north", "op 1")), (3.0, 2.0));
    assert_eq!((calls_for("north", "op 600"), calls_for("south", "op 0")), (1.0, 1.0));
}

#[tokio::test]
async fn page_has_the_requested_format_and_encoding() {
    let world = World::start(&["north"]).await;
    world.send(0, &names(600)).await;
    let (head, plain) = world.get("").await;
    assert!(head.contains("content-type: text/plain; version=0.0.4; charset=utf-8"), "{head}");
    assert!(!head.contains("content-encoding"), "{head}");
    let plain = String::from_utf8(plain).unwrap();
    assert!(!plain.contains("# EOF"));

    let (head, compressed) = world.get("Accept-Encoding: gzip\r\n").await;
    assert!(head.contains("content-encoding: gzip"), "{head}");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&compressed[..]).read_to_string(&mut text).expect("is gzip");
    assert_eq!(text, plain);

    let accept = "Accept: application/openmetrics-text;version=1.0.0,text/plain;q=0.5\r\n";
    let (head, open) = world.get(accept).await;
    assert!(head.contains("content-type: application/openmetrics-text; version=1.0.0"), "{head}");
    let open = String::from_utf8(open).unwrap();
    let whole = open.strip_suffix("# EOF\n").expect("ends");
    assert_eq!(series(whole), series(&plain));
}

#[tokio::test]
async fn page_without_spans_has_no_series() {
    let world = World::start(&["north"]).await;
    let text = world.text().await;
    assert!(series(&text).is_empty() && text.matches("# TYPE").count() == 2, "{text}");
}

#[tokio::test]
async fn response_is_incomplete_if_an_edge_has_ended() {
    let world = World::start(&["north", "south"]).await;
    world.send(0, &names(1)).await;
    world.stop.send_replace(true);
    for task in world.running {
        task.await.unwrap();
    }
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    let body = answer.windows(4).position(|four| four == b"\r\n\r\n").map(|end| &answer[end + 4..]);
    assert_eq!(body.and_then(unchunked), None, "the client notices that the page is incomplete");
}

#[tokio::test]
async fn clients_that_do_not_read_are_disconnected() {
    let options = Options { max_concurrent: 2, ..Options::default() };
    let write_timeout = Duration::from_millis(300);
    let http_options = http::Options { write_timeout, ..Default::default() };
    let world = World::serving(options, http_options, &["north"], Arc::new(SystemClock)).await;
    // The response must not fit into the kernel's buffers.
    world.send(0, &names(4000)).await;
    let _never_read = [world.request("").await, world.request("").await];
    let is_busy = async || world.get("").await.0.starts_with("HTTP/1.1 503");
    let asking = async {
        while !is_busy().await {}
        while is_busy().await {}
    };
    timeout(Duration::from_secs(60), asking).await.expect("both permits are free again");
}

/// Prints time and memory: `cargo test -p tributary-node --release million -- --ignored
/// --nocapture`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement, which takes minutes"]
async fn a_million_groups_stream_in_bounded_memory() {
    const GROUPS: usize = 1_000_000;
    const MAX_MIB: f64 = 32.0;
    // The clock stands still, so no window ends. Flushing windows uses and frees memory, which
    // would hide the response's own use.
    let clock = Arc::new(ManualClock::at(SystemClock.now()));
    let world = World::with_clock(&["north"], clock).await;
    for (at, names) in names(GROUPS).chunks(10_000).enumerate() {
        world.send(0, names).await;
        if at % 20 == 19 {
            eprintln!("{} groups, {:.0} MiB", (at + 1) * 10_000, resident_mib());
        }
    }
    for headers in ["", "Accept-Encoding: gzip\r\n"] {
        let before = resident_mib();
        let began = std::time::Instant::now();
        let mut stream = world.request(headers).await;
        let mut bytes = 0;
        let mut lines = 0;
        let mut most = before;
        let mut chunk = vec![0; 256 << 10];
        let mut looked_at = 0;
        loop {
            let read = stream.read(&mut chunk).await.unwrap();
            if read == 0 {
                break;
            }
            bytes += read;
            lines += chunk[..read].iter().filter(|byte| **byte == b'\n').count();
            if bytes - looked_at > 4 << 20 {
                looked_at = bytes;
                most = resident_mib().max(most);
            }
        }
        let seconds = began.elapsed().as_secs_f64();
        eprintln!(
            "{headers:?}: {} MB, {lines} lines in {seconds:.1} s; {before:.0} MiB before, at most \
             {:.1} MiB more",
            bytes / 1_000_000,
            most - before
        );
        assert!(most - before < MAX_MIB, "the page is not held in memory");
        assert!(headers.is_empty() == (lines > 20 * GROUPS), "the page has all series");
    }
}

fn resident_mib() -> f64 {
    tributary_platform::resident_bytes().unwrap() as f64 / f64::from(1 << 20)
}
