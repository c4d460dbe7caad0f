//! Aggregation pushdown: computes `rate`, `increase`, the values of counters, and aggregations of
//! them, for all data that is stored as deltas. It makes no series for the groups that it reads
//! (decision 0074).
//!
//! ```text
//! selector ─▶ parts ─planner─▶ aggregates or label sets ─▶ members of each output ─▶ units
//!                                                                                      │ windows
//!   series ◀─finish─ sums of an output ◀─┬─────────────────────────────────── Adder ◀──┘
//!                                        └── the encoded sums of other cores
//! ```
//!
//! Windows are added as integers, and only the sums of an output become floats. So the result does
//! not depend on the order of the windows, nor on whether the edges or the store have added some of
//! them up before.

mod adder;
mod deleted;
mod floats;
mod histograms;
mod job;
mod members;
mod needed_windows;
mod output_index;
mod output_sums;
mod planner;
mod reader;
mod reason;
mod rebucketing;
mod request;
mod shared_ranges;
mod step_ranges;
mod table;
mod top_k;
mod units;

use tributary_model::{Family, METRIC_NAME, Metric, Naming};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;

pub(super) use self::adder::Findings;
pub(super) use self::deleted::DeletedServices;
pub(super) use self::job::PartialSums;
pub(super) use self::reader::{NodeSums, SumsReader, sums_for_other};
pub(super) use self::reason::NeedsLabelSets;
pub(super) use self::request::{Content, Origin, SumsRequest, Target};
pub(super) use self::shared_ranges::SharedRanges;
use super::SpanSeries;
use super::requested_series::RequestedSeries;
use crate::fine::{FineHistograms, Pack, StepSums};
use crate::scan::{Output, ScanResult, Stage, TopK};
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, Grouping, SourceError,
};

/// Some of the series that a selector matches, which one request adds up. Most selectors have only
/// one part.
#[derive(Clone, Debug, PartialEq)]
enum Part {
    Metric(Family, Metric),
    AttributeSums,
    OtlpDeltas,
    ServiceGraph,
}

impl SpanSeries {
    pub(super) async fn read_aggregate(
        &self,
        request: &AggregateRequest,
        top_k: Option<TopK>,
    ) -> Result<AggregatedSeries, SourceError> {
        let mut reader = SumsReader::open(self, request).await?;
        let parts = self.parts(&request.matchers);
        // Only then is each output one series of the result.
        if let [Part::Metric(_, metric)] = parts[..]
            && !matches!(metric, Metric::Buckets | Metric::Native)
            && exact_name(&request.matchers).is_some()
        {
            reader.top_k = top_k;
        }
        let mut answer = match reader.aggregated(request, &parts).await? {
            Some(answer) => answer,
            None => {
                let request = AggregateRequest { aggregation: None, ..request.clone() };
                let mut all = AggregatedSeries { stage: Stage::Series, ..Default::default() };
                for part in &parts {
                    all.append(reader.read(&request, part).await?, request.steps.count());
                    self.options.check_points(all.values.len())?;
                }
                all
            }
        };
        answer.metric = exact_name(&request.matchers).unwrap_or_default().to_owned();
        let (warnings, infos) = reader.into_notes();
        answer.warnings.extend(warnings);
        answer.infos.extend(infos);
        Ok(answer)
    }

    pub(super) async fn read_fine_histograms(
        &self,
        request: &AggregateRequest,
        pack: Pack,
    ) -> Result<FineHistograms, SourceError> {
        let Some(request) = whole_histogram_request(request, &self.options.naming) else {
            return Err(SourceError::Store("only a span latency has fine buckets".into()));
        };
        let mut reader = SumsReader::open(self, &request).await?;
        // These callers only need the spans, so the hour before the first range is not read.
        reader.reading.idle = Millis::ZERO;
        let series = reader.histograms(request, Target::Named, pack).await?;
        let bounds_ns = reader.reading.bounds_ns.to_vec();
        let has_exact_bounds = !reader.findings.has_other_bounds;
        let (warnings, infos) = reader.into_notes();
        Ok(FineHistograms { series, bounds_ns, has_exact_bounds, warnings, infos })
    }

    /// Returns the fine histograms, or their statistic if that is the output. `None` if the request
    /// selects any other deltas than one latency of spans.
    pub(super) async fn read_fine_buckets(
        &self,
        request: &AggregateRequest,
        output: Output,
    ) -> Result<Option<ScanResult>, SourceError> {
        let Some(of_buckets) = whole_histogram_request(request, &self.options.naming) else {
            return Ok(None);
        };
        let mut reader = SumsReader::open(self, request).await?;
        if self.parts(&request.matchers).contains(&Part::OtlpDeltas) {
            let matchers = request.matchers.clone();
            let of_others = AggregateRequest { matchers, ..of_buckets.clone() };
            if !reader.otlp_deltas(of_others).await?.labels.is_empty() {
                return Ok(None);
            }
        }
        let mut result = ScanResult::default();
        if let Output::Statistic(statistic) = output {
            result.statistics.push(reader.statistic(of_buckets, statistic).await?);
        } else {
            result.histograms =
                reader.histograms(of_buckets, Target::Named, StepSums::packed).await?;
        }
        (result.samples.warnings, result.samples.infos) = reader.into_notes();
        Ok(Some(result))
    }

    /// Whether the values of the selected counters can be computed here. Those of histograms need
    /// their series.
    pub(super) fn adds_up_counters(&self, matchers: &[Matcher]) -> bool {
        let named = exact_name(matchers).and_then(|name| self.options.naming.parse(name));
        named.is_some_and(|(_, metric)| metric != Metric::Native)
    }

    fn parts(&self, matchers: &[Matcher]) -> Vec<Part> {
        let requested = RequestedSeries::of(matchers, &self.options.naming);
        let mut parts = Vec::new();
        for family in Family::BUILT_IN {
            parts.extend(requested.metrics(&family).map(|of| Part::Metric(family.clone(), of)));
        }
        if requested.may_have_sums() {
            parts.push(Part::AttributeSums);
        }
        // OTLP metrics must leave the built-in names to the spans.
        if !requested.names_built_in_metric() {
            parts.push(Part::OtlpDeltas);
        }
        if self.selects_service_graph(matchers) {
            parts.push(Part::ServiceGraph);
        }
        parts
    }
}

impl SumsReader<'_> {
    /// Applies the request's aggregation, or keeps the series of one metric apart. Returns `None`
    /// if several parts have series, which the engine then has to combine.
    async fn aggregated(
        &mut self,
        request: &AggregateRequest,
        parts: &[Part],
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let of_series = AggregateRequest { aggregation: None, ..request.clone() };
        if request.aggregation.is_none() && exact_name(&request.matchers).is_none() {
            return Ok(None);
        }
        let mut answer = AggregatedSeries::default();
        for part in parts {
            let can_aggregate = request.aggregation.as_ref().is_none_or(|by| part.can_apply(by));
            let found = self.read(if can_aggregate { request } else { &of_series }, part).await?;
            if found.labels.is_empty() {
                answer.warnings.extend(found.warnings);
            } else if answer.labels.is_empty() {
                let stage = if can_aggregate { Stage::Final } else { Stage::Series };
                answer = AggregatedSeries { stage, ..found };
            } else {
                return Ok(None);
            }
        }
        Ok(Some(answer))
    }

    async fn read(
        &mut self,
        request: &AggregateRequest,
        part: &Part,
    ) -> Result<AggregatedSeries, SourceError> {
        match part {
            Part::Metric(family, metric) => {
                let request = with_name(request, self.reading.naming.metric(family, *metric));
                if *metric == Metric::Native {
                    Box::pin(self.native_histograms(request)).await
                } else {
                    Box::pin(self.floats(request, Target::Named)).await
                }
            }
            Part::AttributeSums => {
                Box::pin(self.floats(request.clone(), Target::AttributeSums)).await
            }
            Part::OtlpDeltas if request.function.is_latest() => {
                Box::pin(self.floats(request.clone(), Target::OtlpDeltas)).await
            }
            Part::OtlpDeltas => Box::pin(self.otlp_deltas(request.clone())).await,
            Part::ServiceGraph => Box::pin(self.source.service_graph_sums(request)).await,
        }
    }
}

impl Part {
    /// Histograms can only be added, and the service graph has labels that no group has.
    fn can_apply(&self, Aggregation { op, grouping }: &Aggregation) -> bool {
        match self {
            Part::Metric(_, Metric::Native) | Part::OtlpDeltas => *op == AggregateOp::Sum,
            Part::Metric(..) | Part::AttributeSums => true,
            Part::ServiceGraph => *op == AggregateOp::Sum && matches!(grouping, Grouping::By(_)),
        }
    }
}

/// The request for the fine buckets of the one latency histogram that `request` selects. The
/// average of histograms has the same shape as their sum.
fn whole_histogram_request(
    request: &AggregateRequest,
    naming: &Naming,
) -> Option<AggregateRequest> {
    let requested = RequestedSeries::of(&request.matchers, naming);
    let (family, metric) = requested.only_metric()?;
    if !requested.is_whole_histogram() || request.function.is_latest() {
        return None;
    }
    let grouping = match &request.aggregation {
        Some(aggregation) => aggregation.grouping.clone(),
        None => Grouping::Without(Vec::new()),
    };
    let aggregation = Some(Aggregation { op: AggregateOp::Sum, grouping });
    Some(AggregateRequest { aggregation, ..with_name(request, naming.metric(&family, metric)) })
}

/// The request for only one of the metrics that `request` selects.
fn with_name(request: &AggregateRequest, name: String) -> AggregateRequest {
    let mut request = request.clone();
    request.matchers.retain(|matcher| matcher.name() != METRIC_NAME);
    request.matchers.extend(Matcher::new(METRIC_NAME, MatchOp::Equal, name));
    request
}

pub(super) fn exact_name(matchers: &[Matcher]) -> Option<&str> {
    let is_name = |one: &&Matcher| one.name() == METRIC_NAME && one.op() == MatchOp::Equal;
    matchers.iter().find(is_name).map(Matcher::value)
}
