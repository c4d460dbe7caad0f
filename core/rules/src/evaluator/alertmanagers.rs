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
use super::notification_queue::{NotificationQueue, Sender};
use super::standby::Standby;
use crate::cluster::Options;
use crate::cluster::alertmanager_target::AlertmanagerTarget;
use crate::cluster::takeover::Takeover;
use crate::template::{External, query_link};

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
    /// The sender of each tenant's latest notification in `standby`. Held-back notifications are
    /// sent only while its role lasts.
    standby_senders: Mutex<BTreeMap<Tenant, Sender>>,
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
    waiting: Mutex<NotificationQueue>,
    filled: Notify,
    /// Whether the last request has reached the Alertmanager. `None` before the first one.
    is_reached: Mutex<Option<bool>>,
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
            standby_senders: Mutex::default(),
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
                let senders = self.standby_senders.lock().clone();
                let has_sender = |tenant: &Tenant| senders.contains_key(tenant);
                let due = self.standby.lock().take_due(*takeover.borrow(), now, has_sender);
                for (notification, has_changed) in due {
                    let sender = &senders[&notification.tenant];
                    self.queue(sender, &notification, has_changed.then_some(now));
                }
            }
        };
        tokio::join!(deliveries, standby);
        std::future::pending::<()>().await;
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.targets.iter().flat_map(|target| target.metrics.read(&[&target.config.url])).collect()
    }

    /// Queues notifications. Each replaces one with the same labels that still waits. Returns how
    /// many did not fit into a queue.
    pub(super) fn notify(&self, sender: &Sender, notifications: &[Notification]) -> usize {
        if self.targets.is_empty() {
            return 0;
        }
        if self.takeover.is_none() {
            let queue = |notification| self.queue(sender, notification, None);
            return notifications.iter().map(queue).filter(|fits| !fits).count();
        }
        self.standby_senders.lock().insert(sender.lane.tenant.clone(), sender.clone());
        let mut standby = self.standby.lock();
        for notification in notifications {
            standby.add(notification.clone());
        }
        0
    }

    /// Adds a notification to the queues of its tenant's targets. `changed_at` is the present time
    /// if the alert has just fired or been resolved. Webhooks get only such notifications. Returns
    /// whether it has fitted into all queues.
    fn queue(
        &self,
        sender: &Sender,
        notification: &Notification,
        changed_at: Option<Timestamp>,
    ) -> bool {
        let mut fits = true;
        let (labels, alert) = self.to_json(notification);
        let for_alertmanagers = Arc::from(alert.to_string());
        for target in self.targets.iter().filter(|target| target.takes(&notification.tenant)) {
            let encoded = match changed_at {
                _ if !target.config.is_webhook => Arc::clone(&for_alertmanagers),
                Some(now) => self.for_webhook(&alert, notification.ends_at > now),
                None => continue,
            };
            let queues = target.queues.lock();
            target.metrics.dropped.add(queues.is_empty().into());
            for queue in queues.values() {
                let is_queued = queue.waiting.lock().push(sender, &labels, &encoded);
                queue.filled.notify_one();
                target.metrics.dropped.add((!is_queued).into());
                fits &= is_queued;
            }
        }
        fits
    }

    /// The URLs of the Alertmanagers that this core has reached with its last request.
    pub(super) fn reached(&self) -> Vec<String> {
        let is_reached = |queue: &Arc<Queue>| *queue.is_reached.lock() == Some(true);
        let reached =
            self.targets.iter().filter(|target| target.queues.lock().values().any(is_reached));
        reached.map(|target| target.config.url.clone()).collect()
    }

    /// The URLs of the Alertmanagers that have no address, or for all of whose addresses alerts
    /// wait in vain.
    pub(super) fn unreachable(&self) -> Vec<String> {
        let is_stuck = |queue: &Arc<Queue>| {
            *queue.is_reached.lock() == Some(false) && !queue.waiting.lock().is_empty()
        };
        let stuck =
            self.targets.iter().filter(|target| target.queues.lock().values().all(is_stuck));
        stuck.map(|target| target.config.url.clone()).collect()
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
            let request = queue.waiting.lock().peek(if is_webhook { 1 } else { usize::MAX });
            let Some(request) = request else {
                queue.filled.notified().await;
                continue;
            };
            let list =
                request.alerts.iter().map(|(.., alert)| &**alert).collect::<Vec<_>>().join(",");
            let body = if is_webhook { list } else { format!("[{list}]") };
            let roles = request.roles.clone();
            let may_send = Box::pin(async move {
                let checks: Vec<_> = roles.iter().map(|role| role.is_held()).collect();
                !join_all(checks).await.contains(&false)
            });
            let outcome = self.config.client.post(address, body.into(), may_send).await;
            // The next evaluator sends the alerts of a tenant that has moved.
            if request.roles.iter().any(|role| role.has_ended()) {
                continue;
            }
            let is_unavailable = matches!(outcome, Outcome::Unavailable { .. });
            *queue.is_reached.lock() = Some(!is_unavailable);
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
            counter.add(request.alerts.len() as u64);
            queue.waiting.lock().remove(&request);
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

#[cfg(test)]
#[path = "alertmanagers_test.rs"]
mod tests;
