//! Delivers alerts to all Alertmanagers. Each address has a queue and requests of its own, so one
//! that is down does not delay the others.
//!
//! A queue has only the latest notification of each alert. So an Alertmanager that comes back gets
//! the present state.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{AbortHandle, abortable, join_all};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tracing::{info, warn};
use tributary_model::{Labels, Tenant, rfc3339};
use tributary_runtime::{Backoff, Clock, Metric, Outcome, metrics};
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

use super::notification::Notification;
use super::role::RoleCheck;
use super::standby::Standby;
use crate::cluster::Options;
use crate::cluster::alertmanager_target::AlertmanagerTarget;
use crate::cluster::takeover::Takeover;
use crate::template::{External, query_link};

/// The size of a queue, in bytes. While it is full, notifications of further alerts are dropped;
/// each is repeated after a minute.
const MAX_QUEUE_BYTES: usize = 32 << 20;
/// The size limit of one request, in bytes. A larger alert is sent alone. Proxies often refuse more
/// than 1 MiB.
const REQUEST_BYTES: usize = 512 << 10;
const RESOLVE_EVERY: Duration = Duration::from_secs(30);
/// The backoff between DNS lookups of an Alertmanager while no address is known for it.
const RESOLVE_BACKOFF: Duration = Duration::from_secs(2);

/// The interval at which an edge's local copy checks which of its held-back notifications have to
/// be sent.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);

/// The queues of all Alertmanagers. The evaluator fills them, and [`run`](Self::run) empties them.
pub struct Alertmanagers {
    external: External,
    targets: Vec<Target>,
    takeover: Option<watch::Receiver<Takeover>>,
    /// In a local copy, the notifications that wait until the edge takes over from its cores.
    standby: Arc<Mutex<Standby>>,
    /// The evaluator role that produced the latest notification in `standby`. Held-back
    /// notifications are sent only while this role lasts.
    standby_role: Mutex<Option<Arc<dyn RoleCheck>>>,
}

/// One configured Alertmanager, with a queue for each of its addresses.
struct Target {
    config: AlertmanagerTarget,
    queues: Mutex<BTreeMap<SocketAddr, Arc<Queue>>>,
    /// Why the last attempt has failed, for each address. `None` stands for the lookup of the name.
    failures: Mutex<BTreeMap<Option<SocketAddr>, String>>,
    metrics: NotificationMetrics,
}

metrics! {
    #[derive(Default)]
    pub(crate) struct NotificationMetrics ["alertmanager"] {
        /// Alerts that the Alertmanager accepted.
        Counter "tributary_notifications_sent_total" => sent;
        /// Failed attempts to reach the Alertmanager.
        Counter "tributary_notifications_errors_total" => errors;
        /// Alerts that the Alertmanager refused, or that were dropped because it had no address or
        /// its queue was full.
        Counter "tributary_notifications_dropped_total" => dropped;
    }
}

#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    /// The evaluator role that produced the queued alerts. They are dropped once it has ended,
    /// since the next evaluator sends them.
    role: Option<Arc<dyn RoleCheck>>,
    /// The JSON of each alert, by its labels.
    alerts: BTreeMap<Labels, Arc<str>>,
    bytes: usize,
}

impl Alertmanagers {
    pub fn new(options: &Options, standby: Arc<Mutex<Standby>>) -> Arc<Self> {
        let targets = options.alertmanagers.iter().map(|config| Target {
            config: config.clone(),
            queues: Mutex::default(),
            failures: Mutex::default(),
            metrics: NotificationMetrics::default(),
        });
        Arc::new(Alertmanagers {
            external: options.external.clone(),
            targets: targets.collect(),
            takeover: options.takeover.clone(),
            standby,
            standby_role: Mutex::default(),
        })
    }

    /// Delivers alerts, and never returns. Dropping the future cancels all requests.
    pub async fn run(self: Arc<Self>, clock: Arc<dyn Clock>) {
        let deliveries =
            join_all(self.targets.iter().map(Target::follow_addresses).collect::<Vec<_>>());
        let standby = async {
            while let Some(takeover) = &self.takeover {
                sleep(STANDBY_INTERVAL).await;
                let now = clock.now();
                let Some(role) = self.standby_role.lock().clone() else { continue };
                let due = self.standby.lock().take_due(*takeover.borrow(), now);
                for (notification, has_changed) in due {
                    self.queue(&role, &notification, has_changed.then_some(now));
                }
            }
        };
        tokio::join!(deliveries, standby);
        std::future::pending::<()>().await;
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.targets.iter().flat_map(|target| target.metrics.read(&[&target.config.url])).collect()
    }

    /// Queues notifications. Each replaces one with the same labels that still waits.
    pub(super) fn notify(&self, role: &Arc<dyn RoleCheck>, notifications: &[Notification]) {
        if self.targets.is_empty() {
            return;
        }
        if self.takeover.is_some() {
            *self.standby_role.lock() = Some(role.clone());
            let mut standby = self.standby.lock();
            for notification in notifications {
                standby.add(notification.clone());
            }
        } else {
            for notification in notifications {
                self.queue(role, notification, None);
            }
        }
    }

    /// Adds a notification to the queues of its tenant's targets. `changed_at` is the present time
    /// if the alert has just fired or been resolved. Webhooks get only such notifications.
    fn queue(
        &self,
        role: &Arc<dyn RoleCheck>,
        notification: &Notification,
        changed_at: Option<Timestamp>,
    ) {
        let (labels, alert) = self.to_json(notification);
        let for_alertmanagers = Arc::from(alert.to_string());
        for target in self.targets.iter().filter(|target| target.takes(&notification.tenant)) {
            let encoded = match changed_at {
                _ if !target.config.is_webhook => Arc::clone(&for_alertmanagers),
                Some(now) => self.for_webhook(&alert, notification.ends_at > now),
                None => continue,
            };
            let queues = target.queues.lock();
            let full = queues.values().filter(|queue| !queue.push(role, &labels, &encoded));
            target.metrics.dropped.add(full.count() as u64 + u64::from(queues.is_empty()));
        }
    }

    /// Returns a sentence with the reason for each Alertmanager whose last request has failed.
    pub(super) fn problems(&self) -> Vec<String> {
        self.targets
            .iter()
            .filter_map(|target| {
                let reason = target.failures.lock().values().next()?.clone();
                Some(format!("alerts cannot be sent to {}: {reason}", target.config.url))
            })
            .collect()
    }

    pub(super) fn has_any_for(&self, tenant: &Tenant) -> bool {
        self.targets.iter().any(|target| target.takes(tenant))
    }

    /// Returns the labels and the JSON of an alert.
    fn to_json(&self, notification: &Notification) -> (Labels, Value) {
        let Notification { labels, annotations, starts_at, ends_at, query, .. } = notification;
        let labels = Labels::from_pairs(self.external.labels.iter().chain(labels.iter()));
        let alert = json!({
            "labels": labels,
            "annotations": annotations,
            "startsAt": rfc3339::format(*starts_at),
            "endsAt": rfc3339::format(*ends_at),
            "generatorURL": self.external.url.clone() + &query_link(query, true),
        });
        (labels, alert)
    }

    /// Returns the body that an Alertmanager sends to a webhook for a group of one alert.
    fn for_webhook(&self, alert: &Value, is_firing: bool) -> Arc<str> {
        let status = if is_firing { "firing" } else { "resolved" };
        let fingerprint = format!("{:016x}", xxh3_64(alert["labels"].to_string().as_bytes()));
        let mut alert = alert.clone();
        alert["status"] = status.into();
        alert["fingerprint"] = fingerprint.clone().into();
        if is_firing {
            alert["endsAt"] = "0001-01-01T00:00:00Z".into();
        }
        let body = json!({
            "version": "4",
            "receiver": "tributary",
            "status": status,
            "groupKey": fingerprint,
            "groupLabels": alert["labels"],
            "commonLabels": alert["labels"],
            "commonAnnotations": alert["annotations"],
            "externalURL": self.external.url,
            "truncatedAlerts": 0,
            "alerts": [alert],
        });
        body.to_string().into()
    }
}

impl Target {
    fn takes(&self, tenant: &Tenant) -> bool {
        let tenants = &self.config.tenants;
        tenants.is_empty() || tenants.iter().any(|name| name == tenant.as_str())
    }

    /// Resolves the Alertmanager's name periodically, and runs a delivery for each address. While
    /// the name cannot be resolved, the last addresses stay in use.
    async fn follow_addresses(&self) {
        let mut deliveries = FuturesUnordered::new();
        let mut running = BTreeMap::<SocketAddr, AbortHandle>::new();
        let mut resolving = pin!(self.resolve_after(None));
        loop {
            let found = tokio::select! {
                biased;
                found = &mut resolving => found,
                Some(_aborted) = deliveries.next() => continue,
            };
            if let Ok(addresses) = &found {
                let mut queues = self.queues.lock();
                queues.retain(|address, _| addresses.contains(address));
                self.failures.lock().retain(|address, _| {
                    address.is_none_or(|address| addresses.contains(&address))
                });
                for (_, delivery) in
                    running.extract_if(.., |address, _| !addresses.contains(address))
                {
                    delivery.abort();
                }
                for address in addresses {
                    let queue = queues.entry(*address).or_default().clone();
                    running.entry(*address).or_insert_with(|| {
                        let (delivery, handle) = abortable(self.deliver(*address, queue));
                        deliveries.push(delivery);
                        handle
                    });
                }
            }
            self.report(found.err().map(|error| error.to_string()), None);
            let delay = if running.is_empty() { RESOLVE_BACKOFF } else { RESOLVE_EVERY };
            resolving.set(self.resolve_after(Some(delay)));
        }
    }

    async fn resolve_after(&self, delay: Option<Duration>) -> io::Result<Vec<SocketAddr>> {
        if let Some(delay) = delay {
            sleep(delay).await;
        }
        self.config.client.addresses().await
    }

    async fn deliver(&self, address: SocketAddr, queue: Arc<Queue>) {
        let mut backoff = Backoff::outgoing();
        loop {
            let is_webhook = self.config.is_webhook;
            let Some((role, alerts)) = queue.peek(if is_webhook { 1 } else { usize::MAX }) else {
                queue.filled.notified().await;
                continue;
            };
            let list = alerts.iter().map(|(_, alert)| &**alert).collect::<Vec<_>>().join(",");
            let body = if is_webhook { list } else { format!("[{list}]") };
            let held = role.clone();
            let may_send = Box::pin(async move { held.is_held().await });
            let outcome = self.config.client.post(address, body.into(), may_send).await;
            // The next evaluator sends these alerts.
            if role.has_ended() {
                queue.remove(&alerts);
                continue;
            }
            let (counter, failure) = match &outcome {
                Outcome::Accepted { .. } => (&self.metrics.sent, None),
                Outcome::Rejected { reason } | Outcome::TooLarge { reason } => {
                    let failure = format!("the Alertmanager refuses some alerts: {reason}");
                    (&self.metrics.dropped, Some(failure))
                }
                Outcome::Unavailable { retry_after, .. } => {
                    self.report(Some(outcome.log_text()), Some(address));
                    sleep(backoff.next_delay_after(*retry_after)).await;
                    continue;
                }
            };
            self.report(failure, Some(address));
            counter.add(alerts.len() as u64);
            queue.remove(&alerts);
            backoff.reset();
        }
    }

    /// Records the outcome of an attempt, where `None` is a success. It counts each failure, and
    /// logs only the first of consecutive failures and the recovery.
    fn report(&self, failure: Option<String>, address: Option<SocketAddr>) {
        let url = &self.config.url;
        self.metrics.errors.add(u64::from(failure.is_some()));
        let before = match failure.clone() {
            Some(reason) => self.failures.lock().insert(address, reason),
            None => self.failures.lock().remove(&address),
        };
        let address = address.map(tracing::field::display);
        match (before.is_some(), failure) {
            (false, Some(reason)) => {
                warn!(url, address, "alerts cannot be sent to an Alertmanager: {reason}");
            }
            (true, None) => info!(url, address, "an Alertmanager can be reached again"),
            _ => {}
        }
    }
}

type Encoded = (Labels, Arc<str>);

impl Queue {
    /// Queues an alert, or replaces the waiting one with its labels. Returns false if the queue is
    /// full.
    fn push(&self, role: &Arc<dyn RoleCheck>, labels: &Labels, alert: &Arc<str>) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.role.as_ref().is_none_or(|role| role.has_ended()) {
            *waiting = Waiting { role: Some(role.clone()), ..Waiting::default() };
        }
        if waiting.bytes > MAX_QUEUE_BYTES && !waiting.alerts.contains_key(labels) {
            return false;
        }
        waiting.bytes += alert.len();
        waiting.bytes -=
            waiting.alerts.insert(labels.clone(), alert.clone()).map_or(0, |earlier| earlier.len());
        self.filled.notify_one();
        true
    }

    /// The alerts of the next request. They stay in the queue until they are removed.
    fn peek(&self, most: usize) -> Option<(Arc<dyn RoleCheck>, Vec<Encoded>)> {
        let waiting = self.waiting.lock();
        if waiting.alerts.is_empty() {
            return None;
        }
        let mut bytes = 0;
        let alerts = waiting
            .alerts
            .iter()
            .take(most)
            .take_while(|(_, alert)| {
                bytes += alert.len();
                bytes <= REQUEST_BYTES.max(alert.len())
            })
            .map(|(labels, alert)| (labels.clone(), alert.clone()));
        Some((waiting.role.clone()?, alerts.collect()))
    }

    /// Removes alerts from the queue after their request has ended, unless a newer notification has
    /// replaced them meanwhile.
    fn remove(&self, alerts: &[Encoded]) {
        let mut waiting = self.waiting.lock();
        for (labels, alert) in alerts {
            if waiting.alerts.get(labels).is_some_and(|latest| Arc::ptr_eq(latest, alert)) {
                waiting.alerts.remove(labels);
                waiting.bytes -= alert.len();
            }
        }
    }
}

#[cfg(test)]
#[path = "alertmanagers_test.rs"]
mod tests;
