//! The engine: plans a query, fetches its series and evaluates it, within limits.
//!
//! All waiting happens here. Selections are fetched several at a time, evaluation yields to other
//! tasks after each portion, and the timeout covers both.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all};
use promql_parser::parser::Expr;
use promql_parser::parser::value::ValueType;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tracing::debug_span;
use tributary_model::Tenant;
use tributary_runtime::{Permit, Share};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use crate::annotations::Annotations;
use crate::answer::{QueryResult, RangeSeries, Sample, Value};
use crate::error::Error;
use crate::eval::{
    Evaluation, Frame, Instruction, KeyOf, Meter, Operand, Progress, Samples, SelectorRanges,
    is_stale, order, prepare, wrong_operands,
};
use crate::fetcher::Fetcher;
use crate::holds::Holds;
use crate::memory::MemoryCheck;
use crate::options::Options;
use crate::parse::parse;
use crate::parsed_query::ParsedQuery;
use crate::plan::{KeptFirst, Op, Plan, PlanStep, Root, Scan, compile};
use crate::report::TARGET;
use crate::source::{Grouping, MAX_HOLD, Selection, Series, SeriesSource};
use crate::steps::{MAX_DISTANCE, Steps};

/// Options that a client may set for one query.
#[derive(Clone, Copy, Debug, Default)]
pub struct Params {
    /// If true, each series is used up to its latest sample, even where data is still incomplete.
    pub latency_offset_zero: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Engine {
    options: Options,
}

impl Engine {
    pub fn new(options: Options) -> Self {
        Engine { options }
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the steps of the plan with which a query would run at these evaluation times.
    pub fn plan(&self, query: &str, steps: Steps) -> Result<Vec<PlanStep>, Error> {
        let mut described = Vec::new();
        self.build_plan(&parse(query)?, steps)?.describe(0, &mut described);
        Ok(described)
    }

    fn build_plan(&self, expr: &Expr, steps: Steps) -> Result<Plan, Error> {
        let mut plan = compile(expr, steps)?;
        plan.rewrite(&self.options);
        Ok(plan)
    }

    /// Evaluates an instant query.
    pub fn instant<'a>(
        &'a self,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        query: &'a str,
        time: Timestamp,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<QueryResult, Error>> {
        self.instant_parsed(source, tenant, query, None, time, params)
    }

    /// Evaluates an instant query. The text `query` is only parsed if `parsed` is `None`.
    pub fn instant_parsed<'a>(
        &'a self,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        query: &'a str,
        parsed: Option<&'a ParsedQuery>,
        time: Timestamp,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<QueryResult, Error>> {
        Box::pin(async move {
            let steps = Steps::instant(time);
            steps.check(self.options.max_points)?;
            let parsing = debug_span!(target: TARGET, "parse");
            let plan = match parsed {
                Some(ParsedQuery { tree, pinned }) => {
                    let mut plan = self.build_plan(tree, steps)?;
                    if let Some((selectors, time)) = pinned {
                        plan.pin(selectors, *time);
                    }
                    plan
                }
                None => self.build_plan(&parse(query)?, steps)?,
            };
            drop(parsing);
            let work = Work::new(&self.options, source, tenant, params, &plan, steps).await?;
            let (value, notes) = match &plan.root {
                Root::Text(text) => (Value::String(time, text.clone()), Annotations::default()),
                Root::Samples => {
                    let (program, notes) = work.in_time(work.fetch(&plan, steps)).await?;
                    (Value::Matrix(raw_samples(&program, &work.meter)?), notes)
                }
                Root::Program => {
                    let (result, notes) = work.in_time(work.run(&plan, steps)).await?;
                    let _sorting = debug_span!(target: TARGET, "sort");
                    let value = match result {
                        Operand::Scalar(values) => Value::Scalar(time, values[0]),
                        other => {
                            let frame = other.into_frame(&work.meter)?;
                            Value::Vector(vector(frame, time, plan.sorted_by.as_ref()))
                        }
                    };
                    (value, notes)
                }
            };
            Ok(work.answer(value, notes))
        })
    }

    /// Evaluates a range query.
    pub fn range<'a>(
        &'a self,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        query: &'a str,
        steps: Steps,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<QueryResult, Error>> {
        Box::pin(async move {
            steps.check(self.options.max_points)?;
            let parsing = debug_span!(target: TARGET, "parse");
            let expr = parse(query)?;
            match expr.value_type() {
                ValueType::Matrix => return Err(Error::RangeQueryType("range vector")),
                ValueType::String => return Err(Error::RangeQueryType("string")),
                ValueType::Scalar | ValueType::Vector => {}
            }
            let plan = self.build_plan(&expr, steps)?;
            drop(parsing);
            let work = Work::new(&self.options, source, tenant, params, &plan, steps).await?;
            let (result, mut notes) = work.in_time(work.run(&plan, steps)).await?;
            let _sorting = debug_span!(target: TARGET, "sort");
            if plan.sorts {
                notes.ineffective_sort();
            }
            let matrix = match result {
                Operand::Scalar(values) => {
                    let points = steps.iter().zip(values).collect();
                    vec![RangeSeries { points, ..RangeSeries::default() }]
                }
                other => {
                    let frame = other.into_frame(&work.meter)?;
                    work.meter.take(frame.columns.natives().repeated_points())?;
                    matrix(&frame, steps, &self.options.memory)?
                }
            };
            Ok(work.answer(Value::Matrix(matrix), notes))
        })
    }

    /// Returns the latest sample of each selected series at a time, with the sample's own time.
    pub fn latest<'a>(
        &'a self,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        matchers: Vec<Matcher>,
        time: Timestamp,
    ) -> BoxFuture<'a, Result<Vec<Sample>, Error>> {
        Box::pin(async move {
            let lookback = millis(self.options.lookback);
            let start = time - lookback - MAX_HOLD;
            let selection = Selection { tenant: tenant.clone(), matchers, start, end: time };
            let found = source.select(&selection).await?.series;
            let meter = Meter::new(self.options.max_samples, self.options.memory.clone());
            meter.take_read(found.iter().map(Series::size).sum())?;
            let series = prepare(found, false, &mut Annotations::default())?;
            Ok(series
                .into_iter()
                .filter_map(|series| latest_sample(series, time, lookback))
                .collect())
        })
    }
}

/// Returns the last sample of a series up to `time`, unless it is stale or older than `lookback`.
fn latest_sample(series: Samples, time: Timestamp, lookback: Millis) -> Option<Sample> {
    let end = Samples::as_of(series.complete_to, time);
    let index = series.times.partition_point(|time| *time <= end).checked_sub(1)?;
    let time = series.times[index];
    let value = series.values[index];
    let is_current = time > end - lookback && !is_stale(value);
    let histogram = series.natives.get(index).cloned();
    is_current.then_some(Sample { labels: series.labels, time, value, histogram })
}

/// The evaluation of one query with its subqueries.
struct Work<'a> {
    options: &'a Options,
    source: &'a dyn SeriesSource,
    tenant: &'a Tenant,
    params: &'a Params,
    meter: Meter,
    holds: Holds,
    began: Instant,
    /// The query's slot among the large queries. It is `None` until the query has become large.
    slot: Mutex<Option<Permit<Tenant>>>,
}

/// The memory that one step of a subquery takes beside its values, counted in samples.
const SAMPLES_OF_STEP: usize = 3;
/// The number of computed values (series × steps) above which a query counts as large, and needs a
/// slot. Computing this many takes some milliseconds.
const LARGE_CELLS: usize = 1 << 21;

impl<'a> Work<'a> {
    async fn new(
        options: &'a Options,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        params: &'a Params,
        plan: &Plan,
        steps: Steps,
    ) -> Result<Self, Error> {
        let meter = Meter::new(options.max_samples, options.memory.clone());
        let began = Instant::now();
        let holds = Holds::default();
        let mut work =
            Work { options, source, tenant, params, meter, holds, began, slot: Mutex::default() };
        if !params.latency_offset_zero {
            let holds = async { Ok(Holds::find(plan, source, tenant, steps.last()).await?) };
            work.holds = work.in_time(holds).await?;
        }
        Ok(work)
    }

    fn answer(&self, value: Value, notes: Annotations) -> QueryResult {
        let (warnings, infos) = notes.into_parts();
        QueryResult { value, warnings, infos, samples: self.meter.counts() }
    }

    /// Runs `work` for at most the time that is left of the query's timeout. The timeout only takes
    /// effect when the work yields.
    async fn in_time<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let left = self.options.timeout.saturating_sub(self.began.elapsed());
        timeout(left, work).await.unwrap_or(Err(Error::Timeout))
    }

    /// Evaluates a query or a subquery.
    fn run<'b>(
        &'b self,
        plan: &'b Plan,
        steps: Steps,
    ) -> BoxFuture<'b, Result<(Operand, Annotations), Error>> {
        Box::pin(async move {
            // The values of one series are computed without yielding, and a subquery may have very
            // many steps.
            let mut cells = steps.count();
            if cells > LARGE_CELLS {
                self.wait_as_large().await;
            }
            let (program, mut notes) = self.fetch(plan, steps).await?;
            let _evaluating = debug_span!(target: TARGET, "evaluate");
            let mut evaluation = Evaluation::new(program, steps, self.meter.clone());
            while let Progress::More(computed) = evaluation.advance()? {
                cells += computed;
                if cells > LARGE_CELLS {
                    self.wait_as_large().await;
                }
                tokio::task::yield_now().await;
            }
            let (result, found) = evaluation.finish()?;
            notes.merge(found);
            Ok((result, notes))
        })
    }

    /// Returns the program of a plan, in which each scan is replaced by what it has read.
    async fn fetch(
        &self,
        plan: &Plan,
        steps: Steps,
    ) -> Result<(Vec<Instruction>, Annotations), Error> {
        let mut notes = Annotations::default();
        let mut scan_results = Vec::with_capacity(plan.scans.len());
        for scans in plan.batches(self.options.parallel_selections.max(1)) {
            if scans.len() > 1 {
                let requests: Vec<_> =
                    scans.iter().map(|scan| self.fetcher(scan, steps).request()).collect();
                self.source.announce(&requests);
            }
            let reads: Vec<_> = scans.iter().map(|scan| self.fetch_scan(scan, steps)).collect();
            for (instructions, found) in try_join_all(reads).await? {
                scan_results.push(instructions);
                notes.merge(found);
            }
        }
        let mut program = Vec::new();
        for op in &plan.program {
            match op {
                Op::Scan(id) => program.extend_from_slice(&scan_results[id.0]),
                other => program.push(other.clone().into()),
            }
        }
        Ok((program, notes))
    }

    async fn fetch_scan(
        &self,
        scan: &Scan,
        steps: Steps,
    ) -> Result<(Vec<Instruction>, Annotations), Error> {
        let lookback = millis(self.options.lookback);
        let Some(subquery) = &scan.subquery else {
            let mut fetcher = self.fetcher(scan, steps);
            return Ok((fetcher.fetch().await?, fetcher.notes));
        };
        let step = subquery.step.unwrap_or(millis(self.options.subquery_step));
        let substeps = scan.substeps(steps, step, self.holds.held_at(scan));
        self.meter.take(substeps.count().saturating_mul(SAMPLES_OF_STEP))?;
        let (result, mut notes) = self.run(&subquery.plan, substeps).await?;
        let frame = result.into_frame(&self.meter)?;
        self.meter.take(frame.columns.natives().repeated_points())?;
        let complete_to = self.holds.deltas_held_at(scan);
        let series = series(&frame, substeps, complete_to, &self.options.memory)?;
        self.meter.take(series.iter().map(Series::size).sum())?;
        let series = prepare(series, false, &mut notes)?.into();
        let ranges = SelectorRanges::for_scan(scan, steps, lookback);
        Ok((vec![Instruction::Function { series, ranges, function: scan.function }], notes))
    }

    fn fetcher<'b>(&'b self, scan: &'b Scan, steps: Steps) -> Fetcher<'b> {
        Fetcher {
            source: self.source,
            tenant: self.tenant,
            meter: &self.meter,
            holds: &self.holds,
            scan,
            steps,
            lookback: millis(self.options.lookback),
            only_complete: !self.params.latency_offset_zero,
            notes: Annotations::default(),
        }
    }

    /// Waits for one of the slots for large queries, before this query computes its next portion of
    /// work. If it already has a slot, it first lets waiting queries take it.
    async fn wait_as_large(&self) {
        let mut slot = self.slot.lock().await;
        *slot = Some(match slot.take() {
            Some(held) => held.pass().await,
            None => {
                self.options.on_large.call();
                self.options.large_queries.acquire_for(self.tenant, Share::All, 1).await
            }
        });
    }
}

/// Returns the samples in the range of the only evaluation time. The program is that of a range
/// selector.
fn raw_samples(program: &[Instruction], meter: &Meter) -> Result<Vec<RangeSeries>, Error> {
    let [Instruction::Function { series, ranges, .. }] = program else {
        return Err(wrong_operands());
    };
    let mut matrix = Vec::new();
    for Samples { labels, times, values, natives, complete_to } in series.iter() {
        let Some(window) = ranges.over(times, *complete_to).next() else {
            continue;
        };
        meter.take(natives.repeated_points())?;
        let mut samples = RangeSeries::default();
        for at in (window.from..window.until).filter(|at| !is_stale(values[*at])) {
            samples.push(times[at], values[at], natives.get(at));
        }
        if !samples.is_empty() {
            matrix.push(RangeSeries { labels: labels.clone(), ..samples });
        }
    }
    Ok(matrix)
}

fn vector(frame: Frame, time: Timestamp, sorted_by: Option<&(KeptFirst, Grouping)>) -> Vec<Sample> {
    let Frame { labels, columns } = frame;
    let cells = labels.into_iter().enumerate();
    let mut samples: Vec<Sample> = cells
        .filter_map(|(row, labels)| {
            let histogram = columns.histogram(row, 0).cloned();
            columns.cell(row, 0).map(|value| Sample { labels, time, value, histogram })
        })
        .collect();
    samples.sort_by(|a, b| a.labels.cmp(&b.labels));
    if let Some((kept_first, grouping)) = sorted_by {
        let rule = KeyOf::from(grouping);
        samples.sort_by(|a, b| {
            let by_group = rule.key(&a.labels).cmp(&rule.key(&b.labels));
            by_group.then_with(|| order(*kept_first, a.value, b.value))
        });
    }
    samples
}

/// Converts the result of a subquery into series of samples, as a selector would return them.
fn series(
    frame: &Frame,
    steps: Steps,
    complete_to: Option<Timestamp>,
    memory: &MemoryCheck,
) -> Result<Vec<Series>, Error> {
    let all_times: Arc<[Timestamp]> = steps.iter().collect();
    let mut series = Vec::new();
    for (row, labels) in frame.labels.iter().enumerate() {
        let (values, present) = frame.columns.row(row);
        let mut times = all_times.clone();
        let mut values = values.to_vec();
        if !present.iter().all(|present| *present) {
            let mut is_present = present.iter();
            values.retain(|_| *is_present.next().expect("as many as values"));
            times = times.iter().zip(present).filter(|(_, p)| **p).map(|(time, _)| *time).collect();
        }
        let steps = (0..present.len()).filter(|step| present[*step]);
        let natives = frame.columns.natives().select(steps.map(|step| row * present.len() + step));
        if !values.is_empty() {
            memory.check()?;
            series.push(Series { labels: labels.clone(), times, values, natives, complete_to });
        }
    }
    Ok(series)
}

fn matrix(frame: &Frame, steps: Steps, memory: &MemoryCheck) -> Result<Vec<RangeSeries>, Error> {
    let mut series = Vec::with_capacity(frame.rows());
    for (row, labels) in frame.labels.iter().enumerate() {
        let (values, present) = frame.columns.row(row);
        memory.check()?;
        let mut row_series = RangeSeries::default();
        if frame.columns.natives().is_empty() {
            row_series
                .points
                .reserve_exact(present.iter().filter(|is_present| **is_present).count());
        }
        for step in (0..values.len()).filter(|step| present[*step]) {
            row_series.push(steps.at(step), values[step], frame.columns.histogram(row, step));
        }
        if !row_series.is_empty() {
            series.push(RangeSeries { labels: labels.clone(), ..row_series });
        }
    }
    series.sort_by(|a, b| a.labels.cmp(&b.labels));
    Ok(series)
}

fn millis(duration: Duration) -> Millis {
    i64::try_from(duration.as_millis()).map_or(MAX_DISTANCE, Millis::from_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_can_move_between_threads() {
        fn is_send<F: Future<Output: Send> + Send>(_: impl FnOnce(&'static dyn SeriesSource) -> F) {
        }
        is_send(|source| async move {
            let engine = Engine::default();
            let tenant = Tenant::default();
            engine.instant(source, &tenant, "up", Timestamp::EPOCH, &Params::default()).await
        });
    }
}
