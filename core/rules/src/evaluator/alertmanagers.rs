//! Delivers alerts to all Alertmanagers. Each address has a queue and a task of its own, so one that is down does not delay the others.
//!
//! A queue has only the latest notification of each alert. So an Alertmanager that comes back gets the present state.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::join_all;
use serde_json::json;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::{info, warn};
use tributary_config::Alertmanager;
use tributary_model::{Labels, rfc3339};
use tributary_proto::{Counter, Metric};
use tributary_rules::{External, Notification, Notifier, Role, query_link};

use super::client::{Client, Refused};
use super::lock;

/// The size of a queue, in bytes. While it is full, notifications of further alerts are dropped; each is repeated after a minute.
const MAX_QUEUE_BYTES: usize = 32 << 20;
/// A request has at least one alert, and no more than fit into so many bytes. Proxies often refuse more than 1 MiB.
const REQUEST_BYTES: usize = 512 << 10;
const RESOLVE_EVERY: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

pub(crate) struct Alertmanagers {
    external: External,
    targets: Vec<Arc<Target>>,
}

/// One entry of the configuration.
struct Target {
    client: Client,
    queues: Mutex<BTreeMap<SocketAddr, Arc<Queue>>>,
    sent: Counter,
    errors: Counter,
    dropped: Counter,
}

#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    filled: Notify,
}

#[derive(Default)]
struct Waiting {
    /// The role under which the alerts were evaluated.
    role: Option<Role>,
    /// The JSON of each alert, by its labels.
    alerts: BTreeMap<Labels, Arc<str>>,
    bytes: usize,
}

impl Alertmanagers {
    pub(crate) fn new(configured: &[Alertmanager], external: External) -> Result<Self> {
        let target = |config: &Alertmanager| {
            let client = Client::new(config.clone())
                .with_context(|| format!("the Alertmanager {}", config.url))?;
            let (queues, sent, errors, dropped) = Default::default();
            Ok(Arc::new(Target { client, queues, sent, errors, dropped }))
        };
        Ok(Alertmanagers {
            external,
            targets: configured.iter().map(target).collect::<Result<_>>()?,
        })
    }

    /// Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        join_all(self.targets.iter().cloned().map(Target::follow_addresses)).await;
        std::future::pending::<()>().await;
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        let of_target = |target: &Arc<Target>| {
            let labels = [("alertmanager", &*target.client.config.url)];
            [
                target.sent.labelled("tributary_notifications_sent_total", "Alerts that an Alertmanager has accepted.", &labels),
                target.errors.labelled("tributary_notifications_errors_total", "Attempts to reach an Alertmanager that failed.", &labels),
                target.dropped.labelled(
                    "tributary_notifications_dropped_total",
                    "Alerts that an Alertmanager has refused, or for which there was no address or no room in the queue.",
                    &labels,
                ),
            ]
        };
        self.targets.iter().flat_map(of_target).collect()
    }

    /// Returns the labels and the JSON of an alert.
    fn encode(&self, notification: &Notification) -> (Labels, Arc<str>) {
        let Notification { labels, annotations, starts_ms, ends_ms, query, .. } = notification;
        let labels = Labels::from_pairs(self.external.labels.iter().chain(labels.iter()));
        let alert = json!({
            "labels": labels,
            "annotations": annotations,
            "startsAt": rfc3339::format(*starts_ms),
            "endsAt": rfc3339::format(*ends_ms),
            "generatorURL": self.external.url.clone() + &query_link(query, true),
        });
        (labels, alert.to_string().into())
    }
}

impl Notifier for Alertmanagers {
    fn notify(&self, role: &Role, notifications: Vec<Notification>) {
        for notification in notifications.iter().filter(|_| !self.targets.is_empty()) {
            let (labels, alert) = self.encode(notification);
            for target in &self.targets {
                let (tenants, queues) = (&target.client.config.tenants, lock(&target.queues));
                if tenants.is_empty()
                    || tenants.iter().any(|tenant| tenant == notification.tenant.as_str())
                {
                    let full =
                        queues.values().filter(|queue| !queue.push(role, &labels, &alert)).count();
                    target.dropped.add(full as u64 + u64::from(queues.is_empty()));
                }
            }
        }
    }
}

impl Target {
    /// Keeps a task for each address of the name. While the name cannot be resolved, the addresses stay.
    async fn follow_addresses(self: Arc<Self>) {
        let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<SocketAddr, AbortHandle>::new());
        let mut is_failing = false;
        loop {
            let found = self.client.addresses().await;
            if let Ok(addresses) = &found {
                let mut queues = lock(&self.queues);
                queues.retain(|address, _| addresses.contains(address));
                running
                    .extract_if(.., |address, _| !addresses.contains(address))
                    .for_each(|(_, task)| task.abort());
                for address in addresses {
                    let queue = queues.entry(*address).or_default().clone();
                    running
                        .entry(*address)
                        .or_insert_with(|| tasks.spawn(self.clone().deliver(*address, queue)));
                }
            }
            self.report(found.map(drop), &mut is_failing, None);
            while tasks.try_join_next().is_some() {}
            sleep(if running.is_empty() { RETRY_PAUSE } else { RESOLVE_EVERY }).await;
        }
    }

    async fn deliver(self: Arc<Self>, address: SocketAddr, queue: Arc<Queue>) {
        let mut is_failing = false;
        loop {
            let Some((role, alerts)) = queue.peek() else {
                queue.filled.notified().await;
                continue;
            };
            let body =
                format!("[{}]", Vec::from_iter(alerts.iter().map(|(_, alert)| &**alert)).join(","));
            let held = role.clone();
            let outcome =
                self.client.post(address, body.into(), async move { held.is_held().await }).await;
            let outcome = if role.has_ended() { Ok(()) } else { outcome };
            let done = match &outcome {
                Ok(()) => Some(&self.sent),
                Err(error) if error.is::<Refused>() => Some(&self.dropped),
                Err(_) => None,
            };
            self.report(outcome, &mut is_failing, Some(address));
            match done {
                _ if role.has_ended() => queue.remove(&alerts),
                Some(counter) => {
                    counter.add(alerts.len() as u64);
                    queue.remove(&alerts);
                }
                None => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Counts each failure, and logs the first one of a series and its end.
    fn report(&self, outcome: Result<()>, is_failing: &mut bool, address: Option<SocketAddr>) {
        let (url, address) = (&self.client.config.url, address.map(tracing::field::display));
        self.errors.add(u64::from(outcome.is_err()));
        match (std::mem::replace(is_failing, outcome.is_err()), outcome) {
            (false, Err(error)) => {
                warn!(url, address, "alerts cannot be sent to an Alertmanager: {error:#}");
            }
            (true, Ok(())) => info!(url, address, "an Alertmanager can be reached again"),
            _ => {}
        }
    }
}

type Encoded = (Labels, Arc<str>);

impl Queue {
    /// Returns false if there is no room.
    fn push(&self, role: &Role, labels: &Labels, alert: &Arc<str>) -> bool {
        let mut waiting = lock(&self.waiting);
        if waiting.role.as_ref().is_none_or(Role::has_ended) {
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
    fn peek(&self) -> Option<(Role, Vec<Encoded>)> {
        let (waiting, mut bytes) = (lock(&self.waiting), 0);
        let alerts = waiting
            .alerts
            .iter()
            .take_while(|(_, alert)| {
                bytes += alert.len();
                bytes <= REQUEST_BYTES.max(alert.len())
            })
            .map(|(labels, alert)| (labels.clone(), alert.clone()));
        waiting.role.clone().filter(|_| !waiting.alerts.is_empty()).zip(Some(alerts.collect()))
    }

    /// Removes alerts, unless a newer notification has replaced them.
    fn remove(&self, alerts: &[Encoded]) {
        let mut waiting = lock(&self.waiting);
        for (labels, alert) in alerts {
            if waiting.alerts.get(labels).is_some_and(|latest| Arc::ptr_eq(latest, alert)) {
                waiting.alerts.remove(labels);
                waiting.bytes -= alert.len();
            }
        }
    }
}
