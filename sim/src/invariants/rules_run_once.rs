//! Whichever cores have evaluated the rules, every timestamp is recorded with its value, `for` has
//! counted on, and no alert is sent as firing after it was sent as resolved.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::Value;
use tributary_core::CoreHandle;
use tributary_model::{Tenant, rfc3339};
use tributary_query::parse_selector;
use tributary_query::source::{Selection, SeriesSource};
use tributary_rules::{AlertmanagerClient, AlertmanagerTarget};
use tributary_runtime::{Cause, Outcome};
use tributary_time::{Millis, Timestamp};

use super::{Violation, violated};
use crate::clock::now;

const NAME: &str = "rules are evaluated once";

/// The rule file that the cores evaluate during faults. The group `second` reads the results of the
/// group `first`. The alert's condition holds for the first 14 of every 20 seconds.
pub(crate) const RULES: &str = "groups:
- { name: second, interval: 2s, rules: [{ record: copy, expr: clock }, { alert: Tide, expr: copy % 20 < 14, for: 6s }] }
- { name: first, interval: 2s, rules: [{ record: clock, expr: vector(time()) }] }";
const TIDE: &str = "Tide";
const INTERVAL: Millis = Millis::from_secs(2);
const PERIOD: Millis = Millis::from_secs(20);
const FIRING: Range<Millis> = Millis::from_secs(6)..Millis::from_secs(14);
/// The Alertmanager loses its response whenever it has received a multiple of this many alerts.
const LOSES_RESPONSE_EVERY: usize = 3;

/// A simulated Alertmanager, which keeps the alerts in the order of their arrival.
#[derive(Clone, Default)]
pub(crate) struct SimAlertmanager {
    received: Arc<Mutex<Vec<ReceivedAlert>>>,
    unreachable_from: Arc<Mutex<Option<String>>>,
    /// The name of the node that has this client.
    sender: String,
}

#[derive(Clone)]
pub(super) struct ReceivedAlert {
    pub(super) name: String,
    tenant: String,
    pub(super) service: String,
    pub(super) starts: Timestamp,
    pub(super) ends: Timestamp,
    pub(super) is_resolved: bool,
    pub(super) is_past: bool,
    pub(super) received_at: Timestamp,
}

impl SimAlertmanager {
    /// Whether an Alertmanager with the right time would show an alert as active now.
    pub(crate) fn is_firing(&self, name: &str) -> bool {
        let received = self.received.lock();
        let latest = received.iter().rfind(|alert| alert.name == name);
        latest.is_some_and(|alert| (alert.starts..alert.ends).contains(&now()))
    }

    pub(super) fn received(&self) -> Vec<ReceivedAlert> {
        self.received.lock().clone()
    }

    pub(crate) fn has_received(&self, name: &str) -> bool {
        self.received.lock().iter().any(|alert| alert.name == name)
    }

    /// Whether an alert of a tenant's `RULES` was received that began in the period before a time, or
    /// later.
    pub(crate) fn has_tide_near(&self, tenant: &Tenant, time: Timestamp) -> bool {
        let received = self.received.lock();
        let mut own = received.iter().filter(|alert| alert.tenant == tenant.as_str());
        own.any(|alert| alert.name == TIDE && alert.starts > time - PERIOD)
    }

    pub(crate) fn set_unreachable_from(&self, node: Option<&str>) {
        *self.unreachable_from.lock() = node.map(Into::into);
    }

    pub(crate) fn target(&self, sender: &str) -> AlertmanagerTarget {
        AlertmanagerTarget {
            is_webhook: false,
            url: "http://alertmanager:9093".into(),
            tenants: Vec::new(),
            client: Arc::new(SimAlertmanager { sender: sender.into(), ..self.clone() }),
        }
    }
}

#[async_trait]
impl AlertmanagerClient for SimAlertmanager {
    async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![SocketAddr::from((Ipv4Addr::LOCALHOST, 9093))])
    }

    async fn post(
        &self,
        _: SocketAddr,
        body: Bytes,
        may_send: BoxFuture<'static, bool>,
    ) -> Outcome {
        if !may_send.await || self.unreachable_from.lock().as_ref() == Some(&self.sender) {
            return Outcome::unavailable(Cause::Connection, "the body was not sent");
        }
        let mut received = self.received.lock();
        for alert in serde_json::from_slice::<Vec<Value>>(&body).expect("a list of alerts") {
            let time =
                |field: &str| alert[field].as_str().and_then(rfc3339::parse).expect("a time");
            let label = |name: &str| alert["labels"][name].as_str();
            received.push(ReceivedAlert {
                name: label("alertname").expect("a name").into(),
                tenant: label("tenant").unwrap_or("default").into(),
                service: label("service_name").unwrap_or_default().into(),
                starts: time("startsAt"),
                ends: time("endsAt"),
                is_resolved: time("endsAt") <= now(),
                is_past: label("past").is_some(),
                received_at: now(),
            });
        }
        if received.len().is_multiple_of(LOSES_RESPONSE_EVERY) {
            Outcome::unavailable(Cause::Connection, "the response is lost")
        } else {
            Outcome::accepted()
        }
    }
}

/// One of the tenants that have [`RULES`] as their own.
pub(crate) fn team(number: usize) -> Tenant {
    Tenant::new(&format!("team-{number}")).expect("it is valid")
}

/// The samples that the rule `clock` records after the beginning of a period.
pub(super) fn clock_samples(
    period: &RangeInclusive<Timestamp>,
) -> impl Iterator<Item = (Timestamp, f64)> + use<> {
    let before = period.start().floor(INTERVAL);
    let times = (1..=(*period.end() - before) / INTERVAL).map(move |step| before + step * INTERVAL);
    times.map(|time| (time, time.as_secs() as f64))
}

/// Checks the recorded samples and the delivered alerts of a tenant's [`RULES`] in a period. The
/// rules must have been evaluated for some time before it.
pub(crate) async fn rules_run_once(
    core: CoreHandle,
    tenant: Tenant,
    delivered: SimAlertmanager,
    period: RangeInclusive<Timestamp>,
) -> Result<(), Violation> {
    let clock = clock_samples(&period);
    let firing = clock_samples(&period)
        .filter(|(time, _)| FIRING.contains(&time.offset_in(PERIOD)))
        .map(|(time, _)| (time, 1.0));
    let (from, to) = period.into_inner();
    for (selector, expected) in
        [("copy", clock.collect::<Vec<_>>()), ("ALERTS{alertstate='firing'}", firing.collect())]
    {
        let matchers = parse_selector(selector).expect("valid");
        let found = match core
            .series
            .query(Default::default())
            .select(&Selection { tenant: tenant.clone(), matchers, start: from, end: to })
            .await
        {
            Ok(found) => found.series,
            Err(error) => return violated(NAME, format!("{selector} cannot be read: {error}")),
        };
        let points = found
            .iter()
            .flat_map(|series| series.times.iter().copied().zip(series.values.iter().copied()));
        let points: Vec<_> = points.filter(|(_, value)| !value.is_nan()).collect();
        if let Some(at) = (0..=expected.len()).find(|at| points.get(*at) != expected.get(*at)) {
            return violated(
                NAME,
                format!(
                    "{selector} of {tenant} has {:?} instead of {:?}",
                    points.get(at),
                    expected.get(at)
                ),
            );
        }
    }
    let mut resolved = BTreeMap::new();
    let delivered = delivered.received.lock();
    // The cluster sends alerts of its own, such as the one about a site that is cut off.
    let tides =
        delivered.iter().filter(|alert| alert.name == TIDE && alert.tenant == tenant.as_str());
    for ReceivedAlert { starts, ends, is_resolved, .. } in tides {
        let was_resolved = resolved.insert(*starts, *is_resolved).unwrap_or(false);
        // A slow rule group leaves out timestamps. The samples rule that out only up to `to`.
        let due_end = *starts + FIRING.end - FIRING.start;
        let has_its_times = (starts.offset_in(PERIOD) == FIRING.start || *starts > to)
            && (!is_resolved || *ends == due_end || due_end > to);
        if *starts > from && (!has_its_times || was_resolved && !is_resolved) {
            return violated(
                NAME,
                format!(
                    "an alert from {starts:?} to {ends:?} was sent; resolved before: {was_resolved}"
                ),
            );
        }
    }
    match resolved.last_key_value() {
        Some((starts, _)) if *starts > to - PERIOD => Ok(()),
        last => violated(NAME, format!("the last alert that was sent is {last:?}, at {to:?}")),
    }
}
