//! Runs a scan, and returns the instructions that finish its partial results.
//!
//! ```text
//! samples ─function─▶ ∪ rows of series ─aggregation─▶ ∪ partial rows ─merge─▶ statistic
//!                                              fine histograms ─merge─▶ statistic ─▶ ∪
//! ```

use std::collections::{BTreeMap, HashSet};

use tracing::{Instrument, debug_span};
use tributary_model::{Labels, Tenant};
use tributary_time::{Millis, Timestamp};

use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::{Frame, Instruction, KeyOf, Meter, Operand, SelectorRanges, prepare};
use crate::fine::{HistogramSeries, Statistic};
use crate::holds::Holds;
use crate::plan::{Matching, Op, RangeFunction, Scan, SetOp};
use crate::report::TARGET;
use crate::scan::{Computation, Output, ScanRequest, ScanResult, Stage};
use crate::source::{AggregateOp, AggregatedSeries, Aggregation, Series, SeriesSource};
use crate::steps::Steps;

pub(crate) struct Fetcher<'a> {
    pub(crate) source: &'a dyn SeriesSource,
    pub(crate) tenant: &'a Tenant,
    pub(crate) meter: &'a Meter,
    pub(crate) holds: &'a Holds,
    pub(crate) scan: &'a Scan,
    pub(crate) steps: Steps,
    pub(crate) lookback: Millis,
    /// Whether evaluation times are moved back to complete data.
    pub(crate) only_complete: bool,
    pub(crate) notes: Annotations,
}

impl Fetcher<'_> {
    /// What the scan asks of the source.
    pub(crate) fn request(&self) -> ScanRequest {
        let mut request = self.scan.request(self.tenant, self.steps, self.lookback);
        request.computation.options.only_complete = self.only_complete;
        request.computation.options.held_at = self.holds.held_at(self.scan);
        request
    }

    pub(crate) async fn fetch(&mut self) -> Result<Vec<Instruction>, Error> {
        let scan = self.scan;
        let request = self.request();
        let span = debug_span!(target: TARGET, "select", selector = %scan, scan = scan.number);
        let result = self.source.scan(&request).instrument(span.clone()).await?;
        if result.has_deltas() {
            self.holds.note_deltas(scan);
        }
        match scan.statistic {
            Some(statistic) => self.statistic(request, result, statistic).instrument(span).await,
            None => self.finish(&request.computation, result),
        }
    }

    /// Returns the instructions that compute a quantile or fraction from the result of a scan.
    ///
    /// A result series is computed from its fine buckets at the steps at which only span metrics
    /// contribute to it. At the steps at which other series contribute too, it is computed from the
    /// classic buckets of all of them.
    async fn statistic(
        &mut self,
        mut request: ScanRequest,
        mut result: ScanResult,
        statistic: Statistic,
    ) -> Result<Vec<Instruction>, Error> {
        let mut fine = std::mem::take(&mut result.statistics);
        fine.push(self.merged(std::mem::take(&mut result.histograms), statistic).await?);
        let fine = self.frame(fine)?;
        let has_others = !result.samples.series.is_empty()
            || result.rows.iter().any(|rows| !rows.labels.is_empty());
        let others = self.finish(&request.computation, result)?;
        if fine.rows() == 0 {
            return Ok(from_classic_buckets(statistic, others));
        }
        let mut program = vec![Instruction::rows(Operand::Vector(fine))];
        if has_others {
            self.notes.classic_buckets_beside_stored();
            request.computation.options.output = Output::Values;
            let all_series = self.source.scan(&request).await?;
            let set = |op, ignored| Op::Set { op, matching: Matching::Ignoring(ignored) }.into();
            program.extend(others);
            program.push(set(SetOp::Unless, vec!["le".into()]));
            program.extend(from_classic_buckets(
                statistic,
                self.finish(&request.computation, all_series)?,
            ));
            program.push(set(SetOp::Or, Vec::new()));
        }
        Ok(program)
    }

    /// Adds up the fine histograms that belong to the same result series, and computes the quantile
    /// or fraction of each sum.
    async fn merged(
        &self,
        histograms: Vec<HistogramSeries>,
        statistic: Statistic,
    ) -> Result<AggregatedSeries, Error> {
        let by = self.scan.aggregation.as_ref();
        let key = by.map_or(KeyOf::AllBut(&[]), |by| KeyOf::from(&by.grouping));
        let mut outputs = BTreeMap::<Labels, Vec<_>>::new();
        for histogram in histograms {
            let labels = Labels::from_pairs(key.key(&histogram.labels));
            outputs.entry(labels).or_default().push(histogram);
        }
        let steps = self.scan.steps(self.steps).count();
        self.meter.check_capacity(outputs.len().saturating_mul(steps))?;
        let mut rows = AggregatedSeries::default();
        for (labels, parts) in outputs {
            rows.labels.push(labels);
            rows.values.extend(HistogramSeries::statistic_of_sum(&parts, steps, statistic));
            rows.present.extend((0..steps).map(|step| parts.iter().any(|part| part.present[step])));
            tokio::task::yield_now().await;
        }
        Ok(rows)
    }

    /// Returns the instructions that apply the parts of the scan's function and aggregation that
    /// the source has not computed.
    fn finish(
        &mut self,
        computation: &Computation,
        ScanResult { mut samples, mut rows, rollups, .. }: ScanResult,
    ) -> Result<Vec<Instruction>, Error> {
        self.notes.add_source(&mut samples.warnings, &mut samples.infos);
        for part in &mut rows {
            self.notes.add_source(&mut part.warnings, &mut part.infos);
        }
        rows.retain(|part| !part.labels.is_empty());
        if let ([], [only]) = (&samples.series[..], &mut rows[..])
            && only.stage == Stage::Final
        {
            if computation.drops_name() {
                only.drop_name();
            }
            return Ok(vec![Instruction::rows(self.operand(std::mem::take(only))?)]);
        }
        self.meter.take_read(samples.series.iter().map(Series::size).sum())?;
        let mut samples = prepare(samples.series, !self.only_complete, &mut self.notes)?;
        for complete_to in samples.iter_mut().filter_map(|series| series.complete_to.as_mut()) {
            *complete_to = computation.options.held_at.unwrap_or(Timestamp::MAX).min(*complete_to);
        }
        let is_aggregated = |part: &AggregatedSeries| {
            computation.aggregation.is_some() && part.stage != Stage::Series
        };
        let (partial, series_rows): (Vec<_>, Vec<_>) = rows.into_iter().partition(is_aggregated);
        let mut series_rows = self.frame(series_rows)?;
        if !samples.is_empty() {
            let computed: HashSet<_> = series_rows.labels.iter().collect();
            for hidden in samples.extract_if(.., |series| computed.contains(&series.labels)) {
                self.notes.hidden_series(&hidden.labels);
            }
        }
        let mut ranges = SelectorRanges::for_scan(self.scan, self.steps, self.lookback);
        // A range selector alone shows the samples as they are.
        if self.scan.range.is_none() || computation.function.is_some() {
            ranges.rollups = rollups;
        }
        let function = computation.function;
        let mut program = vec![Instruction::Function { series: samples.into(), ranges, function }];
        if series_rows.rows() > 0 {
            if computation.drops_name() {
                series_rows = series_rows.without_names_strict()?;
            }
            program.extend([Instruction::rows(Operand::Vector(series_rows)), Instruction::Union]);
        }
        let Some(aggregation) = computation.aggregation.clone() else { return Ok(program) };
        program.push(Op::Aggregate(aggregation.clone()).into());
        if !partial.is_empty() {
            // No two parts have an average for the same output.
            let op = if aggregation.op == AggregateOp::Count {
                AggregateOp::Sum
            } else {
                aggregation.op
            };
            let merge = Aggregation { op, ..aggregation };
            program.push(Instruction::rows(Operand::Vector(self.frame(partial)?)));
            program.push(Instruction::Merge(merge));
        }
        Ok(program)
    }

    /// Joins the rows of all parts of a scan's result into one frame.
    fn frame(&mut self, parts: Vec<AggregatedSeries>) -> Result<Frame, Error> {
        let mut frame = Frame::empty(self.steps.count());
        for part in parts {
            frame.append(self.operand(part)?.into_frame(self.meter)?);
        }
        Ok(frame)
    }

    fn operand(&mut self, mut rows: AggregatedSeries) -> Result<Operand, Error> {
        self.notes.add_source(&mut rows.warnings, &mut rows.infos);
        if self.scan.function.is_some_and(RangeFunction::expects_counter)
            && !rows.labels.is_empty()
            && rows.natives.is_empty()
        {
            self.notes.check_counter_name(&rows.metric);
        }
        let steps = self.steps.count();
        if self.scan.steps(self.steps).count() < steps {
            self.meter.check_capacity(rows.values.len().saturating_mul(steps))?;
            rows.repeat(steps);
        }
        Operand::from_source(rows, steps, self.meter)
    }
}

/// Returns the instructions that compute a statistic of classic histograms. `buckets` are the
/// instructions that compute those histograms.
fn from_classic_buckets(statistic: Statistic, buckets: Vec<Instruction>) -> Vec<Instruction> {
    let (parameters, op) = match statistic {
        Statistic::Quantile(quantile) => (vec![quantile], Op::HistogramQuantile),
        Statistic::Fraction(lower, upper) => (vec![lower, upper], Op::HistogramFraction),
    };
    let parameters = parameters.into_iter().map(|value| Op::Number(value).into());
    parameters.chain(buckets).chain([op.into()]).collect()
}
