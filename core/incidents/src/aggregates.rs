//! The interface through which incidents are searched, and its implementation for the shards.

use std::collections::BTreeSet;

use async_trait::async_trait;
use tributary_model::{Family, PEER, PEER_KIND, PeerKind, SpanKind};
use tributary_query::source::SourceError;
use tributary_query::{HistogramSeries, Steps};
use tributary_reader::{Callees, Node};
use tributary_selection::MatchOp;
use tributary_time::{Millis, Timestamp};

use crate::causes::{Cause, Question};
use crate::reader::{FAILED, Period, Reader, Scope, by};
use crate::subject::{ENVIRONMENTS, REGION, Slice, Subject, Target};
use crate::totals::Totals;

/// The limit for the service names that `Names` remembers. Above it, the names of services that
/// have no requests at present are forgotten.
const MAX_SERVICES: usize = 10_000;

/// The source of a tenant's request and call counts. Tests and benchmarks implement it with
/// generated counts, to examine weeks within minutes.
#[async_trait]
pub trait Aggregates: Sync {
    /// Reads the request totals that `query` asks for, and passes each row of the result to
    /// `visit`. Several rows may have the same service or calls, environment and region, so the
    /// caller has to add them up.
    async fn read(
        &self,
        query: Query<'_>,
        names: &mut Names,
        visit: &mut (dyn for<'r> FnMut(Row<'r>) + Send),
    ) -> Result<(), SourceError>;

    /// Counts the requests of all services in each step. The period is a whole number of steps.
    async fn requests(&self, period: Period, step: Millis) -> Result<Vec<f64>, SourceError>;

    /// Searches for the labels that account for a change in a service or in its calls, such as one
    /// operation or one version.
    async fn cause(
        &self,
        _subject: &Subject,
        _question: Question,
        _names: &Names,
    ) -> Result<Option<Cause>, SourceError> {
        Ok(None)
    }
}

/// A read of request totals for `steps` time ranges. Each has the length `range`, and they begin
/// `step` apart, the first at `start`.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    pub targets: Targets<'a>,
    pub start: Timestamp,
    pub steps: usize,
    pub step: Millis,
    pub range: Millis,
}

/// The services and calls that a [`Query`] reads.
#[derive(Clone, Copy, Debug)]
pub enum Targets<'a> {
    All,
    /// All services, and the calls to databases, queues and models, whose names are stable over
    /// days.
    Lasting,
    /// A single service, or the calls from one caller to one callee. The sums of squared latencies
    /// and of their logarithms need not be right in the result.
    One(&'a Target),
}

/// One row of the result of a [`Query`]: the totals of a service, or of the calls between two
/// nodes, in one environment and region, step by step.
pub struct Row<'a> {
    /// The environment and the region of the row. Neither is `None`.
    pub slice: &'a Slice,
    pub target: &'a Target,
    /// The index and the totals of each step that has requests, in ascending order. The totals have
    /// no duration.
    pub steps: &'a [(usize, Totals)],
}

/// A cache of the known services and of the service behind each called address. Reads fill it, and
/// use it to name the callees of calls.
#[derive(Default)]
pub struct Names {
    callees: Callees,
    /// The start of the hour for which `callees` was last read in full. The names of later pods
    /// have been added since.
    hour: Option<Timestamp>,
    services: BTreeSet<String>,
}

/// Converts latency histogram series to `Totals` for each step. It reuses its buffers between
/// series.
#[derive(Default)]
pub(crate) struct TotalsReader<'a> {
    /// The bucket bounds of the series that was converted last.
    bounds: &'a [f64],
    /// For each bucket of `bounds`, the totals of one request in that bucket.
    bucket_totals: Vec<Totals>,
    steps: Vec<(usize, Totals)>,
}

#[async_trait]
impl Aggregates for Reader<'_> {
    async fn read(
        &self,
        query: Query<'_>,
        names: &mut Names,
        visit: &mut (dyn for<'r> FnMut(Row<'r>) + Send),
    ) -> Result<(), SourceError> {
        let service = &self.naming.service;
        let requests = Scope::requests(Family::Spans);
        let calls = Scope::new(Family::Dependencies);
        let scopes = match query.targets {
            Targets::All => vec![requests, calls],
            Targets::Lasting => {
                vec![requests, calls.with_pattern(PEER_KIND, MatchOp::NotEqual, String::new())]
            }
            Targets::One(Target::Service(name)) => vec![requests.with(service, name)],
            Targets::One(Target::Calls { caller, callee }) => {
                vec![self.calls_between(caller, callee, names)]
            }
        };
        for scope in scopes {
            let scope_series = self.read_scope(&scope, query).await?;
            if !scope.has_calls() {
                if names.services.len() > MAX_SERVICES && matches!(query.targets, Targets::All) {
                    names.services.clear();
                }
                names
                    .services
                    .extend(scope_series.iter().map(|series| self.service_of(&series.labels)));
            } else if matches!(query.targets, Targets::All) {
                names.learn(self, &scope_series, query).await?;
            }
            let mut totals = TotalsReader::default();
            for series in &scope_series {
                let target = if scope.has_calls() {
                    let is_service = |name: &str| names.services.contains(name);
                    let [caller, callee] = nodes(self, &names.callees, series, is_service);
                    Target::Calls { caller, callee }
                } else {
                    Target::Service(self.service_of(&series.labels))
                };
                if !matches!(query.targets, Targets::One(wanted) if *wanted != target) {
                    let steps = totals.steps(self, series);
                    visit(Row {
                        slice: &Slice::from_labels(&series.labels),
                        target: &target,
                        steps,
                    });
                }
            }
        }
        Ok(())
    }

    async fn requests(&self, period: Period, step: Millis) -> Result<Vec<f64>, SourceError> {
        let mut found = self.count(&Scope::requests(Family::Spans), by(&[]), period, step).await?;
        Ok(found.pop().map(|(_, counts)| counts).unwrap_or_default())
    }

    async fn cause(
        &self,
        Subject { slice, target }: &Subject,
        question: Question,
        names: &Names,
    ) -> Result<Option<Cause>, SourceError> {
        let Target::Calls { caller, callee } = target else {
            return question.ask_service(self, target.service(), slice).await;
        };
        question.ask(self, &self.calls_between(caller, callee, names).within(slice)).await
    }
}

impl Reader<'_> {
    /// The scope that selects the calls from `caller` to `callee`. Calls from a queue are counted
    /// in the spans of its consumer.
    fn calls_between(&self, caller: &Node, callee: &Node, names: &Names) -> Scope {
        let is_consumed = caller.kind != PeerKind::Service;
        let (service, peer) = if is_consumed { (callee, caller) } else { (caller, callee) };
        let op = if is_consumed { MatchOp::Regex } else { MatchOp::NotRegex };
        let peers = names.callees.peer_pattern(&BTreeSet::from([peer.name.clone()]));
        Scope::new(Family::Dependencies)
            .with(&self.naming.service, &service.name)
            .with_any(&self.naming.kind, op, [SpanKind::Consumer.name()])
            .with_pattern(PEER, MatchOp::Regex, peers)
    }

    async fn read_scope(
        &self,
        scope: &Scope,
        Query { targets, start, steps, step, range }: Query<'_>,
    ) -> Result<Vec<HistogramSeries>, SourceError> {
        let mut labels = vec![&*self.naming.service, &self.naming.status, REGION];
        labels.extend(ENVIRONMENTS);
        if scope.has_calls() {
            labels.extend([&*self.naming.kind, PEER, PEER_KIND]);
        }
        let first_end = start + range;
        let steps = Steps { start: first_end, end: first_end + (steps as i64 - 1) * step, step };
        let needs_buckets = !matches!(targets, Targets::One(_));
        self.histograms(scope, by(&labels), steps, range, needs_buckets).await
    }
}

impl Names {
    /// Learns which services are behind the addresses in `calls`. It reads all names once an hour,
    /// since addresses are reused. In between, it looks up only new addresses.
    async fn learn(
        &mut self,
        reader: &Reader<'_>,
        calls: &[HistogramSeries],
        query: Query<'_>,
    ) -> Result<(), SourceError> {
        let Reader { source, tenant, naming, .. } = *reader;
        let range = query.start..query.start + query.steps as i64 * query.step;
        let hour = Some(range.end.floor(Millis::HOUR));
        let addresses = calls.iter().filter(|series| series.labels.get(PEER_KIND).is_none());
        let addresses: BTreeSet<_> =
            addresses.filter_map(|series| series.labels.get(PEER)).collect();
        if addresses.is_empty() {
            return Ok(());
        }
        if self.hour == hour {
            return self.callees.add(source, tenant, naming, range, addresses).await;
        }
        self.callees = Callees::read(source, tenant, naming, range).await?;
        self.hour = hour;
        Ok(())
    }
}

impl<'a> TotalsReader<'a> {
    /// Converts a series to the index and the totals of each step that has requests. The requests
    /// of one series have either all failed or all succeeded.
    pub(crate) fn steps(
        &mut self,
        reader: &Reader<'_>,
        series: &'a HistogramSeries,
    ) -> &[(usize, Totals)] {
        let unit_ms = reader.unit_ms();
        if self.bucket_totals.is_empty() || !std::ptr::eq(self.bounds, series.bounds()) {
            self.bounds = series.bounds();
            // This is about the middle of each bucket.
            self.bucket_totals = self
                .bounds
                .iter()
                .chain(self.bounds.last())
                .map(|bound| Totals::uniform(1.0, 0.96 * bound * unit_ms, false))
                .collect();
        }
        let failed = f64::from(series.labels.get(&reader.naming.status) == Some(FAILED));
        self.steps.clear();
        let mut step = 0;
        series.each_step(|buckets| {
            let requests = series.calls[step];
            if requests > 0.0 {
                let spread: Totals = buckets
                    .iter()
                    .map(|(bucket, units)| self.bucket_totals[*bucket].scaled(*units as f64))
                    .sum();
                // If a step is shorter than a rollup, its requests are a share of the histogram.
                let spread = spread.scaled(requests / spread.requests.max(1.0));
                let seen = series.seen[step];
                let sum_ms = series.sums[step] * unit_ms;
                let failures = failed * requests;
                let seen_failures = failed * seen;
                let totals = Totals { requests, failures, seen, seen_failures, sum_ms, ..spread };
                self.steps.push((step, totals));
            }
            step += 1;
        });
        &self.steps
    }
}

/// Returns the caller and the callee of a series of calls. Each name stands for only one node of
/// the call graph, so a known service stays a service even if a span calls it a database.
pub(crate) fn nodes(
    reader: &Reader<'_>,
    callees: &Callees,
    series: &HistogramSeries,
    is_service: impl Fn(&str) -> bool,
) -> [Node; 2] {
    callees.ends(&series.labels, reader.naming).map(|node| {
        if node.kind != PeerKind::Service && is_service(&node.name) {
            Node { kind: PeerKind::Service, ..node }
        } else {
            node
        }
    })
}
