//! All services with their counts, the calls between them, and the recorded incidents.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, try_join};
use serde::{Serialize, Serializer};
use tributary_model::{Family, PEER, PEER_KIND, PeerKind};
use tributary_query::source::SourceError;
use tributary_query::{HistogramSeries, HistogramSum};
use tributary_reader::{Callees, Node};
use tributary_runtime::off_runtime;
use tributary_selection::MatchOp;
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use crate::aggregates::nodes;
use crate::change::ChangeKind;
use crate::incident::{ChangeSummary, Incident, Record};
use crate::reader::{FAILED, Period, Reader, Scope, by};
use crate::subject::{ENVIRONMENTS, REGION};
use crate::timeline::Timeline;

pub struct OverviewRequest<'a> {
    pub period: Period,
    /// If set, limits the overview to this service, its incidents, and the calls from and to it.
    pub service: Option<&'a str>,
    /// Whether to include the calls between services, which take much longer to read than the
    /// services.
    pub has_calls: bool,
    /// All incident records of the tenant.
    pub records: &'a [Record],
}

/// The services, the calls between them and the incidents in a time range. All times are in
/// milliseconds.
#[derive(Debug, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    pub start: i64,
    pub end: i64,
    pub step: i64,
    pub complete_to: i64,
    /// The incidents that overlap the time range: ongoing ones first, and then by their impact.
    pub incidents: Vec<Incident>,
    /// The services. Those with a detected change come first.
    pub services: Vec<Service>,
    pub calls: Vec<CallSummary>,
}

#[derive(Debug, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Service {
    pub service: String,
    pub requests: f64,
    /// The number of spans from which the requests were counted. It is less than that of the
    /// requests if they were sampled.
    pub seen_spans: f64,
    pub failures: f64,
    pub p95_ms: Option<f64>,
    /// The number of requests in each time step. `failureCounts` and `meansMs` have the failures
    /// and the mean duration for the same steps.
    #[ts(as = "Vec<f64>")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<f64>"))]
    pub counts: Vec<Count>,
    #[ts(as = "Vec<f64>")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<f64>"))]
    pub failure_counts: Vec<Count>,
    pub means_ms: Vec<Option<f64>>,
    pub changes: Vec<ChangeSummary>,
}

#[derive(Debug, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CallSummary {
    pub caller: String,
    pub callee: String,
    pub caller_kind: PeerKind,
    pub callee_kind: PeerKind,
    pub requests: f64,
    pub failures: f64,
    pub mean_ms: f64,
    /// The values of the label `peer` that these calls have.
    pub peers: BTreeSet<String>,
    pub changes: Vec<ChangeSummary>,
}

/// A number of requests. A whole number is serialized without a fraction, which is shorter, and
/// faster to write and to parse.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Count(pub f64);

/// The changes in a range, by their service and their callee. Among changes that differ only in
/// their region, only the largest is kept.
type Changes = BTreeMap<(String, Option<String>), Vec<ChangeSummary>>;

pub fn overview<'a>(
    reader: &'a Reader<'a>,
    request: OverviewRequest<'a>,
) -> BoxFuture<'a, Result<Overview, SourceError>> {
    Box::pin(async move {
        let OverviewRequest { period, service, has_calls, records } = request;
        let timeline = Timeline::covering(period, reader.complete_to);
        let calls = async {
            if has_calls {
                read_calls(reader, service, timeline.period).await
            } else {
                Ok(Default::default())
            }
        };
        let (requests, (calls, callees)) =
            try_join(Box::pin(read_requests(reader, service, timeline)), Box::pin(calls)).await?;
        let by_service = grouped(&requests, |series| reader.service_of(&series.labels));
        // Records know no other labels, so those select the incidents of their services.
        let is_slice_label = |label: &str| label == REGION || ENVIRONMENTS.contains(&label);
        let has_all_services = reader.matchers.iter().all(|matcher| is_slice_label(matcher.name()));
        let mut records = selected(records, reader, service, period);
        let mut stopped = BTreeSet::new();
        if !has_all_services {
            stopped = Box::pin(services_before_outages(reader, &records, period)).await?;
            let is_selected = |name| by_service.contains_key(name) || stopped.contains(name);
            records.retain(|record| record.incident.services.iter().any(is_selected));
        }
        let mut changes = changes(&records, reader, period);
        let mut services = off_runtime(|| {
            by_service
                .iter()
                .map(|(name, series)| Service::new(reader, name, series, timeline))
                .collect::<Vec<_>>()
        });
        let silent = changes.iter().filter(|((name, _), changes)| {
            (has_all_services || stopped.contains(name))
                && service.is_none_or(|service| service == name)
                && !by_service.contains_key(name)
                && changes.iter().any(|change| change.kind == ChangeKind::Stopped)
        });
        services.extend(silent.map(|((name, _), _)| Service::new(reader, name, &[], timeline)));
        for row in &mut services {
            row.changes = changes.remove(&(row.service.clone(), None)).unwrap_or_default();
        }
        let rank = |row: &Service| {
            let first = row.changes.first().map(|change| &change.incident);
            records
                .iter()
                .position(|record| Some(&record.incident.id) == first)
                .unwrap_or(usize::MAX)
        };
        services.sort_by_cached_key(|row| (rank(row), row.service.clone()));
        let calls = off_runtime(|| {
            let ends =
                |series: &_| nodes(reader, &callees, series, |name| by_service.contains_key(name));
            let mut by_ends = grouped(&calls, ends);
            // An address such as `localhost:8080` leads some callers to other services.
            by_ends.retain(|ends, _| {
                service.is_none_or(|own| ends.iter().any(|node| node.name == own))
            });
            by_ends
                .into_iter()
                .map(|(ends, series)| CallSummary::new(reader, ends, &series, &mut changes))
                .collect()
        });
        Ok(Overview {
            start: timeline.period.start.as_ms(),
            end: timeline.period.end.as_ms(),
            step: timeline.step.as_ms(),
            complete_to: timeline.time(timeline.complete).as_ms(),
            incidents: records.iter().map(|record| record.incident.clone()).collect(),
            services,
            calls,
        })
    })
}

/// Returns the services of the recorded outages whose series match the reader's matchers. It also
/// reads the hour before the outages, since a stopped service may have no series in `period`
/// itself.
async fn services_before_outages(
    reader: &Reader<'_>,
    records: &[&Record],
    period: Period,
) -> Result<BTreeSet<String>, SourceError> {
    let incidents = records.iter().map(|record| &record.incident);
    let outages: Vec<_> =
        incidents.filter(|incident| incident.kind == ChangeKind::Stopped).collect();
    let start = outages.iter().map(|outage| outage.since - Millis::HOUR).min();
    let Some(start) = start.filter(|start| *start < period.start) else {
        return Ok(BTreeSet::new());
    };
    let label = &reader.naming.service;
    let services = outages.iter().flat_map(|outage| &outage.services);
    let scope = Scope::requests(Family::Spans).with_any(label, MatchOp::Regex, services);
    let before = Period { start, ..period };
    let counts = reader.count(&scope, by(&[label]), before, before.length()).await?;
    Ok(counts.iter().map(|(labels, _)| reader.service_of(labels)).collect())
}

/// The records that overlap a period and match the reader's matchers and `node`, in display order.
pub(crate) fn selected<'a>(
    records: &'a [Record],
    reader: &Reader<'_>,
    node: Option<&str>,
    period: Period,
) -> Vec<&'a Record> {
    let mut selected: Vec<_> = records
        .iter()
        .filter(|record| {
            !record.is_withdrawn()
                && record.overlaps(period)
                && node.is_none_or(|node| record.involves(node))
                && record.is_selected(&reader.matchers)
        })
        .collect();
    selected.sort_by(|a, b| a.order(b));
    selected
}

pub(crate) fn changes(records: &[&Record], reader: &Reader<'_>, period: Period) -> Changes {
    let mut by_ends = Changes::new();
    let changes = records.iter().flat_map(|record| record.changes(&reader.matchers));
    for change in changes.filter(|change| change.overlaps(period)) {
        let own = by_ends.entry((change.service.clone(), change.callee.clone())).or_default();
        let is_alike = |other: &ChangeSummary| {
            other.kind == change.kind
                && other.overlaps(Period {
                    start: change.since,
                    end: change.until.unwrap_or(Timestamp::MAX),
                })
        };
        if !own.iter().any(is_alike) {
            own.push(change);
        }
    }
    by_ends
}

/// Reads the requests in each step by service and status. The histogram buckets are right only when
/// summed over all steps.
pub(crate) async fn read_requests(
    reader: &Reader<'_>,
    service: Option<&str>,
    timeline: Timeline,
) -> Result<Vec<HistogramSeries>, SourceError> {
    let all_requests = Scope::requests(Family::Spans);
    let scope = all_requests.with_any(&reader.naming.service, MatchOp::Regex, service);
    let grouping = by(&[&reader.naming.service, &reader.naming.status]);
    reader.total_latencies(&scope, grouping, timeline.period, timeline.step).await
}

/// Reads the calls between services and their dependencies in a period, and the names of the
/// callees. With a `node`, the result may be limited to the calls from and to it.
async fn read_calls(
    reader: &Reader<'_>,
    node: Option<&str>,
    period: Period,
) -> Result<(Vec<HistogramSeries>, Callees), SourceError> {
    let naming = reader.naming;
    let read = async |scope: Scope| {
        let grouping = by(&[&naming.service, &naming.kind, &naming.status, PEER, PEER_KIND]);
        reader.total_latencies(&scope, grouping, period, period.length()).await
    };
    let all_calls = Scope::new(Family::Dependencies);
    let own = all_calls.with_any(&naming.service, MatchOp::Regex, node);
    let callees = Callees::read(reader.source, reader.tenant, naming, period.start..period.end);
    let (mut calls, callees) = try_join(read(own), callees).await?;
    reader.warn(callees.warnings.clone());
    if let Some(node) = node {
        let peers = callees.peer_pattern(&BTreeSet::from([node.to_owned()]));
        let others = all_calls.with_pattern(&naming.service, MatchOp::NotEqual, node.into());
        calls.extend(read(others.with_pattern(PEER, MatchOp::Regex, peers)).await?);
    }
    Ok((calls, callees))
}

impl Service {
    fn new(
        reader: &Reader<'_>,
        service: &str,
        all_series: &[&HistogramSeries],
        timeline: Timeline,
    ) -> Self {
        let sums = |all_series: &[&HistogramSeries], column: fn(&HistogramSeries) -> &Vec<f64>| {
            let sum = |step| all_series.iter().fold(0.0, |sum, series| sum + column(series)[step]);
            (0..timeline.steps()).map(sum).collect::<Vec<_>>()
        };
        let total = |counts: &[f64]| counts.iter().fold(0.0, |sum, count| sum + count);
        let failed: Vec<_> =
            all_series.iter().copied().filter(|series| has_failed(reader, series)).collect();
        let counts = sums(all_series, |series| &series.calls);
        let failure_counts = sums(&failed, |series| &series.calls);
        // The rounding keeps the response short.
        let mean_ms = |(sum, count): (f64, &f64)| {
            (*count > 0.0).then(|| (sum * reader.unit_ms() / count * 1e3).round() / 1e3)
        };
        let mut histogram = HistogramSum::default();
        for series in all_series {
            histogram.add(series);
        }
        Service {
            service: service.into(),
            requests: total(&counts),
            seen_spans: total(&sums(all_series, |series| &series.seen)).round(),
            failures: total(&failure_counts),
            p95_ms: (!all_series.is_empty())
                .then(|| histogram.histogram().quantile(0.95) * reader.unit_ms()),
            means_ms: sums(all_series, |series| &series.sums)
                .into_iter()
                .zip(&counts)
                .map(mean_ms)
                .collect(),
            counts: counts.into_iter().map(Count).collect(),
            failure_counts: failure_counts.into_iter().map(Count).collect(),
            changes: Vec::new(),
        }
    }
}

impl CallSummary {
    fn new(
        reader: &Reader<'_>,
        [caller, callee]: [Node; 2],
        all_series: &[&HistogramSeries],
        changes: &mut Changes,
    ) -> Self {
        let requests: f64 = all_series.iter().map(|series| series.calls[0]).sum();
        let failed = all_series.iter().filter(|series| has_failed(reader, series));
        let key = (caller.name.clone(), Some(callee.name.clone()));
        CallSummary {
            caller: caller.name,
            callee: callee.name,
            caller_kind: caller.kind,
            callee_kind: callee.kind,
            requests,
            failures: failed.fold(0.0, |sum, series| sum + series.calls[0]),
            mean_ms: all_series.iter().map(|series| series.sums[0]).sum::<f64>() * reader.unit_ms()
                / requests,
            peers: all_series
                .iter()
                .map(|series| series.labels.get(PEER).unwrap_or_default().to_owned())
                .collect(),
            changes: changes.remove(&key).unwrap_or_default(),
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

fn has_failed(reader: &Reader<'_>, series: &HistogramSeries) -> bool {
    series.labels.get(&reader.naming.status) == Some(FAILED)
}

/// Groups the series that have requests by the key that `key_of` returns.
fn grouped<K: Ord>(
    all_series: &[HistogramSeries],
    key_of: impl Fn(&HistogramSeries) -> K,
) -> BTreeMap<K, Vec<&HistogramSeries>> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for series in all_series.iter().filter(|series| series.calls.iter().any(|calls| *calls > 0.0)) {
        groups.entry(key_of(series)).or_default().push(series);
    }
    groups
}
