//! Reads the stored samples of a request on several tasks, a page of series at a time.

use std::sync::Arc;

use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::task::yield_now;
use tracing::{Instrument, debug_span};
use tributary_model::{Labels, SeriesId};
use tributary_query::pushdown::{EvaluatedPage, is_metadata};
use tributary_query::report::TARGET;
use tributary_query::source::{MAX_HOLD, Selection, SourceError};
use tributary_store::{GroupSelector, View};
use tributary_time::Millis;

use super::outputs::Outputs;
use super::request::ShardsRequest;
use crate::limits::{Limits, store_error};
use crate::selector::requested_series::RequestedSeries;
use crate::series::shard_reader::{delta_range, stored_series};
use crate::task;

/// The maximum number of tasks for one request. Each holds the labels of its shards' series in
/// memory.
const MAX_TASKS: usize = 8;
/// The number of shards that one task reads at the same time, so that it can compute while one of
/// them waits for the disk.
const SHARDS_AT_ONCE: usize = 2;
/// The maximum number of samples and results in the pages of all tasks together. They take about 32
/// MiB.
const MAX_WORK_POINTS: usize = 1 << 21;
/// The divisor of the query's limit of points that gives its budget for pages, if that is less than
/// [`MAX_WORK_POINTS`].
const WORK_FRACTION: usize = 16;
const MAX_PAGE_SERIES: usize = 1024;
/// The interval between samples that is assumed when the first page of a shard is sized.
const FIRST_INTERVAL: Millis = Millis::from_secs(5);
/// The longest interval between samples that is assumed for later pages. They are sized for the
/// series with the most samples so far, if that has more.
const LONGEST_INTERVAL: Millis = Millis::MINUTE;

/// The execution of one [`ShardsRequest`] on the shards of this core.
pub(crate) struct Job {
    request: ShardsRequest,
    selection: Selection,
    may_select_spans: bool,
    limits: Limits,
    tasks: usize,
    /// The outputs, which all tasks share, so that their memory does not grow with the number of
    /// tasks.
    outputs: Mutex<Outputs>,
}

impl Job {
    pub(crate) fn new(request: ShardsRequest, limits: &Limits) -> Arc<Self> {
        Arc::new(Job {
            selection: request.samples.selection(),
            may_select_spans: request.reading.sources.span_metrics
                && RequestedSeries::new(&request.samples.matchers, &request.reading.naming)
                    .any_span_metric(),
            limits: limits.clone(),
            tasks: limits.parallel_tasks.clamp(1, MAX_TASKS),
            outputs: Mutex::new(Outputs::new(&request.samples.computation, limits)),
            request,
        })
    }

    /// Adds the series of these shards to the outputs.
    pub(crate) async fn read(self: Arc<Self>, views: &[View]) -> Result<(), SourceError> {
        self.limits.check_points(self.request.samples.computation.steps.count())?;
        let shares: Vec<_> = views.chunks(SHARDS_AT_ONCE).map(<[View]>::to_vec).collect();
        let job = Arc::clone(&self);
        let read = move |views| job.clone().read_shards(views);
        let reading = task::map(&self.limits, self.tasks, shares, read);
        reading.instrument(debug_span!(target: TARGET, "read")).await?;
        Ok(())
    }

    pub(crate) fn take_outputs(&self) -> Outputs {
        let empty = Outputs::new(&self.request.samples.computation, &self.limits);
        std::mem::replace(&mut *self.outputs.lock(), empty)
    }

    async fn read_shards(self: Arc<Self>, views: Vec<View>) -> Result<(), SourceError> {
        try_join_all(views.into_iter().map(|view| self.read_shard(view))).await?;
        Ok(())
    }

    async fn read_shard(&self, mut view: View) -> Result<(), SourceError> {
        if self.needs_series() {
            return Ok(());
        }
        view.set_budget(self.limits.read_budget());
        let mut series = self.find(&view).await?.into_iter();
        let mut longest = None;
        while series.len() > 0 && !self.needs_series() {
            let page_series = self.page_series(longest);
            let (ids, labels): (Vec<_>, Vec<_>) = series.by_ref().take(page_series).unzip();
            // The samples of earlier pages are no longer in memory.
            view.set_budget(self.limits.read_budget());
            let Selection { tenant, start, end, .. } = &self.selection;
            let samples = view.samples(tenant, &ids, *start, *end).await.map_err(store_error)?;
            longest = longest.max(samples.iter().map(Vec::len).max());
            let computation = &self.request.samples.computation;
            if !EvaluatedPage::is_possible(computation, &samples) {
                self.outputs.lock().need_series();
                break;
            }
            let Limits { max_points, memory, .. } = &self.limits;
            let results =
                EvaluatedPage::evaluate(computation, samples, *max_points, memory).await?;
            let rows = labels.into_iter().enumerate().filter(|(row, _)| results.has_values(*row));
            let rows = rows.map(|(row, labels)| (row, self.output_of(labels))).collect();
            self.outputs.lock().add_page(&results, rows)?;
            yield_now().await;
        }
        Ok(())
    }

    /// Returns the matching stored series of a shard, sorted by id. If pushdown is impossible, it
    /// marks the outputs, so that the PromQL engine computes the result.
    async fn find(&self, view: &View) -> Result<Vec<(SeriesId, Labels)>, SourceError> {
        if self.has_deltas(view).await.map_err(store_error)? {
            self.outputs.lock().need_series();
            return Ok(Vec::new());
        }
        let series = stored_series(view, &self.selection).await?;
        if self.request.samples.computation.drops_name() {
            // Two different metrics are enough to rule out pushdown.
            for same_metric in series.chunk_by(|a, b| metadata(&a.1).eq(metadata(&b.1))).take(2) {
                self.outputs.lock().add_metric(Labels::from_pairs(metadata(&same_metric[0].1)));
            }
        }
        Ok(series)
    }

    /// Whether the selector may match span metrics or OTLP deltas in a shard.
    async fn has_deltas(&self, view: &View) -> tributary_disk::Result<bool> {
        let Selection { tenant, matchers, end, .. } = &self.selection;
        let reading = &self.request.reading;
        // Deltas may be evaluated as of an earlier time, at which they are complete.
        let start = self.selection.start - MAX_HOLD;
        let times = Selection { tenant: tenant.clone(), matchers: Vec::new(), start, end: *end };
        let range = delta_range(view, &times, reading);
        if self.may_select_spans {
            let requested = RequestedSeries::new(matchers, &reading.naming);
            let selector = GroupSelector::new(&requested.store_matchers(), &reading.naming);
            let groups = view.find_groups(tenant, &selector, range).await?;
            if groups.values().any(|group| requested.matches_group(&reading.naming.labels(group))) {
                return Ok(true);
            }
        }
        let matchers: Vec<_> = matchers.iter().collect();
        let counters = view.find_otlp_counters(tenant, &matchers, range).await?;
        Ok(!counters.is_empty())
    }

    /// Returns the number of series for the next page. `longest` is the highest number of samples
    /// that one series has had so far.
    fn page_series(&self, longest: Option<usize>) -> usize {
        let range = self.selection.end - self.selection.start;
        let samples = match longest {
            None => (range / FIRST_INTERVAL) as usize,
            Some(longest) => longest.max((range / LONGEST_INTERVAL) as usize),
        };
        let work_points = MAX_WORK_POINTS.min(self.limits.max_points / WORK_FRACTION);
        let page_points = work_points / (self.tasks * SHARDS_AT_ONCE);
        (page_points / (samples + self.request.samples.computation.steps.count()))
            .clamp(1, MAX_PAGE_SERIES)
    }

    /// The labels of the output to which a series adds.
    fn output_of(&self, mut labels: Labels) -> Labels {
        let request = &self.request.samples.computation;
        let drops_name = request.drops_name();
        let grouping = request.aggregation.as_ref().map(|aggregation| &aggregation.grouping);
        if drops_name || grouping.is_some() {
            labels.retain(|name| {
                grouping.is_none_or(|grouping| grouping.keeps(name))
                    && !(drops_name && is_metadata(name))
            });
        }
        labels
    }

    fn needs_series(&self) -> bool {
        self.outputs.lock().needs_series()
    }
}

/// Returns the labels that hold the name, the type and the unit of a series. Their names sort
/// before all that begin with a lowercase letter.
fn metadata(labels: &Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().take_while(|(name, _)| *name < "a").filter(|(name, _)| is_metadata(name))
}
