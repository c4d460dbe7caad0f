//! Names the labels that account for a change, in exact counts.

use std::collections::BTreeMap;
use std::fmt;

use futures::future::try_join;
use serde::Serialize;
use tributary_model::{Family, Labels, Naming, PEER_KIND};
use tributary_query::source::{Grouping, SourceError};
use tributary_query::{HistogramSeries, HistogramSum};
use tributary_reader::VERSION;
use tributary_runtime::off_runtime;
use tributary_time::Millis;
use ts_rs::TS;

use crate::change::{ChangeKind, STEP};
use crate::reader::{FAILED, Period, Reader, Scope};
use crate::scan::{self, Found, Label, Row};
use crate::statistics::Share;
use crate::subject::Slice;
use crate::text;
use crate::totals::Compared;

/// The number of failure outcomes, such as status codes or exception types, that the search for a
/// cause tells apart. All less frequent ones count as one outcome without labels.
const MAX_OUTCOMES: usize = 8;
/// The factor by which instance labels have to beat span labels to be named as the cause of a
/// change. Both are compared by the share of failed or slow requests among the requests that they
/// select.
const CLEARER: f64 = 1.3;
/// The share of requests from which on a version, or the labels of a cause, count as covering
/// nearly all of them.
pub(crate) const NEARLY_ALL: f64 = 0.8;
/// The minimum length of the earlier period with which a change in failures or latency is compared.
/// Between this and `MAX_EARLIER`, that period is as long as the change.
const MIN_EARLIER: Millis = Millis::from_mins(20);
/// The longest earlier period with which a change is compared.
const MAX_EARLIER: Millis = Millis::HOUR;
/// The round latencies that are tried as the bound above which a request counts as slow. Each value
/// is divided by 10 and multiplied by powers of ten, so 15 stands for 1.5 ms, 15 ms, 150 ms and so
/// on.
const ROUND_TENTHS: [f64; 6] = [10.0, 15.0, 20.0, 30.0, 50.0, 70.0];

/// The labels that account for a change in a service's failures, latency or traffic, found by
/// comparing the period of the change with an earlier one. `count` and `earlierCount` are the
/// failed or slow requests with these labels, or all requests with them for a change in traffic.
/// All times are in milliseconds.
#[derive(Debug, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    pub kind: ChangeKind,
    pub start: i64,
    pub end: i64,
    pub earlier_start: i64,
    pub earlier_end: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub slower_than_ms: Option<f64>,
    /// The labels that select the affected requests. There are none if the change is not limited to
    /// particular labels.
    pub labels: Labels,
    /// Further labels that all requests selected by `labels` have in common.
    pub implied: Labels,
    /// The labels that tell how the failed requests ended, such as a status code or an exception
    /// type.
    pub outcome: Labels,
    /// The part of the whole change that the cause accounts for.
    pub share: f64,
    pub count: f64,
    pub requests: f64,
    pub earlier_count: f64,
    pub earlier_requests: f64,
    /// For a change in latency, the mean duration of the requests selected by `labels`.
    /// `earlierMeanMs` is their mean in the earlier period. If the labels did not occur then, it is
    /// the earlier mean of their operation, or else of all requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub mean_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub earlier_mean_ms: Option<f64>,
    /// Whether the counts are estimated from sampled spans.
    pub is_estimated: bool,
    /// The operation, if all requests that were searched have the same one.
    #[serde(skip)]
    pub(crate) only_operation: Option<String>,
    /// The version that has come with the change, and has nearly all failed or slow requests.
    #[serde(skip)]
    pub(crate) new_version: Option<String>,
    /// The labels as an incident's text names them. It is empty if there are none.
    #[serde(skip)]
    pub(crate) selection: String,
    /// A description of the cause as a sentence.
    pub text: String,
}

/// The input of a search for the labels that account for a change: the kind of change, its period,
/// and the earlier period to compare it with.
#[derive(Clone, Copy)]
pub struct Question {
    pub(crate) kind: ChangeKind,
    pub(crate) now: Period,
    pub(crate) earlier: Period,
    /// The share of the counted requests whose spans were seen. It is below 1 behind a sampler.
    pub(crate) seen_share: f64,
}

/// The requests of one period by label set. The keys omit the labels that tell how a request ended,
/// such as its status code.
type Table = BTreeMap<Labels, Requests>;

/// The requests with one label set in one period.
#[derive(Default)]
struct Requests {
    total: f64,
    /// The sum of the requests' durations. It is read only for changes of latency.
    sum_ms: f64,
    /// The number of failed or slow requests, by the labels of their outcome.
    counted: BTreeMap<Labels, f64>,
}

/// Reads the numbers of requests and failures in a period, for each label set.
async fn count_failures(
    reader: &Reader<'_>,
    scope: &Scope,
    period: Period,
) -> Result<Table, SourceError> {
    let naming = reader.naming;
    let mut table = Table::new();
    let grouping = Grouping::Without(vec![naming.service.clone()]);
    for (labels, counts) in reader.count(scope, grouping, period, period.length()).await? {
        if counts[0] > 0.0 {
            let (own, outcome) = split(&labels, naming);
            let requests = table.entry(own).or_default();
            requests.total += counts[0];
            if labels.get(&naming.status) == Some(FAILED) {
                *requests.counted.entry(outcome).or_default() += counts[0];
            }
        }
    }
    Ok(table)
}

/// Counts the requests of series that have a single step, and those slower than `bound_ms`.
fn count_slow(reader: &Reader<'_>, all_series: &[HistogramSeries], bound_ms: f64) -> Table {
    let mut table = Table::new();
    for series in all_series.iter().filter(|series| series.calls[0] > 0.0) {
        let calls = series.calls[0];
        // A period that is shorter than a rollup has only a share of its histogram.
        let slower = series.map_total(|histogram| {
            reader.slower(histogram, (bound_ms * 1e6).round() as u64) * (calls / histogram.calls())
        });
        let requests = table.entry(split(&series.labels, reader.naming).0).or_default();
        requests.total += calls;
        requests.sum_ms += series.sums[0] * reader.unit_ms();
        *requests.counted.entry(Labels::default()).or_default() += slower.round();
    }
    table
}

/// Chooses the latency above which a request counts as slow: the round value at which the share of
/// slower requests has risen most significantly. `periods` has the series of the change, and then
/// those of the earlier period.
fn separating_bound_ms(reader: &Reader<'_>, periods: [&[HistogramSeries]; 2]) -> f64 {
    let sums = periods.map(|period_series| {
        let mut sum = HistogramSum::default();
        for series in period_series {
            sum.add(series);
        }
        sum
    });
    let score = |bound_ms: f64| {
        let [now, earlier] = sums.each_ref().map(|sum| Share {
            count: reader.slower(sum.histogram(), (bound_ms * 1e6).round() as u64),
            total: sum.histogram().calls(),
        });
        now.exceeds(earlier, 1.0)
    };
    let bounds_ms =
        (0..7).flat_map(|power| ROUND_TENTHS.map(|tenths| tenths * 10f64.powi(power) / 10.0));
    bounds_ms.max_by(|a, b| score(*a).total_cmp(&score(*b))).unwrap_or_default()
}

/// Splits a label set into the labels that a request has from its start, and those that tell how it
/// ended (its outcome). An outcome cannot be a cause: all requests with the status code 500 fail,
/// now as before, so their error rate says nothing.
fn split(labels: &Labels, naming: &Naming) -> (Labels, Labels) {
    let labels = labels.iter().filter(|(name, _)| *name != naming.status);
    let (outcome, own): (Vec<_>, Vec<_>) = labels.partition(|(name, _)| is_outcome(name));
    (Labels::from_pairs(own), Labels::from_pairs(outcome))
}

fn is_outcome(label: &str) -> bool {
    ["status_code", "status_message", "error_type", "exception_type"]
        .iter()
        .any(|end| label.ends_with(end))
}

impl Question {
    /// Creates the question that compares the period of a change, `now`, with the time just before
    /// it. `totals` give the share of the requests whose spans were seen despite sampling.
    pub(crate) fn for_change(kind: ChangeKind, mut now: Period, totals: Compared) -> Self {
        let mut length = now.length().clamp(MIN_EARLIER, MAX_EARLIER);
        let mut seen_share = totals.now.seen_share();
        let kind = if kind == ChangeKind::Stopped { ChangeKind::Traffic } else { kind };
        if kind == ChangeKind::Traffic {
            length = now.length().min(MAX_EARLIER);
            now.end = now.start + length;
        } else if kind == ChangeKind::Failures {
            seen_share = totals.now.seen_share_of_failures();
        }
        // The change may have begun in the step before its first one.
        let end = now.start - STEP;
        Question { kind, now, earlier: Period { start: end - length, end }, seen_share }
    }

    /// Finds the labels that account for a change in a service's requests. It searches the span
    /// labels and, except for a change in traffic, the instance labels, which win only if they
    /// single out the affected requests more clearly.
    pub(crate) async fn ask_service(
        self,
        reader: &Reader<'_>,
        service: &str,
        slice: &Slice,
    ) -> Result<Option<Cause>, SourceError> {
        let scope =
            |family| Scope::requests(family).with(&reader.naming.service, service).within(slice);
        let span_cause = self.ask(reader, &scope(Family::Spans)).await?;
        if self.kind == ChangeKind::Traffic {
            return Ok(span_cause);
        }
        let affected = |cause: &Cause| cause.count / cause.requests;
        let is_clearer = |cause: &Cause| {
            !cause.labels.is_empty()
                && span_cause
                    .as_ref()
                    .is_none_or(|other| affected(cause) > CLEARER * affected(other))
        };
        Ok(self.ask(reader, &scope(Family::Instances)).await?.filter(is_clearer).or(span_cause))
    }

    pub(crate) async fn ask(
        self,
        reader: &Reader<'_>,
        scope: &Scope,
    ) -> Result<Option<Cause>, SourceError> {
        if self.kind != ChangeKind::Slow {
            let read = |period| count_failures(reader, scope, period);
            let (now, earlier) = try_join(read(self.now), read(self.earlier)).await?;
            // The search takes seconds for a service with very many groups.
            return Ok(off_runtime(|| self.answer([&now, &earlier], None, reader.naming)));
        }
        let read = |period: Period| {
            let grouping = Grouping::Without(vec![reader.naming.service.clone()]);
            reader.latencies(scope, grouping, period, period.length())
        };
        let (now, earlier) = try_join(read(self.now), read(self.earlier)).await?;
        Ok(off_runtime(|| {
            let bound_ms = separating_bound_ms(reader, [&now, &earlier]);
            let tables = [now, earlier].map(|series| count_slow(reader, &series, bound_ms));
            self.answer(tables.each_ref(), Some(bound_ms), reader.naming)
        }))
    }

    fn answer(
        self,
        [now, earlier]: [&Table; 2],
        slower_than_ms: Option<f64>,
        naming: &Naming,
    ) -> Option<Cause> {
        let is_traffic = self.kind == ChangeKind::Traffic;
        let outcomes = if is_traffic { vec![Labels::default()] } else { frequent_outcomes(now) };
        let share = |requests: Option<&Requests>, outcome: &Labels| {
            let Some(Requests { total, counted, .. }) = requests else { return Share::default() };
            let belongs = |(own, _): &(&Labels, _)| {
                *own == outcome || (outcome.is_empty() && !outcomes.contains(own))
            };
            let count = counted.iter().filter(belongs).fold(0.0, |sum, (_, count)| sum + count);
            Share { count: if is_traffic { *total } else { count }, total: *total }
        };
        let mut rows = Vec::new();
        for labels in now.keys().chain(earlier.keys().filter(|labels| !now.contains_key(labels))) {
            for outcome in &outcomes {
                let [now, earlier] = [now, earlier].map(|table| share(table.get(labels), outcome));
                rows.push(Row { labels, outcome, now, earlier, expected: 0.0 });
            }
        }
        let seen = |Share { count, total }| Share {
            count: count * self.seen_share,
            total: total * self.seen_share,
        };
        let mut seen: Vec<_> = rows
            .iter()
            .map(|row| Row { now: seen(row.now), earlier: seen(row.earlier), ..*row })
            .collect();
        let found = if is_traffic {
            let has_dropped =
                rows.iter().map(|row| row.now.count - row.earlier.count).sum::<f64>() < 0.0;
            for row in &mut seen {
                if has_dropped {
                    std::mem::swap(&mut row.now, &mut row.earlier);
                }
                row.expected = row.earlier.count;
            }
            scan::higher_count(&seen, &naming.span_name)
        } else {
            scan::higher_share(&mut seen, &naming.span_name)?
        };
        let mut cause = self.cause(&rows, found);
        cause.slower_than_ms = slower_than_ms;
        cause.selection = selection(&cause, naming);
        cause.text = cause.to_string();
        cause.new_version = new_version(now, earlier);
        let mut operations = now.keys().filter_map(|labels| labels.get(&naming.span_name));
        cause.only_operation = operations
            .next()
            .filter(|first| operations.all(|other| other == *first))
            .map(Into::into);
        if self.kind == ChangeKind::Slow {
            let mut operation = Labels::from_pairs(cause.labels.iter().chain(cause.implied.iter()));
            operation.retain(|name| name == naming.span_name);
            cause.mean_ms = mean_ms(now, &cause.labels);
            cause.earlier_mean_ms = [&cause.labels, &operation, &Labels::default()]
                .into_iter()
                .find_map(|labels| mean_ms(earlier, labels));
        }
        Some(cause)
    }

    fn cause(self, rows: &[Row<'_>], Found { labels, implied, share }: Found<'_>) -> Cause {
        let is_selected = |row: &&Row<'_>| labels.iter().all(|label| row.has(*label));
        let mut now = Share::default();
        let mut earlier = Share::default();
        let mut previous = None;
        for row in rows.iter().filter(is_selected) {
            now.count += row.now.count;
            earlier.count += row.earlier.count;
            // The rows of all outcomes follow each other, and have the same requests.
            if previous.replace(row.labels) != Some(row.labels) {
                now.total += row.now.total;
                earlier.total += row.earlier.total;
            }
        }
        let part = |labels: &[Label<'_>], wants_outcome| {
            Labels::from_pairs(
                labels.iter().copied().filter(|(name, _)| is_outcome(name) == wants_outcome),
            )
        };
        Cause {
            kind: self.kind,
            start: self.now.start.as_ms(),
            end: self.now.end.as_ms(),
            earlier_start: self.earlier.start.as_ms(),
            earlier_end: self.earlier.end.as_ms(),
            slower_than_ms: None,
            labels: part(&labels, false),
            implied: part(&implied, false),
            outcome: part(&[labels, implied].concat(), true),
            share,
            count: now.count,
            requests: now.total,
            earlier_count: earlier.count,
            earlier_requests: earlier.total,
            only_operation: None,
            new_version: None,
            mean_ms: None,
            earlier_mean_ms: None,
            is_estimated: self.seen_share < 1.0,
            selection: String::new(),
            text: String::new(),
        }
    }
}

/// Returns the service version that has nearly all failed or slow requests now, and had few
/// requests earlier. The label search (`scan`) cannot find a version that has taken over all
/// requests, since its label selects no subset of them.
fn new_version(now: &Table, earlier: &Table) -> Option<String> {
    let mut counted = BTreeMap::<Option<&str>, f64>::new();
    for (labels, requests) in now {
        *counted.entry(labels.get(VERSION)).or_default() += requests.counted.values().sum::<f64>();
    }
    let total: f64 = counted.values().sum();
    let (version, _) = counted.into_iter().find(|(_, count)| *count > NEARLY_ALL * total)?;
    let others = earlier.iter().filter(|(labels, _)| labels.get(VERSION) != version);
    let with_other_versions: f64 = others.map(|(_, requests)| requests.total).sum();
    let before: f64 = earlier.values().map(|requests| requests.total).sum();
    if with_other_versions > NEARLY_ALL * before { version.map(Into::into) } else { None }
}

/// Describes the requests of a cause for an incident's text, as in `` `Charge` with version="2" ``.
fn selection(cause: &Cause, naming: &Naming) -> String {
    let mut labels = Labels::from_pairs(cause.labels.iter().chain(cause.implied.iter()));
    labels.retain(|name| ![&*naming.kind, PEER_KIND].contains(&name));
    let operation = labels.remove(&naming.span_name).map(|operation| format!("`{operation}`"));
    match (operation, text::labels([&labels])) {
        (operation, labels) if labels.is_empty() => operation.unwrap_or_default(),
        (operation, labels) => format!("{} with {labels}", operation.as_deref().unwrap_or("those")),
    }
}

/// The mean duration of the requests that have all of `labels`. `None` if there are none.
fn mean_ms(table: &Table, labels: &Labels) -> Option<f64> {
    let mut sum_ms = 0.0;
    let mut total = 0.0;
    for (own, requests) in table {
        if labels.iter().all(|(name, value)| own.get(name) == Some(value)) {
            sum_ms += requests.sum_ms;
            total += requests.total;
        }
    }
    (total > 0.0).then(|| sum_ms / total)
}

fn frequent_outcomes(table: &Table) -> Vec<Labels> {
    let mut counts = BTreeMap::<&Labels, f64>::new();
    for (outcome, count) in table.values().flat_map(|requests| &requests.counted) {
        *counts.entry(outcome).or_default() += count;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    let mut outcomes: Vec<_> =
        counts.iter().take(MAX_OUTCOMES).map(|(outcome, _)| (*outcome).clone()).collect();
    if counts.len() > MAX_OUTCOMES && !outcomes.contains(&Labels::default()) {
        outcomes.push(Labels::default());
    }
    outcomes
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.kind, self.slower_than_ms) {
            (ChangeKind::Failures, _) => "additional failures".into(),
            (_, Some(bound_ms)) => {
                format!("additional requests above {}", text::duration(bound_ms))
            }
            _ if self.requests < self.earlier_requests => "missing requests".into(),
            _ => "additional requests".to_owned(),
        };
        let labels = text::labels([&self.labels, &self.implied, &self.outcome]);
        match (self.labels.is_empty() && self.implied.is_empty(), self.outcome.is_empty()) {
            (true, true) => write!(f, "No label explains the {what}: ")?,
            (true, false) => write!(f, "No label explains the {what}, which have {labels}: ")?,
            (false, _) => write!(f, "{:.0} % of the {what}: {labels}: ", 100.0 * self.share)?,
        }
        let [count, requests, earlier_count, earlier_requests] =
            [self.count, self.requests, self.earlier_count, self.earlier_requests].map(text::count);
        if self.is_estimated {
            f.write_str("about ")?;
        }
        match self.kind {
            ChangeKind::Failures | ChangeKind::Slow if self.earlier_requests == 0.0 => {
                write!(f, "{count} of {requests} requests. Earlier, none had these labels")
            }
            ChangeKind::Failures | ChangeKind::Slow => {
                write!(
                    f,
                    "{count} of {requests} requests, compared with {earlier_count} of {earlier_requests}"
                )
            }
            ChangeKind::Traffic | ChangeKind::Stopped => {
                write!(f, "{requests} requests, compared with {earlier_requests}")
            }
        }
    }
}

#[cfg(test)]
#[path = "causes_test.rs"]
mod tests;
