use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::sleep;
use tributary_journal::disk::memory::{Fault, MemoryDisk, Operation};
use tributary_otlp::json_to_protobuf;
use tributary_proto::MetricValue;

use super::*;
use crate::message::count_items;
use crate::{Cause, Export, Exporter, Outcome};

/// A test server, which rejects requests that contain the word "poison".
#[derive(Default)]
struct Server {
    is_down: Mutex<bool>,
    accepted: Mutex<Vec<Export>>,
}

#[async_trait]
impl Exporter for Server {
    async fn export(&self, request: &Export) -> Outcome {
        if *self.is_down.lock() {
            return Outcome::Unavailable {
                cause: Cause::Connection,
                reason: "it is down".into(),
                detail: String::new(),
                retry_after: None,
            };
        }
        if request.body.windows(6).any(|word| word == b"poison") {
            return Outcome::Rejected { reason: "poison".into() };
        }
        self.accepted.lock().push(request.clone());
        Outcome::Accepted { rejected: 0, reason: String::new() }
    }
}

impl Server {
    fn down() -> Arc<Self> {
        Arc::new(Server { is_down: true.into(), ..Server::default() })
    }

    async fn come_up(&self) {
        *self.is_down.lock() = false;
        settle().await;
    }

    fn items(&self) -> u64 {
        self.accepted
            .lock()
            .iter()
            .map(|request| count_items(request.signal, &request.body).unwrap())
            .sum()
    }

    fn named(self: &Arc<Self>, name: &str) -> Destination {
        Destination { signals: vec![Signal::Logs], ..Destination::of_traces(name, self.clone()) }
    }
}

struct Running {
    handle: ForwardingHandle,
    task: JoinHandle<Result<(), Undelivered>>,
    stop: watch::Sender<bool>,
}

impl Running {
    async fn start(disk: &MemoryDisk, clients_wait: bool, destinations: Vec<Destination>) -> Self {
        let (forwarder, handle) =
            ForwardingService::open(options(clients_wait), destinations, Arc::new(disk.reopen()))
                .await
                .unwrap();
        let (stop, shutdown) = Shutdown::channel();
        Running { handle, task: tokio::spawn(forwarder.run(Box::pin(async {}), shutdown)), stop }
    }

    /// Appends a request with one log record. Only tenants other than `default` have a share.
    async fn send(&self, tenant: &str, text: &str) -> Result<(), IngestError> {
        self.handle.append(entry(tenant, text), Bytes::new(), tenant != "default").await
    }

    fn dropped(&self, reason: &str) -> u64 {
        let metrics = self
            .handle
            .collect(0)
            .into_iter()
            .filter(|metric| metric.labels.contains(&("reason", reason.into())));
        metrics
            .map(
                |metric| {
                    if let MetricValue::Counter(count) = metric.value { count as u64 } else { 0 }
                },
            )
            .sum()
    }
}

const LIMIT_BYTES: u64 = 64 << 10;

fn options(clients_wait: bool) -> Options {
    let shutdown_timeout = Duration::from_secs(20);
    Options {
        dir: "forwarding".into(),
        limit_bytes: LIMIT_BYTES,
        clients_wait,
        shutdown_timeout,
        needs_all_destinations: true,
    }
}

fn entry(tenant: &str, text: &str) -> Entry {
    let request = serde_json::json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": text}}]}]}]});
    let body = Bytes::from(json_to_protobuf(Signal::Logs, request.to_string().as_bytes()).unwrap());
    let tenant = Tenant::new(tenant).unwrap();
    Entry {
        signal: Signal::Logs,
        tenant,
        audience: Audience::All,
        items: 1,
        arrival_ms: 0,
        plain_bytes: body.len() as u32,
        is_gzip: false,
        body,
    }
}

/// The clock of these tests is paused, so this takes no time.
async fn settle() {
    sleep(Duration::from_secs(60)).await;
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_is_down_holds_up_no_other_and_gets_its_backlog_after_a_crash() {
    let disk = MemoryDisk::new();
    let up = Arc::<Server>::default();
    let down = Server::down();
    let running = Running::start(&disk, false, vec![up.named("up")]).await;
    running.send("default", "before the second destination").await.unwrap();
    running.handle.set_destinations(vec![up.named("up"), down.named("down")]);
    settle().await;
    for _ in 0..100 {
        running.send("default", "hello").await.unwrap();
    }
    settle().await;
    assert_eq!(
        (up.items(), running.handle.problems()),
        (101, vec![("down".into(), "it is down".into())])
    );

    running.task.abort();
    disk.crash(1);
    let without =
        ForwardingService::open(options(false), vec![up.named("up")], Arc::new(disk.reopen()))
            .await;
    assert!(matches!(without, Err(OpenError::MissingDestination(_))));
    let running = Running::start(&disk, false, vec![up.named("up"), down.named("down")]).await;
    down.come_up().await;
    assert_eq!((up.items(), down.items(), running.handle.problems()), (101, 100, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_was_removed_by_mistake_gets_its_backlog() {
    let disk = MemoryDisk::new();
    let server = Server::down();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    for _ in 0..20 {
        running.send("default", &"x".repeat(1000)).await.unwrap();
    }
    running.handle.set_destinations(Vec::new());
    settle().await;
    running.handle.set_destinations(vec![server.named("a")]);
    server.come_up().await;
    assert_eq!(server.items(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_the_queue_has_filled_is_freed_once_the_destination_is_back() {
    let disk = MemoryDisk::new();
    let server = Server::down();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    disk.set_capacity(Some(LIMIT_BYTES / 2));
    while running.send("default", "x").await.is_ok() {}
    disk.set_capacity(Some(disk.used_bytes()));
    server.come_up().await;
    running.send("default", &"x".repeat(1000)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn requests_of_one_tenant_are_joined_and_a_rejected_one_is_dropped_alone() {
    let server = Arc::<Server>::default();
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("a")]).await;
    for (tenant, text) in [("a", "1"), ("a", "2"), ("b", "3"), ("b", "poison"), ("b", "4")] {
        running.send(tenant, text).await.unwrap();
    }
    settle().await;
    let tenants =
        Vec::from_iter(server.accepted.lock().iter().map(|request| request.tenant.to_string()));
    assert_eq!(
        (tenants.join(""), server.items(), running.dropped("rejected")),
        ("abb".into(), 4, 1)
    );
}

#[tokio::test(start_paused = true)]
async fn an_item_that_cannot_be_masked_is_dropped_and_counted_once() {
    let server = Arc::<Server>::default();
    let mut destination = server.named("a");
    destination.edits.masks =
        serde_json::from_str(r#"[{"pattern": "poison"}, {"pattern": "x(.*y)?"}]"#).unwrap();
    let running = Running::start(&MemoryDisk::new(), false, vec![destination]).await;
    for text in ["poison", &"x".repeat(1000), "hello"] {
        running.send("default", text).await.unwrap();
    }
    settle().await;
    let dropped = ["edit_failed", "filtered", "rejected"].map(|reason| running.dropped(reason));
    assert_eq!((server.items(), dropped), (2, [1, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn gzip_goes_on_byte_for_byte_and_is_never_joined() {
    let server = Arc::<Server>::default();
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("a")]).await;
    let compressed = Entry {
        is_gzip: true,
        body: Bytes::from_static(b"nothing may decompress this"),
        ..entry("default", "a")
    };
    for _ in 0..2 {
        running.handle.append(compressed.clone(), Bytes::new(), false).await.unwrap();
    }
    settle().await;
    let bodies = Vec::from_iter(
        server.accepted.lock().iter().map(|request| (request.is_gzip, request.body.clone())),
    );
    assert_eq!(bodies, vec![(true, compressed.body); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_drops_the_oldest_and_counts_each_item() {
    let disk = MemoryDisk::new();
    let server = Server::down();
    let healthy = Arc::<Server>::default();
    let running = Running::start(&disk, false, vec![server.named("a"), healthy.named("b")]).await;
    for number in 0..1000 {
        running.send("shop", &format!("{number:500}")).await.unwrap();
        sleep(Duration::from_millis(30)).await;
        assert!(disk.used_bytes() < LIMIT_BYTES + 2000);
    }
    running.handle.set_destinations(vec![server.named("a"), healthy.named("b")]);
    settle().await;
    server.come_up().await;
    assert!(running.dropped("queue_full") > 800 && healthy.items() >= 1000);
    assert_eq!(server.items() + running.dropped("queue_full"), 1000);
}

#[tokio::test(start_paused = true)]
async fn with_wait_a_tenant_fills_only_its_half_and_nothing_is_dropped() {
    let server = Server::down();
    let running = Running::start(&MemoryDisk::new(), true, vec![server.named("a")]).await;
    let text = "x".repeat(1000);
    let mut accepted = [0; 3];
    for (tenant, accepted) in ["first", "second", "third"].iter().zip(&mut accepted) {
        while running.send(tenant, &text).await.is_ok() {
            *accepted += 1;
        }
    }
    assert!(matches!(accepted, [30..=33, 28..=33, 0]), "{accepted:?}");
    server.come_up().await;
    assert_eq!(server.items(), accepted.iter().sum::<u64>());
    running.send("first", &text).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_not_durable_is_refused_and_not_sent() {
    let disk = MemoryDisk::new();
    let server = Arc::<Server>::default();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    disk.fail(Fault::nth(Operation::Sync, 0));
    assert!(running.send("default", "a").await.is_err_and(|error| error.is_retryable()));
    running.send("default", "a").await.unwrap();
    settle().await;
    assert_eq!(server.items(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_the_destinations_that_work_and_names_the_others() {
    let up = Arc::<Server>::default();
    let down = Server::down();
    let running =
        Running::start(&MemoryDisk::new(), false, vec![up.named("up"), down.named("down")]).await;
    running.send("default", "a").await.unwrap();
    let began = Instant::now();
    running.stop.send_replace(true);
    assert_eq!(
        (running.task.await.unwrap().unwrap_err().0, up.items()),
        (vec!["down".to_owned()], 1)
    );
    assert!(began.elapsed() < STOP_PATIENCE + Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_outlasts_a_short_failure() {
    let server = Server::down();
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("busy")]).await;
    running.send("default", "a").await.unwrap();
    running.stop.send_replace(true);
    tokio::time::sleep(Duration::from_secs(1)).await;
    server.come_up().await;
    running.task.await.unwrap().unwrap();
    assert_eq!(server.items(), 1);
}
