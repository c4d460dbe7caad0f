//! The incidents, all services, and the calls between them.

use futures::future::BoxFuture;
use serde::{Serialize, Serializer};
use tributary_model::Family;
use tributary_proto::DAY_MS;
use tributary_query::source::SourceError;
use tributary_store::MatchOp;
use ts_rs::TS;

use crate::change::{Change, ChangeKind, Detector, MISSED_COUNT};
use crate::graph::{Call, CallSummary, Graph, Observed};
use crate::graph_reader::read_graph;
use crate::history::{HOUR_MS, History};
use crate::incident::{Incident, incidents};
use crate::reader::{Period, Reader, Scope, by};

/// A service that had requests in fewer hours of the last day is a job, for which silence is usual.
const HOURS_OF_A_SERVICE: usize = 6;
/// The number of silent services whose last minute is looked up. For the others the hour has to do.
const MAX_LOOKUPS: usize = 20;

#[derive(Debug, Serialize, TS)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    pub start: i64,
    pub end: i64,
    pub step: i64,
    /// How far back the earlier period is. `None` if there is no older data.
    pub offset: Option<i64>,
    pub complete_to: i64,
    pub incidents: Vec<Incident>,
    /// Those with a change come first.
    pub services: Vec<Service>,
    pub calls: Vec<CallSummary>,
}

#[derive(Debug, Serialize, TS)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    pub service: String,
    pub requests: f64,
    /// The number of spans from which the requests were counted. It is less than that of the
    /// requests if they were sampled.
    pub seen_spans: f64,
    pub failures: f64,
    pub p95_ms: Option<f64>,
    /// The requests in each step, their failures, and their mean duration.
    #[ts(as = "Vec<f64>")]
    pub counts: Vec<Count>,
    #[ts(as = "Vec<f64>")]
    pub failure_counts: Vec<Count>,
    pub means_ms: Vec<Option<f64>>,
    pub last_seen: i64,
    pub changes: Vec<Change>,
}

/// A number of requests. A whole one is written without a fraction, which is shorter and takes less
/// time at both ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Count(pub f64);

/// With a service, the overview has only its incidents, and the services and calls around it and
/// them. All times are in milliseconds.
pub fn overview<'a>(
    reader: &'a Reader<'a>,
    service: Option<&'a str>,
    period: Period,
) -> BoxFuture<'a, Result<Overview, SourceError>> {
    Box::pin(async move {
        let graph = read_graph(reader, service, period, None).await?;
        let timeline = graph.timeline;
        let mut services = silent_services(reader, &graph, service).await?;
        for (name, Observed { now, changes, .. }) in &graph.services {
            services.push(Service::new(
                name.clone(),
                now,
                timeline.time_ms(now.active().end),
                changes.clone(),
            ));
        }
        let weight = |service: &Service| {
            let goes_on = |change: &&Change| change.until_ms.is_none();
            let score = |change: &Change| {
                if change.kind == ChangeKind::Traffic { change.score.ln() } else { change.score }
            };
            let is_stopped =
                service.changes.iter().any(|change| change.kind == ChangeKind::Stopped);
            (
                is_stopped,
                service.changes.iter().filter(goes_on).map(score).sum::<f64>() as u64,
                service.changes.len(),
            )
        };
        services.sort_by(|a, b| weight(b).cmp(&weight(a)).then_with(|| a.service.cmp(&b.service)));
        let Period { start_ms: start, end_ms: end } = timeline.period;
        let complete_to = timeline.time_ms(timeline.complete);
        let incidents = incidents(reader, &graph, |incident| {
            service.is_none_or(|service| incident.involves(service))
        })
        .await?;
        let calls = graph.calls.iter().map(Call::summary).collect();
        Ok(Overview {
            start,
            end,
            step: timeline.step_ms,
            offset: graph.offset_ms,
            complete_to,
            incidents,
            services,
            calls,
        })
    })
}

impl Service {
    fn new(service: String, history: &History, last_seen: i64, changes: Vec<Change>) -> Self {
        let [requests, failures] = [&history.requests, &history.failures]
            .map(|counts| counts.iter().fold(0.0, |sum, count| sum + count));
        let p95_ms = history.p95_ms;
        let [counts, failure_counts] = [&history.requests, &history.failures]
            .map(|counts| counts.iter().copied().map(Count).collect());
        let seen_spans = (requests * (1.0 - history.unseen)).round();
        // The rounding keeps the response short.
        let mean_ms = |(sum_ms, count): (&f64, &f64)| {
            (*count > 0.0).then(|| (sum_ms / count * 1e3).round() / 1e3)
        };
        let means_ms = history.sums_ms.iter().zip(&history.requests).map(mean_ms).collect();
        Service {
            service,
            requests,
            seen_spans,
            failures,
            p95_ms,
            counts,
            failure_counts,
            means_ms,
            last_seen,
            changes,
        }
    }
}

impl Serialize for Count {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let whole = self.0 as u32;
        if f64::from(whole) == self.0 {
            whole.serialize(serializer)
        } else {
            self.0.serialize(serializer)
        }
    }
}

/// The services that stopped within a day before the period, or only one of them.
async fn silent_services(
    reader: &Reader<'_>,
    graph: &Graph,
    only: Option<&str>,
) -> Result<Vec<Service>, SourceError> {
    let Graph { timeline, offset_ms, services: now, former_services, .. } = graph;
    let is_active = only.is_some_and(|only| now.contains_key(only));
    if is_active || timeline.period.length_ms() > DAY_MS || timeline.complete == 0 {
        return Ok(Vec::new());
    }
    let service = &*reader.naming.service;
    let start_ms = timeline.period.start_ms;
    let end_ms = (start_ms + HOUR_MS - 1).div_euclid(HOUR_MS) * HOUR_MS;
    let days = Period { start_ms: end_ms - 2 * DAY_MS, end_ms };
    let nothing = History::empty(timeline.steps());
    let all = Scope::requests(Family::Spans);
    let others = match only {
        Some(only) => all.with(service, only),
        None => all.with_any(service, MatchOp::NotRegex, now.keys()),
    };
    let mut silent = Vec::new();
    for (labels, mut before) in reader.count(&others, by(&[service]), days, HOUR_MS).await? {
        let requests = before.split_off(24);
        let paused_yesterday = requests[0] == 0.0 && before.iter().any(|requests| *requests > 0.0);
        let name = reader.service_of(&labels);
        let hours = History { requests, ..History::default() };
        let active_hours = hours.requests.iter().filter(|requests| **requests > 0.0).count();
        let is_usual = offset_ms.is_some_and(|offset_ms| offset_ms >= DAY_MS)
            && !former_services.contains(&name)
            && active_hours < HOURS_OF_A_SERVICE;
        if now.contains_key(&name) || active_hours == 0 || is_usual || paused_yesterday {
            continue;
        }
        let end_ms = end_ms - DAY_MS + hours.active().end as i64 * HOUR_MS;
        let mut since_ms = end_ms.min(start_ms);
        if silent.len() < MAX_LOOKUPS {
            let hour = Period { start_ms: end_ms - HOUR_MS, end_ms };
            for (_, requests) in
                reader.count(&all.with(service, &name), by(&[]), hour, 60_000).await?
            {
                since_ms = hour.start_ms
                    + History { requests, ..History::default() }.active().end as i64 * 60_000;
            }
        }
        let usual = hours.requests.iter().sum::<f64>() / (active_hours * 3600) as f64;
        let kind = ChangeKind::Stopped;
        let score = usual * timeline.seconds(&(0..timeline.complete));
        let detector = Detector { timeline: *timeline, now: &nothing, earlier: None };
        let change = Change {
            since_ms,
            ..detector.change(kind, &(0..timeline.complete), false, [0.0, usual], score)
        };
        // A service with a request now and then has not stopped.
        let changes = Vec::from_iter((score >= MISSED_COUNT).then_some(change));
        silent.push(Service::new(name, &nothing, since_ms, changes));
    }
    Ok(silent)
}
