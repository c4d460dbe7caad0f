//! Runs requests for sums on the shards of all cores.

use std::sync::Arc;

use futures::future::try_join;
use futures::{FutureExt, TryFutureExt};
use tracing::debug;
use tributary_model::{Duration, Labels};
use tributary_proto::query::request;
use tributary_query::report::TARGET;
use tributary_query::source::SourceError;
use tributary_store::{TimeRange, View};
use tributary_time::Millis;

use super::adder::Findings;
use super::deleted::{DeletedServices, Periods};
use super::job::{Finish, Job, NodeSums, Sums};
use super::planner::{doubtful_labels, lacking_label};
use super::reason::NeedsLabelSets;
use super::request::{Content, Origin, SumsRequest, Target};
use crate::limits::Limits;
use crate::messages::answers::read_sums;
use crate::shards::shard_set::ShardSet;
use crate::span_source::AggregateRequest;
use crate::{resolution, task};

/// Sends requests for sums to all cores, and merges their partial results.
pub(crate) struct SumsReader {
    pub(super) shards: ShardSet,
    /// The combined findings of all requests that this reader has run.
    pub(super) findings: Findings,
}

/// Whether the results of all outputs stay in memory, and so count against the query's limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outputs {
    Kept,
    Dropped,
}

/// The result of asking all cores: their sums, or a label that the request needs and the aggregates
/// lack.
enum Gathered<T> {
    Sums(Sums<T>),
    LackingLabel(String),
}

impl SumsReader {
    pub(crate) fn new(shards: ShardSet) -> Self {
        SumsReader { shards, findings: Findings::default() }
    }

    /// Returns the infos that tell the client where the data that was read has a lower resolution.
    pub(crate) fn infos(&self, request: &AggregateRequest) -> Vec<String> {
        let mut infos = Vec::new();
        if let Some(first_sample) = self.findings.first_sample {
            let cutoffs = self.shards.open.cutoffs();
            infos = resolution::infos(cutoffs, first_sample, request.time_range().to);
        }
        if let Some(window) = self.findings.wider_window {
            let range = Duration::ms(request.function.range().as_ms() as u64);
            let window = Duration::ms(window.as_ms() as u64);
            infos.push(format!(
                "the range of {range} is shorter than the stored windows of {window}, so it has \
                 the rate of the last window: use a range of {window} or more to count spans"
            ));
        }
        infos
    }

    pub(super) fn request(
        &self,
        aggregate: AggregateRequest,
        target: Target,
        content: Content,
    ) -> SumsRequest {
        SumsRequest {
            aggregate,
            reading: self.shards.reading.clone(),
            cutoffs: self.shards.open.cutoffs(),
            target,
            content,
            origin: Origin::LabelSets,
            shorter_ranges: Vec::new(),
        }
    }

    /// Returns the result of each output that has values, in the order of their labels.
    pub(super) async fn add_up<T: Send + 'static>(
        &mut self,
        request: SumsRequest,
        outputs: Outputs,
        finish: Finish<T>,
    ) -> Result<Vec<(Labels, T)>, SourceError> {
        // Other cores may add to any output, so none can be finished before they respond.
        let finish_here = (!self.shards.has_other_cores()).then(|| Arc::clone(&finish));
        let (job, Sums { mut finished, partial }) =
            self.read(request, outputs, finish_here).await?;
        if !partial.outputs.is_empty() {
            finished.extend(job.merge(partial.outputs, finish).await?);
        }
        finished.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Ok(finished)
    }

    /// Reads the aggregates if they suffice, and otherwise the label sets. Without `finish`, all
    /// outputs stay partial.
    async fn read<T: Send + 'static>(
        &mut self,
        request: SumsRequest,
        outputs: Outputs,
        finish: Option<Finish<T>>,
    ) -> Result<(Arc<Job>, Sums<T>), SourceError> {
        let reason = match doubtful_labels(&request) {
            Err(reason) => reason,
            Ok(_) => {
                let origin = Origin::Aggregates(self.relevant_deletes(&request));
                let job = self.job(SumsRequest { origin, ..request.clone() }, outputs)?;
                match reason_of_deletes(&job) {
                    Some(reason) => reason.report(),
                    None => debug!(target: TARGET, source = "aggregates", "reading"),
                }
                match self.gather(&job, finish.clone()).await? {
                    Gathered::Sums(sums) => return Ok((job, sums)),
                    Gathered::LackingLabel(label) => NeedsLabelSets::Label(label),
                }
            }
        };
        // The reason is reported before the read, so that a query that times out has it too.
        let is_named = request.target == Target::Named;
        if is_named {
            reason.report();
        }
        let job = self.job(request, outputs)?;
        let Gathered::Sums(sums) = self.gather(&job, finish).await? else {
            return Err(SourceError::Store("a core refused to read label sets".into()));
        };
        // Every selector is looked up among the OTLP deltas, although most are for stored samples.
        // So the reason is only reported if something was found.
        if !is_named && (!sums.finished.is_empty() || !sums.partial.outputs.is_empty()) {
            reason.report();
        }
        Ok((job, sums))
    }

    /// Returns the deletes that can affect a request. They are sent to the other cores as part of
    /// it.
    fn relevant_deletes(&self, request: &SumsRequest) -> Vec<DeletedServices> {
        // The read also covers the idle time before the request's range, and the period of a delete
        // is widened. Both are rounded to whole hours, which the margin allows for.
        let margin = request.reading.idle.saturating_add(4 * Millis::HOUR);
        let TimeRange { from, to } = request.aggregate.time_range();
        let within = TimeRange { from: from.saturating_sub(margin), to: to.saturating_add(margin) };
        let deletes = self.shards.open.deletes().iter();
        deletes.filter(|delete| !delete.range.intersection(within).is_empty()).cloned().collect()
    }

    fn job(&self, request: SumsRequest, outputs: Outputs) -> Result<Arc<Job>, SourceError> {
        Job::new(request, &self.shards.limits, &self.shards.views, outputs == Outputs::Kept)
    }

    async fn gather<T: Send + 'static>(
        &mut self,
        job: &Arc<Job>,
        finish: Option<Finish<T>>,
    ) -> Result<Gathered<T>, SourceError> {
        if let Some(label) = lacking_label_of(job).await? {
            return Ok(Gathered::LackingLabel(label));
        }
        let limits = &self.shards.limits;
        let remote = self.shards.ask(
            || request::Kind::Sums(job.request().clone().into()),
            |answer| read_sums(answer, &limits.memory),
        );
        let own = Arc::clone(job);
        let own = async move { own.read(finish).await };
        // On a task of its own, the read goes on while the caller computes something else.
        let own = if job.is_small() {
            limits.memory.watch(own).err_into().boxed()
        } else {
            task::spawn(limits, own).boxed()
        };
        let (mut all, remote) = try_join(async { own.await? }, remote).await?;
        for response in remote {
            match response {
                NodeSums::Sums(sums) => all.partial.add(sums),
                NodeSums::LackingLabel(label) => return Ok(Gathered::LackingLabel(label)),
            }
        }
        self.findings.add(all.partial.findings);
        Ok(Gathered::Sums(all))
    }
}

/// Computes the partial sums of this core's shards, for a request from another core.
pub(crate) async fn sums_for_other(
    request: SumsRequest,
    limits: &Limits,
    views: Vec<View>,
) -> Result<NodeSums, SourceError> {
    limits.charge(&request.aggregate.tenant);
    let job = Job::new(request, limits, &views, true)?;
    Ok(match lacking_label_of(&job).await? {
        Some(label) => NodeSums::LackingLabel(label),
        None => NodeSums::Sums(job.read::<()>(None).await?.partial),
    })
}

/// Returns the reason that names the selected services which deletes affect, or `None` if there are
/// no such services.
fn reason_of_deletes(job: &Job) -> Option<NeedsLabelSets> {
    let SumsRequest { aggregate, reading, origin, .. } = job.request();
    let Origin::Aggregates(deletes) = origin else { return None };
    let service_matchers =
        aggregate.matchers.iter().filter(|matcher| matcher.name() == reading.naming.service);
    let is_selected =
        |service: &&String| service_matchers.clone().all(|matcher| matcher.matches(service));
    let periods = Periods::new(job.range(), deletes, reading.idle);
    NeedsLabelSets::from_deletes(periods.services().filter(is_selected))
}

async fn lacking_label_of(job: &Job) -> Result<Option<String>, SourceError> {
    match job.request().origin {
        Origin::Aggregates(_) => lacking_label(job.request(), job.views(), job.range()).await,
        Origin::LabelSets => Ok(None),
    }
}
