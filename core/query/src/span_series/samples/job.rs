//! Reads the stored samples of a request on several tasks, a page of series at a time.

use std::sync::Arc;

use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::task::yield_now;
use tracing::{Instrument, debug_span};
use tributary_model::{Labels, SeriesId};
use tributary_store::{GroupSelector, View};
use tributary_time::Millis;

use super::outputs::Outputs;
use super::{ShardsRequest, page};
use crate::eval::{KeyOf, is_metadata};
use crate::report::TARGET;
use crate::source::{MAX_HOLD, Selection, SourceError};
use crate::span_series::requested_series::RequestedSeries;
use crate::span_series::shard_reader::{delta_range, stored_series};
use crate::span_series::{Options, selects_span_metrics, store_error, task};

/// Each task holds the labels of its shards' series, so their number is limited.
const MAX_TASKS: usize = 8;
/// The number of shards that one task reads at the same time, so that it can compute while one of
/// them waits for the disk.
const SHARDS_AT_ONCE: usize = 2;
/// The samples and results in the pages of all tasks together, which take about 32 MiB.
const MAX_WORK_POINTS: usize = 1 << 21;
/// A query with a low limit uses this fraction of it instead.
const WORK_FRACTION: usize = 16;
const MAX_PAGE_SERIES: usize = 1024;
/// The first page of a shard has capacity for series with samples at this interval.
const FIRST_INTERVAL: Millis = Millis::from_secs(5);
/// Further pages have capacity for the longest series so far, and for this interval at least.
const LONGEST_INTERVAL: Millis = Millis::MINUTE;

pub(super) struct Job {
    request: ShardsRequest,
    selection: Selection,
    may_select_spans: bool,
    options: Options,
    tasks: usize,
    /// All tasks add to the same outputs, so more tasks need no more memory for them.
    outputs: Mutex<Outputs>,
}

impl Job {
    pub(super) fn new(request: ShardsRequest, options: &Options) -> Arc<Self> {
        Arc::new(Job {
            selection: request.samples.selection(),
            may_select_spans: selects_span_metrics(
                &request.samples.matchers,
                &request.reading.naming,
            ),
            options: options.clone(),
            tasks: options.parallel_tasks.clamp(1, MAX_TASKS),
            outputs: Mutex::new(Outputs::new(&request.samples, options)),
            request,
        })
    }

    /// Adds the series of these shards to the outputs.
    pub(super) async fn read(self: Arc<Self>, views: Vec<View>) -> Result<(), SourceError> {
        self.options.check_points(self.request.samples.steps.count())?;
        let shares = Vec::from_iter(views.chunks(SHARDS_AT_ONCE).map(<[View]>::to_vec));
        let job = Arc::clone(&self);
        let read = move |views| job.clone().read_shards(views);
        let reading = task::map(&self.options, self.tasks, shares, read);
        reading.instrument(debug_span!(target: TARGET, "read")).await?;
        Ok(())
    }

    pub(super) fn take_outputs(&self) -> Outputs {
        let empty = Outputs::new(&self.request.samples, &self.options);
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
        view.set_budget(self.options.read_budget());
        let mut series = self.find(&view).await?.into_iter();
        let mut longest = None;
        while series.len() > 0 && !self.needs_series() {
            let page_series = self.page_series(longest);
            let (ids, labels): (Vec<_>, Vec<_>) = series.by_ref().take(page_series).unzip();
            // The samples of earlier pages are no longer in memory.
            view.set_budget(self.options.read_budget());
            let Selection { tenant, start, end, .. } = &self.selection;
            let samples = view.samples(tenant, &ids, *start, *end).await.map_err(store_error)?;
            longest = longest.max(samples.iter().map(Vec::len).max());
            if !page::can_evaluate(&self.request.samples, &samples) {
                self.outputs.lock().need_series();
                break;
            }
            let results = page::evaluate(&self.request.samples, samples, &self.options).await?;
            let rows = labels.into_iter().enumerate();
            let rows = rows.filter(|(row, _)| !results.columns.is_empty_row(*row));
            let rows = Vec::from_iter(rows.map(|(row, labels)| (row, self.output_of(labels))));
            self.outputs.lock().add_page(&results, rows)?;
            yield_now().await;
        }
        Ok(())
    }

    /// The stored series of a shard that match, by their ids. Notes in the outputs if the engine
    /// has to compute the result itself.
    async fn find(&self, view: &View) -> Result<Vec<(SeriesId, Labels)>, SourceError> {
        if self.has_deltas(view).await.map_err(store_error)? {
            self.outputs.lock().need_series();
            return Ok(Vec::new());
        }
        let series = stored_series(view, &self.selection).await?;
        if self.request.samples.drops_name() {
            for same in series.chunk_by(|a, b| metadata(&a.1).eq(metadata(&b.1))).take(2) {
                self.outputs.lock().add_metric(Labels::from_pairs(metadata(&same[0].1)));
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
            let requested = RequestedSeries::of(matchers, &reading.naming);
            let selector = GroupSelector::new(&requested.store_matchers(), &reading.naming);
            let groups = view.find_groups(tenant, &selector, range).await?;
            if groups.values().any(|group| requested.matches_group(&reading.naming.labels(group))) {
                return Ok(true);
            }
        }
        Ok(!view.find_otlp_counters(tenant, &Vec::from_iter(matchers), range).await?.is_empty())
    }

    /// The number of series in the next page. `longest` is the most samples of a series so far.
    fn page_series(&self, longest: Option<usize>) -> usize {
        let range = self.selection.end - self.selection.start;
        let samples = match longest {
            None => (range / FIRST_INTERVAL) as usize,
            Some(longest) => longest.max((range / LONGEST_INTERVAL) as usize),
        };
        let work_points = MAX_WORK_POINTS.min(self.options.max_points / WORK_FRACTION);
        let page_points = work_points / (self.tasks * SHARDS_AT_ONCE);
        (page_points / (samples + self.request.samples.steps.count())).clamp(1, MAX_PAGE_SERIES)
    }

    /// The labels of the output to which a series adds.
    fn output_of(&self, mut labels: Labels) -> Labels {
        let request = &self.request.samples;
        let drops_name = request.drops_name();
        let grouping = request.aggregation.as_ref().map(|by| KeyOf::from(&by.grouping));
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

/// The name, the type and the unit of a series. They sort before all labels in lower case.
fn metadata(labels: &Labels) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().take_while(|(name, _)| *name < "a").filter(|(name, _)| is_metadata(name))
}
