//! Adds up the windows of a request on several tasks, a few outputs at a time.
//!
//! The sums of an output take much more memory than its result: a p99 needs about 100 buckets at
//! each step. So the groups are sorted by their outputs and divided into **units**, and a task
//! finishes the outputs of a unit before it begins the next one. An output whose groups lie in
//! several units, or on several cores, is encoded in parts, which are added up at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::task::{consume_budget, yield_now};
use tracing::{Instrument, debug_span, field};
use tributary_model::{Labels, Metric};
use tributary_query::POINT_BYTES;
use tributary_query::report::TARGET;
use tributary_query::source::SourceError;
use tributary_store::{TimeRange, View, WindowRequest};
use tributary_time::{Millis, Timestamp};

use super::adder::{Adder, Findings};
use super::deleted::Periods;
use super::members::{Member, Members, SHARDS_AT_ONCE};
use super::needed_windows::NeededWindows;
use super::output_sums::OutputSums;
use super::request::{Origin, SumsRequest, Target};
use super::table::Table;
use super::units::{Unit, Workload};
use crate::limits::{Limits, store_error};
use crate::span_source::AggregateRequest;
use crate::task;

/// The memory for one step and one window width, in bytes: both ends of the step's range, and their
/// copies in [`NeededWindows::cuts`].
const STEP_BYTES: usize = 4 * size_of::<Timestamp>();
/// The maximum number of shards in a small read (see [`Job::is_small`]). The groups of one service
/// are in four shards.
const FEW_SHARDS: usize = 12;
/// The maximum number of steps in a small read.
const FEW_STEPS: usize = 16;
/// The number of cells (outputs times steps) up to which a merge takes less time than waking
/// another thread.
const FEW_MERGED_CELLS: usize = 256;

/// A function that converts the complete sums of an output to its result. It is only called for
/// outputs that have values.
pub(super) type Finish<T> = Arc<dyn Fn(&Labels, &OutputSums, &mut Table) -> T + Send + Sync>;

/// The contribution of some shards to the outputs of a request.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct PartialSums {
    /// The labels of outputs with their encoded sums. An output may occur several times.
    pub(crate) outputs: Vec<(Labels, Bytes)>,
    pub(crate) findings: Findings,
}

/// A core's response to a [`SumsRequest`].
#[derive(Debug, PartialEq)]
pub(crate) enum NodeSums {
    Sums(PartialSums),
    /// The request is for aggregates, but needs a label that they lack.
    LackingLabel(String),
}

/// The results of the outputs that are finished, and the partial sums of the others.
pub(super) struct Sums<T> {
    pub(super) finished: Vec<(Labels, T)>,
    pub(super) partial: PartialSums,
}

/// The execution of one [`SumsRequest`] on the shards of this core.
pub(super) struct Job {
    table: Table,
    limits: Limits,
    /// The shards that may have groups which match.
    views: Vec<View>,
    needed: NeededWindows,
    /// The number of points in the result of one output.
    output_points: usize,
    /// The number of points in the results so far.
    points: AtomicUsize,
}

impl Job {
    /// Prepares the read of a request. Unless `keeps_outputs` is set, the values of finished
    /// outputs do not count against the query's limit of points.
    pub(super) fn new(
        request: SumsRequest,
        limits: &Limits,
        views: &[View],
        keeps_outputs: bool,
    ) -> Result<Arc<Self>, SourceError> {
        let AggregateRequest { tenant, matchers, .. } = &request.aggregate;
        let may_match = |view: &&View| {
            request.target == Target::OtlpDeltas
                || view.may_have_services(tenant, matchers, &request.reading.naming)
        };
        let views: Vec<_> = views.iter().filter(may_match).cloned().collect();
        let mut table = Table::new(Arc::new(request));
        limits.check_points(table.steps)?;
        let request = Arc::clone(&table.request);
        let layouts = views.iter().flat_map(|view| view.layouts(&request.aggregate.tenant));
        let widths: BTreeSet<_> = layouts.map(|(_, layout)| layout.window_width()).collect();
        limits.memory.check_more(widths.len() * table.steps * STEP_BYTES)?;
        let ranges: Vec<_> =
            widths.into_iter().map(|width| Arc::clone(table.ranges(width))).collect();
        let needed = NeededWindows::new(&request, &ranges);
        let output_points = if keeps_outputs { table.steps * table.result_rows() } else { 0 };
        let points = AtomicUsize::new(0);
        Ok(Arc::new(Job { table, limits: limits.clone(), views, needed, output_points, points }))
    }

    pub(super) fn request(&self) -> &SumsRequest {
        &self.table.request
    }

    pub(super) fn views(&self) -> &[View] {
        &self.views
    }

    pub(super) fn range(&self) -> TimeRange {
        self.needed.range
    }

    /// Whether the read probably takes less time than waking another thread for it.
    pub(super) fn is_small(&self) -> bool {
        self.views.len() <= FEW_SHARDS && self.table.steps <= FEW_STEPS
    }

    /// Reads the shards. Without `finish`, all outputs stay partial.
    pub(super) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        finish: Option<Finish<T>>,
    ) -> Result<Sums<T>, SourceError> {
        let mut all = Sums { finished: Vec::new(), partial: PartialSums::default() };
        if self.needed.range.from == self.needed.range.to {
            return Ok(all);
        }
        let workload = Workload::new(&self.limits, self.table.output_bytes());
        let finders = if self.is_small() { 1 } else { workload.tasks };
        let (labels, members) = self.find_members(finders).await?;
        let labels = Arc::new(labels);
        let job = Arc::clone(self);
        let read = move |unit| job.clone().read_unit(unit, labels.clone(), finish.clone());
        let TimeRange { from, to } = self.needed.range;
        let units = workload.units(members, (to.abs_diff(from) / Millis::HOUR) as usize);
        let reading = task::map(&self.limits, workload.tasks, units, read);
        for unit_sums in reading.instrument(debug_span!(target: TARGET, "read")).await? {
            all.finished.extend(unit_sums.finished);
            all.partial.add(unit_sums.partial);
        }
        Ok(all)
    }

    /// Adds up the parts of each output, and finishes it.
    pub(super) async fn merge<T: Send + 'static>(
        self: &Arc<Self>,
        parts: Vec<(Labels, Bytes)>,
        finish: Finish<T>,
    ) -> Result<Vec<(Labels, T)>, SourceError> {
        let mut by_output = BTreeMap::<Labels, Vec<Bytes>>::new();
        for (labels, part) in parts {
            by_output.entry(labels).or_default().push(part);
        }
        let job = Arc::clone(self);
        let merge = move |(labels, parts)| job.clone().merge_output(labels, parts, finish.clone());
        let workload = Workload::new(&self.limits, self.table.output_bytes());
        let tasks =
            if by_output.len() * self.table.steps <= FEW_MERGED_CELLS { 1 } else { workload.tasks };
        let merged = task::map(&self.limits, tasks, by_output.into_iter().collect(), merge);
        merged.instrument(debug_span!(target: TARGET, "merge")).await
    }

    async fn find_members(
        self: &Arc<Self>,
        tasks: usize,
    ) -> Result<(Vec<Labels>, Vec<Member>), SourceError> {
        let shards = self.views.len();
        let tasks = tasks.min(shards.div_ceil(SHARDS_AT_ONCE));
        let shares = (0..tasks).map(|task| shards * task / tasks..shards * (task + 1) / tasks);
        let job = Arc::clone(self);
        let find = move |searched| job.clone().find_in(searched);
        let span = debug_span!(target: TARGET, "find", label_sets = field::Empty);
        let found = task::map(&self.limits, tasks, shares.collect(), find);
        let (labels, members) = Members::joined(found.instrument(span.clone()).await?);
        span.record("label_sets", members.len());
        Ok((labels, members))
    }

    async fn find_in(self: Arc<Self>, searched: Range<usize>) -> Result<Members, SourceError> {
        let cuts = &self.needed.cuts;
        Members::find(self.request(), &self.periods(), cuts, &self.views, searched).await
    }

    async fn read_unit<T: Send>(
        self: Arc<Self>,
        Unit { outputs, members, has_whole_outputs }: Unit,
        labels: Arc<Vec<Labels>>,
        finish: Option<Finish<T>>,
    ) -> Result<Sums<T>, SourceError> {
        self.limits.memory.check_more(outputs.len() * self.table.output_bytes())?;
        let finish = if has_whole_outputs { finish } else { None };
        let mut finished = Vec::new();
        let mut partial = PartialSums::default();
        let mut counted = Ok(());
        let mut take_output = |output: usize, sums: &OutputSums, table: &mut Table| {
            let labels = &labels[outputs.start + output];
            let Some(finish) = &finish else {
                partial.outputs.push((labels.clone(), sums.encode().into()));
                return;
            };
            if counted.is_ok() {
                counted = self.count_output(labels, sums);
            }
            if counted.is_ok() {
                finished.push((labels.clone(), finish(labels, sums, table)));
            }
        };
        let groups = members.chunk_by(|a, b| a.output == b.output).map(<[_]>::len).collect();
        let mut adder =
            Adder::new(self.table.clone(), groups, self.limits.memory.clone(), &mut take_output);
        self.add_members(members, outputs.start, &mut adder).await?;
        partial.findings = adder.findings;
        counted?;
        Ok(Sums { finished, partial })
    }

    /// Reads the windows of the members into the adder. `first_output` is the output that has the
    /// index 0 in the adder.
    async fn add_members(
        &self,
        mut members: Vec<Member>,
        first_output: usize,
        adder: &mut Adder<'_>,
    ) -> Result<(), SourceError> {
        members.sort_unstable_by_key(|member| (member.view, member.time, member.id));
        let groups_per_read = self.table.groups_per_read();
        let mut reads = Vec::new();
        for same_range in members.chunk_by(|a, b| (a.view, a.time) == (b.view, b.time)) {
            reads.extend(same_range.chunks(groups_per_read));
        }
        let mut since_yield = 0;
        for batch in reads {
            let Member { view, time: (from, to), .. } = batch[0];
            let ids: Vec<_> = batch.iter().map(|member| member.id).collect();
            adder.output_of_groups =
                batch.iter().map(|member| member.output as usize - first_output).collect();
            let windows = self.windows(TimeRange { from, to });
            let tenant = &self.request().aggregate.tenant;
            let read = self.views[view as usize].read_windows(tenant, &ids, &windows, adder);
            read.await.map_err(store_error)?;
            if let Some(denied) = adder.memory_error.take() {
                return Err(denied.into());
            }
            since_yield += batch.len();
            if since_yield >= groups_per_read {
                since_yield = 0;
                yield_now().await;
            }
        }
        Ok(())
    }

    async fn merge_output<T>(
        self: Arc<Self>,
        labels: Labels,
        parts: Vec<Bytes>,
        finish: Finish<T>,
    ) -> Result<(Labels, T), SourceError> {
        self.limits.memory.check_more(self.table.output_bytes())?;
        let mut table = self.table.clone();
        let mut sums = OutputSums::new(table.steps, table.columns.len());
        for part in parts {
            sums.add_encoded(&part, table.extreme()).map_err(|error| {
                SourceError::Store(format!("a core sent invalid sums for a query: {error}"))
            })?;
            consume_budget().await;
        }
        self.count_output(&labels, &sums)?;
        let finished = finish(&labels, &sums, &mut table);
        Ok((labels, finished))
    }

    fn periods(&self) -> Periods<'_> {
        let request = self.request();
        let deletes = match &request.origin {
            Origin::Aggregates(deletes) => &deletes[..],
            Origin::LabelSets => &[],
        };
        Periods::new(self.needed.range, deletes, request.reading.idle)
    }

    fn windows(&self, range: TimeRange) -> WindowRequest<'_> {
        let table = &self.table;
        let has_sums =
            table.columns.iter().any(|metric| matches!(metric, Metric::Sum | Metric::Total));
        let has_buckets = table.has_fine_buckets() || table.has_classic_buckets();
        WindowRequest {
            range,
            sums: has_sums && !table.only_counts(),
            buckets: has_buckets && !table.only_counts(),
            values_after: self.needed.values_after,
            counters: table.needs_counters(),
            cuts: Some(&self.needed.cuts),
        }
    }

    /// Checks the points and the buckets of an output's result against the query's limits, before
    /// they are allocated.
    fn count_output(&self, labels: &Labels, sums: &OutputSums) -> Result<(), SourceError> {
        self.limits.memory.check_more(sums.fine.packed_bytes(self.table.steps))?;
        let more = self.output_points + labels.bytes() / POINT_BYTES;
        self.limits.check_points(self.points.fetch_add(more, Ordering::Relaxed) + more)
    }
}

impl PartialSums {
    pub(super) fn add(&mut self, other: PartialSums) {
        self.outputs.extend(other.outputs);
        self.findings.add(other.findings);
    }
}
