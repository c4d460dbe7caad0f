//! Reads one shard's part of an aggregation.

use std::sync::Arc;

use tributary_model::{Delta, Family, GroupId, Layout, Metric, WindowEnd};
use tributary_store::{GroupHistory, HistoryVisitor, Precision, Projection};

use super::by_series::SeriesAdder;
use super::delta_adder::{DeltaAdder, Found, Scratch};
use super::fine_adder::FineAdder;
use super::output_index::OutputIndex;
use super::outputs::Outputs;
use super::rows::{Extreme, Rows};
use super::step_ranges::StepRanges;
use crate::eval::KeyOf;
use crate::source::{AggregateRequest, Selection, SourceError, TimeMs};
use crate::span_series::grid::Grid;
use crate::span_series::reading::{NodeRequest, Reading};
use crate::span_series::requested_series::GroupSeries;
use crate::span_series::{ShardReader, store_error};

/// For each value, its rows hold an integer and a float, and the value is computed from both.
const NUMBERS: usize = 3;
/// The maximum number of groups whose rows are read together.
const MAX_GROUPS: usize = 4096;
/// The maximum number of windows in these rows. Each takes up to some ten bytes, since rows are
/// decoded one by one.
const MAX_WINDOWS: usize = 1 << 22;

/// Adds the groups of a shard to their outputs.
struct GroupReader<'a> {
    shard: &'a ShardReader<'a>,
    request: &'a AggregateRequest,
    metric: Metric,
    /// One for each width of windows that was found so far. Mostly there is only one.
    adders: Vec<DeltaAdder>,
    /// For groups with deleted data or with windows that are not aligned, and for lower
    /// resolutions.
    by_series: SeriesAdder<'a>,
    is_full_resolution: bool,
    extreme: Option<Extreme>,
    /// `None` unless fine buckets are requested.
    fine: Option<FineAdder<'a>>,
    /// The groups that are read together, each with the index of its output.
    page: &'a [(GroupId, usize)],
    outputs: &'a mut Outputs,
    /// The first error. Later groups are skipped.
    outcome: Result<(), SourceError>,
    /// The values of one group, if extremes are searched. Its memory is reused.
    one_group: Rows,
}

impl ShardReader<'_> {
    /// Adds the shard's groups to `outputs`.
    pub(super) async fn aggregate(
        &self,
        node_request: &NodeRequest,
        metric: Metric,
        outputs: &mut Outputs,
    ) -> Result<(), SourceError> {
        let request = &node_request.aggregate;
        let range = self.delta_range();
        let groups = self.output_of_groups(request, range, outputs).await?;
        if groups.is_empty() {
            return Ok(());
        }
        let Selection { tenant, start, end, .. } = self.selection;
        let mut reader = GroupReader {
            shard: self,
            request,
            metric,
            adders: Vec::new(),
            by_series: SeriesAdder {
                request,
                // The names of these series do not matter.
                metrics: GroupSeries::of(&Family::Spans, metric, self.reading),
                naming: &self.reading.naming,
                memory: &self.options.memory,
                grid: Grid {
                    start: *start,
                    end: *end,
                    idle: self.reading.idle_ms,
                    complete_to: self.reading.complete_to,
                    cutoffs: self.cutoffs,
                },
                units: self.reading.naming.units(metric),
            },
            is_full_resolution: range.0 >= self.cutoffs.raw_ms,
            extreme: Extreme::of(request),
            fine: node_request.is_fine.then(|| FineAdder::new(node_request, self.cutoffs)),
            page: &[],
            outputs,
            outcome: Ok(()),
            one_group: Rows::default(),
        };
        let mut projection = if node_request.is_fine {
            Projection { fine_after_ms: Some(*start), skips_opening: true, ..Projection::default() }
        } else if self.requested.has(Metric::Native) {
            Projection::default()
        } else {
            self.requested.projection(self.reading)
        };
        // The running sums of a group's columns take as much memory again.
        projection.max_values =
            Some(self.options.max_points / 2 / self.options.parallel_tasks.max(1));
        let precision = self.precision(request, range.1).filter(|_| reader.is_full_resolution);
        for page in groups.chunks(self.groups_at_once(range, MAX_GROUPS, MAX_WINDOWS)) {
            let ids: Vec<_> = page.iter().map(|(id, _)| *id).collect();
            reader.page = page;
            let read = self.view.read_histories(
                tenant,
                &ids,
                range,
                &projection,
                precision.as_ref(),
                &mut reader,
            );
            read.await.map_err(store_error)?;
            std::mem::replace(&mut reader.outcome, Ok(()))?;
            // Reading from memory never waits, so let other tasks run here.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// What `DeltaAdder` needs of a history that is read up to `to`. The store uses it only if all
    /// windows have one width.
    fn precision(&self, request: &AggregateRequest, to: TimeMs) -> Option<Precision> {
        let (_, layout) = self.view.layouts(&request.tenant).next()?;
        let width_ms = TimeMs::from(layout.window_ms());
        let ranges = StepRanges::of(request, self.reading.complete_to, width_ms);
        let ranges = (0..ranges.len()).map(|step| ranges.at(step));
        let firsts =
            ranges.clone().map(|range| range.first).filter(|_| !request.function.is_latest());
        // The newest window up to `to` decides where the samples of a group end.
        let newest = to.div_euclid(width_ms) * width_ms;
        let mut cuts_ms: Vec<_> =
            ranges.map(|range| range.last).chain(firsts).chain([newest]).collect();
        cuts_ms.sort_unstable();
        Some(Precision { cuts_ms, pause_ms: self.reading.idle_ms })
    }

    /// Returns the groups that match, in ascending order, each with the index of the output to
    /// which it belongs.
    async fn output_of_groups(
        &self,
        request: &AggregateRequest,
        range: (TimeMs, TimeMs),
        outputs: &mut Outputs,
    ) -> Result<Vec<(GroupId, usize)>, SourceError> {
        let Selection { tenant, .. } = self.selection;
        let naming = &self.reading.naming;
        let matchers = self.requested.store_matchers();
        let found = self.view.find_groups(tenant, &matchers, naming, range.0, range.1).await;
        let grouping = request.aggregation.as_ref().map(|of| KeyOf::from(&of.grouping));
        let mut index = OutputIndex::new(naming, self.requested, grouping);
        let found = found.map_err(store_error)?.into_iter();
        Ok(found.filter_map(|(id, group)| Some((id, index.output(&group, outputs)?))).collect())
    }
}

impl HistoryVisitor for GroupReader<'_> {
    #[inline(always)]
    fn window(&mut self, group: usize, layout: &Arc<Layout>, end: WindowEnd, delta: &Delta) {
        if let (Some(fine), Ok(())) = (&mut self.fine, &self.outcome) {
            fine.add(self.page[group].1, layout, end.0, delta, self.outputs);
        }
    }

    fn history(&mut self, group: usize, history: &mut GroupHistory) {
        if self.outcome.is_ok() {
            self.outcome = self.add(history, self.page[group].1);
        }
    }
}

impl GroupReader<'_> {
    fn add(&mut self, history: &GroupHistory, output: usize) -> Result<(), SourceError> {
        if let Some(fine) = &mut self.fine {
            fine.end_group();
            if fine.allocated > 0 {
                self.shard.count(std::mem::take(&mut fine.allocated))?;
            }
        }
        let Some(width_ms) = width_ms(history) else { return Ok(()) };
        let steps = self.request.steps.count();
        let at = self.adder(width_ms);
        let outputs = &mut *self.outputs;
        let is_simple =
            self.is_full_resolution && history.deleted.is_empty() && has_aligned_windows(history);
        let times: Arc<[TimeMs]> =
            if is_simple { Arc::from([]) } else { self.by_series.grid.times(history).into() };
        let found = match times.first() {
            None if is_simple => self.adders[at].find(history),
            None => Found::NoSample,
            Some(first) => {
                outputs.first_sample = outputs.first_sample.min(*first);
                Found::Values
            }
        };
        outputs.have_samples |= found != Found::NoSample;
        if found != Found::Values {
            return Ok(());
        }
        let buckets = self.shard.reading.rows_of(self.metric);
        let rows = outputs.rows(width_ms, output);
        if rows.is_none() {
            self.shard.count(buckets * steps * NUMBERS)?;
        }
        let output_rows = rows.get_or_insert_with(|| Rows::new(buckets, steps));
        let rows = match self.extreme {
            None => &mut *output_rows,
            Some(_) => {
                self.one_group.reset(buckets, steps);
                &mut self.one_group
            }
        };
        if is_simple {
            self.adders[at].add(history, rows);
        } else {
            self.by_series.add(history, &times, rows)?;
        }
        if let Some(extreme) = self.extreme {
            let function = self.request.function;
            let ranges = &self.adders[at].ranges;
            let values = self.one_group.values(function, ranges, self.by_series.units);
            extreme.fold(output_rows, &values, &self.one_group.groups);
        }
        Ok(())
    }

    /// Returns the index of the adder for windows of this width.
    fn adder(&mut self, width_ms: TimeMs) -> usize {
        let known = self.adders.iter().position(|adder| adder.ranges.width_ms == width_ms);
        known.unwrap_or_else(|| {
            let ShardReader { reading: &Reading { complete_to, idle_ms, .. }, selection, .. } =
                *self.shard;
            self.adders.push(DeltaAdder {
                metric: self.metric,
                function: self.request.function,
                ranges: StepRanges::of(self.request, complete_to, width_ms),
                idle_ms,
                complete_to,
                range: (selection.start, selection.end),
                scratch: Scratch::default(),
            });
            self.adders.len() - 1
        })
    }
}

/// The distance of a group's samples: the width of the narrowest windows that it ever had.
fn width_ms(history: &GroupHistory) -> Option<TimeMs> {
    let layouts = history.layouts.values();
    layouts.map(|of_layout| TimeMs::from(of_layout.layout.window_ms())).min()
}

/// Whether all windows end at multiples of the narrowest width, as they do unless the width was
/// changed to one that is not a multiple of another.
fn has_aligned_windows(history: &GroupHistory) -> bool {
    let widths = || history.layouts.values().map(|of_layout| of_layout.layout.window_ms());
    let narrowest = widths().min().unwrap_or(1);
    widths().all(|width| width % narrowest == 0)
}
