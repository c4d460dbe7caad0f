//! The forwarder with a disk in memory, a paused clock, and servers that the tests control.

mod consumer_test;
mod delivery_test;
mod fairness_test;
mod log_test;
mod memory_test;
mod reload_test;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tributary_access::Access;
use tributary_disk::Files;
use tributary_disk::memory::{Fault, MemoryDisk, Operation};
use tributary_model::{Signal, Tenant};
use tributary_otlp::count_items;
use tributary_receivers::IngestError;
use tributary_runtime::Shutdown;
use tributary_time::Timestamp;
use tributary_traffic::protobuf::nested;

use crate::entry::{Audience, Entry};
use crate::*;

const LIMIT_BYTES: u64 = 64 << 10;

/// A test server, which rejects requests that contain the word "poison".
struct Server {
    behaviour: Mutex<Behaviour>,
    /// All requests that have reached the server.
    received: Mutex<Vec<Export>>,
    /// The requests that the server has accepted.
    accepted: Mutex<Vec<Export>>,
}

type Behaviour = Box<dyn FnMut(&Export) -> Response + Send>;

enum Response {
    After(Duration),
    /// The status 429, with `Retry-After`.
    Busy(Duration),
    Down,
    /// No response, until the exporter gives up after this time.
    Timeout(Duration),
    Never,
}

const AT_ONCE: Response = Response::After(Duration::ZERO);

#[async_trait]
impl Exporter for Server {
    async fn export(&self, request: &Export) -> Outcome {
        self.received.lock().push(request.clone());
        let response = (self.behaviour.lock())(request);
        match response {
            Response::After(time) => sleep(time).await,
            Response::Busy(time) => {
                let reason = "it is busy".into();
                let retry_after = Some(time);
                return Outcome::Unavailable {
                    cause: Cause::Busy,
                    reason,
                    detail: String::new(),
                    retry_after,
                };
            }
            Response::Down => return Outcome::unavailable(Cause::Connection, "it is down"),
            Response::Timeout(time) => {
                sleep(time).await;
                return Outcome::unavailable(Cause::Connection, "it does not respond");
            }
            Response::Never => pending().await,
        }
        if request.body.len() < 10_000 && request.body.windows(6).any(|word| word == b"poison") {
            return Outcome::Rejected { reason: "poison".into() };
        }
        self.accepted.lock().push(request.clone());
        Outcome::accepted()
    }
}

impl Server {
    fn new(behaviour: impl FnMut(&Export) -> Response + Send + 'static) -> Arc<Self> {
        let behaviour: Behaviour = Box::new(behaviour);
        let behaviour = Mutex::new(behaviour);
        Arc::new(Server { behaviour, received: Mutex::default(), accepted: Mutex::default() })
    }

    fn up() -> Arc<Self> {
        Server::new(|_| AT_ONCE)
    }

    fn down() -> Arc<Self> {
        Server::new(|_| Response::Down)
    }

    async fn come_up(&self) {
        *self.behaviour.lock() = Box::new(|_| AT_ONCE);
        settle().await;
    }

    fn items(&self) -> u64 {
        self.accepted.lock().iter().map(items_in).sum()
    }

    fn items_for(&self, tenant: &str) -> u64 {
        let accepted = self.accepted.lock();
        accepted.iter().filter(|request| request.tenant.as_str() == tenant).map(items_in).sum()
    }

    /// A destination for the logs of all tenants.
    fn named(self: &Arc<Self>, name: &str) -> Destination {
        Destination { signals: vec![Signal::Logs], ..Destination::for_traces(name, self.clone()) }
    }

    /// A destination for the logs of the tenant with the same name.
    fn only_for(self: &Arc<Self>, tenant: &str) -> Destination {
        Destination { tenants: vec![Tenant::new(tenant).unwrap()], ..self.named(tenant) }
    }
}

struct Running {
    handle: ForwardingHandle,
    access: Arc<Access>,
    task: JoinHandle<Result<(), Undelivered>>,
    stop: watch::Sender<bool>,
}

impl Running {
    async fn start(disk: &MemoryDisk, clients_wait: bool, destinations: Vec<Destination>) -> Self {
        Running::start_with(disk, options(clients_wait), destinations).await
    }

    /// Starts with a limit that no test reaches.
    async fn start_large(destinations: Vec<Destination>) -> Self {
        let options = Options { limit_bytes: 1 << 30, ..options(false) };
        Running::start_with(&MemoryDisk::new(), options, destinations).await
    }

    async fn start_with(
        disk: &MemoryDisk,
        options: Options,
        destinations: Vec<Destination>,
    ) -> Self {
        let access = options.access.clone();
        let opened = ForwardingService::open(options, destinations, Arc::new(disk.reopen()));
        let (forwarder, handle) = opened.await.unwrap();
        let (stop, shutdown) = Shutdown::channel();
        let task = tokio::spawn(forwarder.run(Box::pin(async {}), shutdown));
        Running { handle, access, task, stop }
    }

    /// Appends a request with one log record. Only tenants other than `default` have a share.
    async fn send(&self, tenant: &str, text: &str) -> Result<(), IngestError> {
        self.append(entry(tenant, text)).await
    }

    async fn append(&self, entry: Entry) -> Result<(), IngestError> {
        self.handle.append(entry, Bytes::new()).await
    }

    /// Ends the forwarder by a power failure.
    async fn crash(self, disk: &MemoryDisk, seed: u64) {
        self.task.abort();
        disk.crash(seed);
        self.task.await.unwrap_err();
    }

    fn dropped(&self, reason: &str) -> u64 {
        self.handle
            .collect(Timestamp::EPOCH)
            .into_iter()
            .filter(|metric| metric.labels.contains(&("reason", reason.into())))
            .map(|metric| metric.samples()[0].value as u64)
            .sum()
    }

    /// The rejections that a tenant can see, by reason.
    fn rejections(&self, tenant: &str) -> Vec<(String, u64)> {
        self.access.current_use().remove(tenant).unwrap_or_default().rejected.into_iter().collect()
    }
}

fn options(clients_wait: bool) -> Options {
    Options {
        dir: "forwarding".into(),
        limit_bytes: LIMIT_BYTES,
        clients_wait,
        shutdown_timeout: Duration::from_secs(20),
        needs_all_destinations: true,
        access: Arc::default(),
    }
}

fn entry(tenant: &str, text: &str) -> Entry {
    entry_from_request(tenant, nested(&[1, 2, 2, 5, 1], text.as_bytes()))
}

/// The entry of a request with logs.
fn entry_from_request(tenant: &str, request: Vec<u8>) -> Entry {
    Entry {
        signal: Signal::Logs,
        tenant: Tenant::new(tenant).unwrap(),
        audience: Audience::All,
        items: count_items(Signal::Logs, &request).unwrap() as u32,
        arrival: Timestamp::EPOCH,
        plain_bytes: request.len() as u32,
        is_gzip: false,
        body: request.into(),
    }
}

fn items_in(request: &Export) -> u64 {
    count_items(request.signal, &request.body).unwrap()
}

async fn queue_folders(disk: &MemoryDisk) -> Vec<String> {
    disk.reopen().list("forwarding/queues").await.unwrap()
}

/// The clock of these tests is paused, so this takes no time.
async fn settle() {
    sleep(Duration::from_secs(60)).await;
}
