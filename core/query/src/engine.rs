//! The engine: plans a query, fetches its series and evaluates it, within limits.
//!
//! All waiting happens here. Selections are fetched several at a time, evaluation yields to other
//! tasks after each portion, and the timeout covers both.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use promql_parser::parser::value::ValueType;
use tokio::sync::Mutex;
use tracing::debug_span;
use tributary_model::{Labels, Tenant};
use tributary_runtime::{Permit, Share};
use tributary_store::Matcher;

use crate::annotations::Annotations;
use crate::answer::{QueryResult, RangeSeries, Sample, Value};
use crate::error::Error;
use crate::eval::{
    Evaluation, Frame, KeyOf, Meter, Outcome, Progress, Samples, Selected, is_stale, order, prepare,
};
use crate::fetcher::Fetcher;
use crate::memory::MemoryCheck;
use crate::options::Options;
use crate::parse::parse;
use crate::plan::{KeptFirst, Plan, compile};
use crate::report::TARGET;
use crate::source::{Grouping, MAX_HOLD_MS, Selection, Series, SeriesSource, TimeMs};
use crate::steps::Steps;

/// Options that a client may set for one query.
#[derive(Clone, Copy, Debug, Default)]
pub struct Params {
    /// Uses each series up to its latest sample, even where data is still incomplete.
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

    /// Evaluates an instant query.
    pub fn instant<'a>(
        &'a self,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        query: &'a str,
        time: TimeMs,
        params: &'a Params,
    ) -> BoxFuture<'a, Result<QueryResult, Error>> {
        Box::pin(async move {
            let steps = Steps::instant(time);
            steps.check(self.options.max_points)?;
            let parsing = debug_span!(target: TARGET, "parse");
            let expr = parse(query)?;
            let plan = compile(&expr, steps)?;
            drop(parsing);
            let sorted_by = plan.sorted_by.clone();
            let work = Work::new(&self.options, source, tenant, params);
            let (outcome, notes) = work.evaluate(plan, steps).await?;
            let _sorting = debug_span!(target: TARGET, "sort");
            let value = match outcome {
                Outcome::Text(text) => Value::String(time, text),
                Outcome::Matrix(matrix) => Value::Matrix(matrix),
                Outcome::Scalar(values) => {
                    Value::Scalar(time, values.first().copied().unwrap_or(f64::NAN))
                }
                Outcome::Vector(frame) => Value::Vector(vector(frame, time, sorted_by.as_ref())),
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
            let plan = compile(&expr, steps)?;
            drop(parsing);
            let sorts = plan.sorts;
            let work = Work::new(&self.options, source, tenant, params);
            let (outcome, mut notes) = work.evaluate(plan, steps).await?;
            let _sorting = debug_span!(target: TARGET, "sort");
            if sorts {
                notes.ineffective_sort();
            }
            let matrix = match outcome {
                Outcome::Scalar(values) => {
                    let points = steps.iter().zip(values).collect();
                    vec![RangeSeries { points, ..RangeSeries::default() }]
                }
                Outcome::Vector(frame) => {
                    work.meter.take(frame.columns.natives().repeated_points())?;
                    matrix(&frame, steps, &self.options.memory)?
                }
                Outcome::Matrix(_) | Outcome::Text(_) => {
                    return Err(Error::Internal(
                        "a range query returned neither a scalar nor an instant vector".into(),
                    ));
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
        time: TimeMs,
    ) -> BoxFuture<'a, Result<Vec<Sample>, Error>> {
        Box::pin(async move {
            let lookback = millis(self.options.lookback);
            let start = time - lookback - MAX_HOLD_MS;
            let selection = Selection { tenant: tenant.clone(), matchers, start, end: time };
            let found = source.select(&selection).await?.series;
            let meter = Meter::new(self.options.max_samples, self.options.memory.clone());
            meter.take_read(found.iter().map(Series::size).sum())?;
            let latest = |series: Samples| {
                let end = Samples::as_of(series.complete_to, time);
                let index = series.times.partition_point(|time| *time <= end).checked_sub(1)?;
                let time = series.times[index];
                let value = series.values[index];
                let is_current = time > end - lookback && !is_stale(value);
                let histogram = series.natives.get(index).cloned();
                is_current.then_some(Sample { labels: series.labels, time, value, histogram })
            };
            let series = prepare(found, false, &mut Annotations::default())?;
            Ok(series.into_iter().filter_map(latest).collect())
        })
    }
}

/// The evaluation of one query with its subqueries.
struct Work<'a> {
    options: &'a Options,
    source: &'a dyn SeriesSource,
    tenant: &'a Tenant,
    params: &'a Params,
    meter: Meter,
    /// Set once the query is large.
    slot: Mutex<Option<Permit<Tenant>>>,
}

/// The memory that a step of a subquery takes, beside that of its values, as a number of samples.
const SAMPLES_OF_STEP: usize = 3;
/// A query is large if it computes more values (series × steps) than this, which takes some
/// milliseconds.
const LARGE_CELLS: usize = 1 << 21;

impl<'a> Work<'a> {
    fn new(
        options: &'a Options,
        source: &'a dyn SeriesSource,
        tenant: &'a Tenant,
        params: &'a Params,
    ) -> Self {
        let meter = Meter::new(options.max_samples, options.memory.clone());
        Work { options, source, tenant, params, meter, slot: Mutex::default() }
    }

    fn answer(&self, value: Value, notes: Annotations) -> QueryResult {
        let (warnings, infos) = notes.into_parts();
        QueryResult { value, warnings, infos, samples: self.meter.counts() }
    }

    async fn evaluate(&self, plan: Plan, steps: Steps) -> Result<(Outcome, Annotations), Error> {
        // The timeout takes effect when the evaluation yields.
        let work = tokio::time::timeout(self.options.timeout, self.run(plan, steps));
        work.await.unwrap_or(Err(Error::Timeout))
    }

    /// Evaluates a query or a subquery.
    fn run(
        &self,
        mut plan: Plan,
        steps: Steps,
    ) -> BoxFuture<'_, Result<(Outcome, Annotations), Error>> {
        Box::pin(async move {
            // The values of one series are computed without yielding, and a subquery may have very
            // many steps.
            let mut cells = steps.count();
            if cells > LARGE_CELLS {
                self.wait_as_large().await;
            }
            let subqueries = self.subqueries(&mut plan, steps).await?;
            let lookback = millis(self.options.lookback);
            let fetcher = Fetcher {
                options: self.options,
                source: self.source,
                tenant: self.tenant,
                meter: &self.meter,
                steps,
                lookback,
                only_complete: !self.params.latency_offset_zero,
            };
            let (mut data, mut notes) = fetcher.fetch(&plan.selectors).await?;
            let _evaluating = debug_span!(target: TARGET, "evaluate");
            for (index, series, found) in subqueries {
                self.meter.take(series.iter().map(Series::size).sum())?;
                data[index] = Selected::Samples(prepare(series, true, &mut notes)?.into());
                notes.merge(found);
            }
            let mut evaluation = Evaluation::new(plan, data, steps, lookback, self.meter.clone());
            while let Progress::More(computed) = evaluation.advance()? {
                cells += computed;
                if cells > LARGE_CELLS {
                    self.wait_as_large().await;
                }
                tokio::task::yield_now().await;
            }
            let (outcome, found) = evaluation.finish()?;
            notes.merge(found);
            Ok((outcome, notes))
        })
    }

    /// Waits for the slot in which this large query computes its next portion.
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

    /// Evaluates the subqueries of a plan. Returns the series of each, with the index of its
    /// selector.
    async fn subqueries(
        &self,
        plan: &mut Plan,
        steps: Steps,
    ) -> Result<Vec<(usize, Vec<Series>, Annotations)>, Error> {
        let mut all = Vec::new();
        for (index, selector) in plan.selectors.iter_mut().enumerate() {
            let Some(subquery) = selector.subquery.as_mut() else { continue };
            let step = subquery.step.unwrap_or(millis(self.options.subquery_step));
            let inner = std::mem::take(&mut *subquery.plan);
            let substeps = selector.substeps(steps, step);
            self.meter.take(substeps.count().saturating_mul(SAMPLES_OF_STEP))?;
            let (outcome, notes) = self.run(inner, substeps).await?;
            let series = match outcome {
                Outcome::Vector(frame) => {
                    self.meter.take(frame.columns.natives().repeated_points())?;
                    series(&frame, substeps, &self.options.memory)?
                }
                Outcome::Scalar(values) => {
                    let times = substeps.iter().collect();
                    vec![Series {
                        labels: Default::default(),
                        times,
                        values,
                        natives: Default::default(),
                        complete_to: None,
                    }]
                }
                Outcome::Matrix(_) | Outcome::Text(_) => {
                    return Err(Error::Internal("a subquery has no values".into()));
                }
            };
            all.push((index, series, notes));
        }
        Ok(all)
    }
}

fn vector(frame: Frame, time: TimeMs, sorted_by: Option<&(KeptFirst, Grouping)>) -> Vec<Sample> {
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

/// The values of a subquery as samples.
fn series(frame: &Frame, steps: Steps, memory: &MemoryCheck) -> Result<Vec<Series>, Error> {
    let all_times: Arc<[TimeMs]> = steps.iter().collect();
    let row = |(row, labels): (usize, &Labels)| {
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
        Series { labels: labels.clone(), times, values, natives, complete_to: None }
    };
    let all = frame.labels.iter().enumerate().map(row);
    let mut series = Vec::new();
    for row_series in all.filter(|series| !series.values.is_empty()) {
        memory.check()?;
        series.push(row_series);
    }
    Ok(series)
}

fn matrix(frame: &Frame, steps: Steps, memory: &MemoryCheck) -> Result<Vec<RangeSeries>, Error> {
    let mut series = Vec::with_capacity(frame.rows());
    for (row, labels) in frame.labels.iter().enumerate() {
        let (values, present) = frame.columns.row(row);
        memory.check()?;
        let mut row_series = RangeSeries::default();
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

fn millis(duration: Duration) -> TimeMs {
    TimeMs::try_from(duration.as_millis()).unwrap_or(TimeMs::MAX / 1_000)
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
            engine.instant(source, &tenant, "up", 0, &Params::default()).await
        });
    }
}
