//! The queues for Alertmanagers, with a scripted server and a paused clock.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tributary_runtime::Cause;
use tributary_time::Timestamp;

use super::*;
use crate::AlertmanagerClient;
use crate::evaluation::Lane;
use crate::evaluator::notification_queue::{self, REQUEST_BYTES};
use crate::evaluator::role::RoleCheck;

const MAX_QUEUE_BYTES: usize = 32 << 20;

/// The time that the server takes to accept a connection.
const CONNECT_TIME: Duration = Duration::from_millis(10);
/// A time in which some requests can end, but no retry begins.
const MOMENT: Duration = Duration::from_millis(100);

/// A name with several addresses, which differ in their port.
#[derive(Default)]
struct Server {
    /// `None` while the name cannot be resolved.
    ports: Mutex<Option<Vec<u16>>>,
    /// The response of each port that does not accept alerts. With `None`, it never responds.
    faults: Mutex<BTreeMap<u16, Option<Outcome>>>,
    requests: Mutex<Vec<Request>>,
}

struct Request {
    port: u16,
    at: Instant,
    bytes: usize,
    alerts: Vec<Value>,
}

#[async_trait]
impl AlertmanagerClient for Server {
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let ports = self.ports.lock().clone().ok_or(io::ErrorKind::NotFound)?;
        Ok(ports.into_iter().map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect())
    }

    async fn post(
        &self,
        address: SocketAddr,
        body: Bytes,
        may_send: BoxFuture<'static, bool>,
    ) -> Outcome {
        sleep(CONNECT_TIME).await;
        if !may_send.await {
            return Outcome::unavailable(Cause::Connection, "the body was not sent");
        }
        let port = address.port();
        let alerts = serde_json::from_slice(&body).unwrap();
        self.requests.lock().push(Request { port, at: Instant::now(), bytes: body.len(), alerts });
        let fault = self.faults.lock().get(&port).cloned();
        match fault {
            None => Outcome::accepted(),
            Some(Some(response)) => response,
            Some(None) => std::future::pending().await,
        }
    }
}

impl Server {
    fn on(ports: &[u16]) -> Arc<Self> {
        Arc::new(Server { ports: Mutex::new(Some(ports.into())), ..Server::default() })
    }

    fn target(self: &Arc<Self>) -> AlertmanagerTarget {
        AlertmanagerTarget {
            url: "http://test".into(),
            tenants: Vec::new(),
            is_webhook: false,
            client: self.clone(),
        }
    }

    fn fail(&self, port: u16) {
        self.faults
            .lock()
            .insert(port, Some(Outcome::unavailable(Cause::Connection, "it is down")));
    }

    fn hang(&self, port: u16) {
        self.faults.lock().insert(port, None);
    }

    fn heal(&self) {
        self.faults.lock().clear();
    }

    fn take_requests(&self, port: u16) -> Vec<Request> {
        self.requests.lock().extract_if(.., |request| request.port == port).collect()
    }

    /// Returns a text such as `a=1 b=2` for each request to a port since the last call.
    fn take(&self, port: u16) -> Vec<String> {
        let text = |alert: &Value| {
            let name = alert["labels"]["alertname"].as_str().unwrap();
            format!("{name}={}", alert["annotations"]["text"].as_str().unwrap())
        };
        self.take_requests(port)
            .iter()
            .map(|request| request.alerts.iter().map(text).collect::<Vec<_>>().join(" "))
            .collect()
    }
}

#[derive(Default)]
struct TestRole {
    has_ended: AtomicBool,
}

#[async_trait]
impl RoleCheck for TestRole {
    async fn is_held(&self) -> bool {
        !self.has_ended()
    }

    fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }
}

struct Sender {
    alertmanagers: Arc<Alertmanagers>,
    role: Arc<TestRole>,
    task: JoinHandle<()>,
}

impl Sender {
    async fn start(server: &Arc<Server>) -> Self {
        Sender::with(Options { alertmanagers: vec![server.target()], ..Options::default() }).await
    }

    async fn with(options: Options) -> Self {
        let alertmanagers = Alertmanagers::new(&options, Arc::default());
        let task =
            tokio::spawn(alertmanagers.clone().run(Arc::new(tributary_runtime::SystemClock)));
        sleep(MOMENT).await;
        Sender { alertmanagers, role: Arc::default(), task }
    }

    fn notify(&self, notifications: &[Notification]) {
        for notification in notifications {
            let sender = notification_queue::Sender {
                lane: Lane::built_in(&notification.tenant),
                role: self.role.clone(),
                max_bytes: MAX_QUEUE_BYTES,
            };
            self.alertmanagers.notify(&sender, std::slice::from_ref(notification));
        }
    }

    /// Returns the counters `sent`, `errors` and `dropped` of the first target.
    fn counters(&self) -> [u64; 3] {
        let NotificationMetrics { sent, errors, dropped } = &self.alertmanagers.targets[0].metrics;
        [sent, errors, dropped].map(tributary_runtime::Counter::get)
    }
}

fn alert(name: &str, text: &str) -> Notification {
    Notification {
        tenant: Tenant::default(),
        labels: Labels::from_pairs([("alertname", name)]),
        annotations: Labels::from_pairs([("text", text)]),
        starts_at: Timestamp::from_ms(1_000),
        ends_at: Timestamp::from_ms(2_500),
        query: "up == 0".into(),
    }
}

#[tokio::test(start_paused = true)]
async fn alert_has_the_fields_of_the_api_and_its_own_labels_win_over_external_ones() {
    let server = Server::on(&[1]);
    let labels = Labels::from_pairs([("alertname", "external"), ("site", "east")]);
    let external = External { url: "https://ui".into(), labels };
    let alertmanagers = vec![server.target()];
    let sender = Sender::with(Options { alertmanagers, external, ..Options::default() }).await;
    sender.notify(&[alert("a", "1")]);
    sleep(MOMENT).await;
    let expected = json!({
        "labels": { "alertname": "a", "site": "east" },
        "annotations": { "text": "1" },
        "startsAt": "1970-01-01T00:00:01Z",
        "endsAt": "1970-01-01T00:00:02.500Z",
        "generatorURL": "https://ui/graph?g0.expr=up+%3D%3D+0&g0.tab=1",
    });
    assert_eq!(server.take_requests(1)[0].alerts, [expected]);
}

#[tokio::test(start_paused = true)]
async fn waiting_alerts_are_sent_in_the_order_of_their_labels_with_their_latest_state() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    sender.notify(&[alert("b", "old"), alert("a", "1"), alert("b", "new")]);
    sleep(RESOLVE_EVERY).await;
    assert_eq!(server.take(1), ["a=1 b=new"]);
    assert_eq!(sender.counters(), [2, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn alert_that_changes_during_its_request_is_sent_again_afterwards() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    sender.notify(&[alert("a", "firing"), alert("b", "firing")]);
    sleep(CONNECT_TIME / 2).await;
    sender.notify(&[alert("a", "resolved")]);
    sleep(MOMENT).await;
    assert_eq!(server.take(1), ["a=firing b=firing", "a=resolved"]);
}

#[tokio::test(start_paused = true)]
async fn failed_request_is_repeated_when_the_server_asks_for_it_with_the_present_state() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    let asked = Duration::from_secs(20);
    let busy = Outcome::Unavailable {
        cause: Cause::Busy,
        reason: "it is busy".into(),
        detail: String::new(),
        retry_after: Some(asked),
    };
    server.faults.lock().insert(1, Some(busy));
    sender.notify(&[alert("a", "firing")]);
    sleep(asked + Duration::from_secs(1)).await;
    let attempts = server.take_requests(1);
    assert_eq!(attempts.len(), 2);
    assert!(attempts[1].at - attempts[0].at > asked);

    server.heal();
    sender.notify(&[alert("a", "resolved")]);
    sleep(RESOLVE_EVERY).await;
    assert_eq!(server.take(1), ["a=resolved"]);
    assert_eq!(sender.counters(), [1, 2, 0]);
}

#[tokio::test(start_paused = true)]
async fn rejected_alerts_are_dropped_and_do_not_hold_up_later_ones() {
    for response in [
        Outcome::Rejected { reason: "invalid".into() },
        Outcome::TooLarge { reason: "too large".into() },
    ] {
        let server = Server::on(&[1]);
        let sender = Sender::start(&server).await;
        server.faults.lock().insert(1, Some(response));
        sender.notify(&[alert("a", "1"), alert("b", "1")]);
        sleep(MOMENT).await;
        server.heal();
        sender.notify(&[alert("c", "1")]);
        sleep(MOMENT).await;
        assert_eq!(server.take(1), ["a=1 b=1", "c=1"]);
        assert_eq!(sender.counters(), [1, 1, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn dead_alertmanager_delays_neither_another_address_nor_another_target() {
    let first = Server::on(&[1, 2, 3]);
    let second = Server::on(&[1]);
    first.hang(1);
    first.fail(2);
    let alertmanagers = vec![first.target(), second.target()];
    let sender = Sender::with(Options { alertmanagers, ..Options::default() }).await;
    for name in ["a", "b"] {
        sender.notify(&[alert(name, "1")]);
        sleep(2 * CONNECT_TIME).await;
        assert_eq!(first.take(3), [format!("{name}=1")]);
        assert_eq!(second.take(1), [format!("{name}=1")]);
    }
    assert_eq!(first.take(1), ["a=1"]);
    assert_eq!(first.take(2), ["a=1"]);
}

#[tokio::test(start_paused = true)]
async fn requests_are_limited_in_size_but_a_larger_alert_is_sent_alone() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    let third = "x".repeat(REQUEST_BYTES / 3);
    let large = "x".repeat(REQUEST_BYTES);
    sender.notify(&["a", "b", "c"].map(|name| alert(name, &third)));
    sender.notify(&[alert("d", &large), alert("e", "1")]);
    sleep(MOMENT).await;
    let requests = server.take_requests(1);
    let sizes =
        requests.iter().map(|request| (request.alerts.len(), request.bytes > REQUEST_BYTES));
    assert_eq!(sizes.collect::<Vec<_>>(), [(2, false), (1, false), (1, true), (1, false)]);
}

#[tokio::test(start_paused = true)]
async fn full_queue_drops_new_alerts_but_takes_changes_of_those_that_wait() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    let half = "x".repeat(MAX_QUEUE_BYTES / 2);
    sender.notify(&[alert("a", "old"), alert("b", &half), alert("c", &half)]);
    sender.notify(&[alert("d", "dropped"), alert("a", "new")]);
    assert_eq!(sender.counters(), [0, 0, 1]);

    // The smaller states free capacity.
    sender.notify(&[alert("b", "1"), alert("c", "1"), alert("e", "1")]);
    sleep(MOMENT).await;
    assert_eq!(server.take(1), ["a=new b=1 c=1 e=1"]);
    assert_eq!(sender.counters(), [4, 0, 1]);
    let queues = sender.alertmanagers.targets[0].queues.lock();
    assert!(queues.values().all(|queue| queue.waiting.lock().is_empty()));
}

#[tokio::test(start_paused = true)]
async fn a_tenant_whose_queue_is_full_delays_no_alert_of_another() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    let text = "x".repeat(REQUEST_BYTES / 4);
    let noise: Vec<_> = (0..300).map(|number| alert(&format!("a{number}"), &text)).collect();
    sender.notify(&noise);
    sender.notify(&[Notification { tenant: Tenant::new("shop").unwrap(), ..alert("page", "1") }]);
    sleep(MOMENT).await;
    assert!(server.take(1)[0].contains("page=1"));
    assert!(sender.counters()[2] > 0, "the noise has fitted");
}

#[tokio::test(start_paused = true)]
async fn target_gets_only_the_alerts_of_its_tenants() {
    let server = Server::on(&[1]);
    let target = AlertmanagerTarget { tenants: vec!["shop".into()], ..server.target() };
    let sender = Sender::with(Options { alertmanagers: vec![target], ..Options::default() }).await;
    let shop_alert = Notification { tenant: Tenant::new("shop").unwrap(), ..alert("b", "1") };
    sender.notify(&[alert("a", "1"), shop_alert]);
    sleep(MOMENT).await;
    assert_eq!(server.take(1), ["b=1"]);
    assert_eq!(sender.counters(), [1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn alerts_are_dropped_until_the_name_has_an_address() {
    let server = Arc::new(Server::default());
    let sender = Sender::start(&server).await;
    sender.notify(&[alert("a", "1")]);
    *server.ports.lock() = Some(vec![1]);
    sleep(RESOLVE_BACKOFF).await;
    sender.notify(&[alert("b", "1")]);
    sleep(MOMENT).await;
    assert_eq!(server.take(1), ["b=1"]);
    assert_eq!(sender.counters(), [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn addresses_follow_the_name_and_stay_while_it_cannot_be_resolved() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    *server.ports.lock() = None;
    sleep(RESOLVE_EVERY).await;
    server.fail(1);
    sender.notify(&[alert("a", "1")]);
    sleep(MOMENT).await;
    assert_eq!(server.take(1), ["a=1"]);

    *server.ports.lock() = Some(vec![2]);
    sleep(RESOLVE_EVERY).await;
    server.take(1);
    sender.notify(&[alert("b", "1")]);
    sleep(RESOLVE_EVERY).await;
    assert_eq!(server.take(1), [""; 0], "the retries for the old address have ended");
    assert_eq!(server.take(2), ["b=1"]);
}

#[tokio::test(start_paused = true)]
async fn alerts_are_not_sent_if_the_role_ends_while_the_client_connects() {
    let server = Server::on(&[1]);
    let sender = Sender::start(&server).await;
    sender.notify(&[alert("a", "1")]);
    sleep(CONNECT_TIME / 2).await;
    sender.role.has_ended.store(true, Relaxed);
    sleep(RESOLVE_EVERY).await;
    assert_eq!(server.take(1), [""; 0]);
    assert_eq!(sender.counters(), [0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn new_role_does_not_send_the_alerts_that_an_earlier_one_has_left() {
    let server = Server::on(&[1]);
    let mut sender = Sender::start(&server).await;
    server.fail(1);
    sender.notify(&[alert("a", "1")]);
    sleep(MOMENT).await;
    server.heal();
    std::mem::take(&mut sender.role).has_ended.store(true, Relaxed);
    sender.notify(&[alert("b", "1")]);
    sleep(RESOLVE_EVERY).await;
    assert_eq!(server.take(1), ["a=1", "b=1"]);
}

#[tokio::test(start_paused = true)]
async fn shutdown_cancels_requests_and_retries() {
    let server = Server::on(&[1, 2]);
    let sender = Sender::start(&server).await;
    server.hang(1);
    server.fail(2);
    sender.notify(&[alert("a", "1")]);
    sleep(MOMENT).await;
    sender.task.abort();
    assert!(sender.task.await.unwrap_err().is_cancelled());
    drop(sender.alertmanagers);
    assert_eq!(Arc::strong_count(&server), 1, "no task has kept the client");
    sleep(RESOLVE_EVERY).await;
    assert_eq!(server.requests.lock().len(), 2);
}
