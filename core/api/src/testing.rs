//! A node for tests: a store and an edge in memory, and real ports. The edge has windows of a
//! second.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tributary_disk::memory::MemoryDisk;
use tributary_edge::{BootIdentity, Edge, EdgeHandle, Options as EdgeOptions};
use tributary_http as http;
use tributary_model::{Layout, Tenant};
use tributary_otlp::Config;
use tributary_proto::{BootId, EdgeId};
use tributary_query::{Engine, Params, Value};
use tributary_raft::{Cluster, CoreOptions, LinkedCore, ReplicatedStore};
use tributary_reader::Reader;
use tributary_rules::Rules;
use tributary_runtime::{Clock, ClusterClock, Shutdown, SystemClock};
use tributary_store::StoreHandle;

pub struct Rig {
    pub edge: EdgeHandle,
    pub store: StoreHandle,
    pub reader: Reader,
    pub rules: Arc<Rules>,
    pub cluster: Cluster,
    /// The shutdown signal, which stops all tasks when it is dropped.
    stop: watch::Sender<bool>,
}

impl Rig {
    pub async fn start() -> Self {
        let disk = MemoryDisk::new();
        let options = tributary_store::Options::default();
        let core = CoreOptions { shards: options.shards, ..CoreOptions::default() };
        let linked = LinkedCore::open(Arc::new(disk.clone()), core, None).await.unwrap();
        let node = linked.join(ClusterClock::new(Arc::new(SystemClock))).await.unwrap();
        let (store, shards) =
            ReplicatedStore::open(Arc::new(disk.clone()), options, node).await.unwrap();
        let layout = Layout::new(Layout::MIN_WINDOW, vec![1_000_000]).unwrap();
        let config = Config { layout, ..Config::default() };
        let grace = Duration::from_millis(50);
        let options = EdgeOptions { config, grace, ..EdgeOptions::default() };
        let identity = BootIdentity { edge: EdgeId([1; 16]), boot: BootId([2; 8]), seed: 7 };
        let files = Arc::new(disk);
        let clock = Arc::new(SystemClock);
        let (edge, handle) =
            Edge::open(options, identity, files, clock, Arc::new(shards.clone())).await.unwrap();
        let (stop, shutdown) = Shutdown::channel();
        let cluster = Cluster::new(shards.clone(), store.groups().clone());
        let rules = Rules::new(cluster.clone(), Default::default(), Arc::new(SystemClock));
        tokio::spawn(store.run(shutdown.clone()));
        tokio::spawn(edge.run(shutdown));
        cluster.ready().await;
        let reader = tributary_reader::testing::reader(shards.clone(), Arc::new(SystemClock));
        Rig { edge: handle, store: shards, reader, rules, cluster, stop }
    }

    /// Serves the routes on a free port, and returns its address.
    pub async fn serve(&self, router: Router) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let options = http::Options::default();
        tokio::spawn(http::serve(
            vec![listener],
            router,
            options,
            Shutdown::from_sender(&self.stop),
        ));
        address
    }

    pub fn shutdown(&self) -> Shutdown {
        Shutdown::from_sender(&self.stop)
    }

    /// Repeats an instant query until it returns at least `count` series, and returns them with
    /// their values.
    pub async fn values(&self, query: &str, count: usize) -> Vec<(String, f64)> {
        let engine = Engine::default();
        let tenant = Tenant::default();
        let params = Params::default();
        for _ in 0..200 {
            let now = SystemClock.now();
            let source = self.reader.query(Default::default());
            let answer = engine.instant(&source, &tenant, query, now, &params);
            if let Value::Vector(samples) = answer.await.unwrap().value
                && samples.len() >= count
            {
                return samples.iter().map(|s| (s.labels.to_string(), s.value)).collect();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{query} did not return {count} series in time");
    }
}

/// A port on which nothing listens.
pub async fn closed_port() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

/// Sends the bytes of a request. Returns the status and the body.
pub async fn send_request(address: SocketAddr, request: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").expect("headers and a body");
    (head[9..12].parse().unwrap(), body.to_owned())
}

pub async fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    send_request(address, &request).await
}
