//! Runs the requests of one selector on all shards, which it opens once.

use std::sync::Arc;

use futures::future::try_join;
use futures::{FutureExt, TryFutureExt};
use tracing::debug;
use tributary_model::{Duration, Labels};
use tributary_store::{RetentionCutoffs, View};
use tributary_time::Millis;

use super::adder::Findings;
use super::deleted::{DeletedServices, Periods};
use super::job::{Finish, Job, PartialSums, Sums};
use super::planner::{doubtful_labels, lacking_label};
use super::reason::NeedsLabelSets;
use super::request::{Content, Origin, SumsRequest, Target};
use crate::report::TARGET;
use crate::scan::TopK;
use crate::source::{AggregateRequest, Selection, SourceError};
use crate::span_series::nodes::{OpenShards, Wanted};
use crate::span_series::reading::Reading;
use crate::span_series::{Options, SpanSeries, resolution, task};

pub(in crate::span_series) struct SumsReader<'a> {
    pub(super) source: &'a SpanSeries,
    pub(super) reading: Reading,
    pub(super) findings: Findings,
    /// If only these outputs are needed.
    pub(super) top_k: Option<TopK>,
    /// See [`SumsRequest::shorter_ranges`].
    pub(super) shorter_ranges: Vec<Millis>,
    selection: Selection,
    range: Millis,
    shards: OpenShards,
    cutoffs: RetentionCutoffs,
}

/// What a core answers to a [`SumsRequest`].
#[derive(Debug, PartialEq)]
pub(in crate::span_series) enum NodeSums {
    Sums(PartialSums),
    /// The request is for aggregates, but needs a label that they lack.
    LackingLabel(String),
}

impl<'a> SumsReader<'a> {
    pub(in crate::span_series) async fn open(
        source: &'a SpanSeries,
        request: &AggregateRequest,
    ) -> Result<Self, SourceError> {
        let selection = request.selection();
        let shards = source.open_shards(&selection, Wanted::Deltas).await?;
        Ok(SumsReader {
            source,
            reading: source.reading(&shards, &request.tenant, shards.complete_to),
            findings: Findings::default(),
            top_k: None,
            shorter_ranges: Vec::new(),
            range: request.function.range(),
            cutoffs: shards.cutoffs(&selection),
            selection,
            shards,
        })
    }

    /// Returns the result of each output that has values, in the order of their labels.
    pub(super) async fn add_up<T: Send + 'static>(
        &mut self,
        aggregate: AggregateRequest,
        (target, content): (Target, Content),
        finish: Finish<T>,
    ) -> Result<Vec<(Labels, T)>, SourceError> {
        let mut request = SumsRequest {
            aggregate,
            reading: self.reading.clone(),
            cutoffs: self.cutoffs,
            target,
            content,
            origin: Origin::LabelSets,
            shorter_ranges: self.shorter_ranges.clone(),
        };
        let reason = match doubtful_labels(&request) {
            Err(reason) => reason,
            Ok(_) => {
                let within = DeletedServices::relevant(&self.selection, self.reading.idle);
                request.origin = Origin::Aggregates(self.shards.deletes(&self.selection, within));
                let job = self.job(request.clone())?;
                if job.has_deletes()
                    && let Some(reason) = reason_of_deletes(&job)
                {
                    reason.report();
                } else {
                    debug!(target: TARGET, source = "aggregates", "reading");
                }
                match self.run(&job, &finish).await? {
                    Ok(outputs) => return Ok(outputs),
                    Err(label) => NeedsLabelSets::Label(label),
                }
            }
        };
        // This comes first, so that a query that times out has its reason too.
        if target == Target::Named {
            reason.report();
        }
        request.origin = Origin::LabelSets;
        let job = self.job(request)?;
        let outputs = self.run(&job, &finish).await?;
        let outputs =
            outputs.map_err(|_| SourceError::Store("a core refused to read label sets".into()))?;
        // Each selector is searched among the OTLP deltas, though most are for stored samples.
        if target != Target::Named && !outputs.is_empty() {
            reason.report();
        }
        Ok(outputs)
    }

    /// Whether other cores read some of the shards.
    pub(super) fn has_other_cores(&self) -> bool {
        !self.shards.parts.is_empty()
    }

    /// The warnings and the infos about all that was read.
    pub(in crate::span_series) fn into_notes(self) -> (Vec<String>, Vec<String>) {
        let mut infos = Vec::new();
        if let Some(first_sample) = self.findings.first_sample {
            infos = resolution::infos(self.cutoffs, first_sample, self.selection.end);
        }
        if let Some(window) = self.findings.wider_window {
            let [range, window] =
                [self.range, window].map(|length| Duration::ms(length.as_ms() as u64));
            infos.push(format!(
                "the range of {range} is shorter than the stored windows of {window}, so it has the \
                 rate of the last window: use a range of {window} or more to count spans"
            ));
        }
        (self.shards.warnings, infos)
    }

    fn job(&self, request: SumsRequest) -> Result<Arc<Job>, SourceError> {
        Job::new(request, &self.source.options, &self.shards.views, self.top_k.is_none())
    }

    /// The inner error is a label that the request needs and the aggregates lack.
    async fn run<T: Send + 'static>(
        &mut self,
        job: &Arc<Job>,
        finish: &Finish<T>,
    ) -> Result<Result<Vec<(Labels, T)>, String>, SourceError> {
        if let Some(label) = lacking_label_of(job).await? {
            return Ok(Err(label));
        }
        let parts = &self.shards.parts;
        let finish_here = parts.is_empty().then(|| Arc::clone(finish));
        let of_others = self.source.sums_of_others(parts, job.request());
        let options = &self.source.options;
        let own = Arc::clone(job);
        let own = async move { own.read(finish_here).await };
        // On a task of its own, the read goes on while the caller computes something else.
        let own = if job.is_small() {
            options.memory.watch(own).err_into().boxed()
        } else {
            task::spawn(options, own).boxed()
        };
        let (own, of_others) = try_join(async { own.await? }, of_others).await?;
        let Sums { mut finished, mut partial } = own;
        for answer in of_others {
            match answer {
                NodeSums::Sums(sums) => partial.add(sums),
                NodeSums::LackingLabel(label) => return Ok(Err(label)),
            }
        }
        self.findings.add(partial.findings);
        if !partial.outputs.is_empty() {
            finished.extend(job.merge(partial.outputs, Arc::clone(finish)).await?);
        }
        finished.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Ok(Ok(finished))
    }
}

/// Reads shards of this core for another one.
pub(in crate::span_series) async fn sums_for_other(
    request: SumsRequest,
    options: &Options,
    views: Vec<View>,
) -> Result<NodeSums, SourceError> {
    (options.charge)(&request.aggregate.tenant);
    let job = Job::new(request, options, &views, true)?;
    Ok(match lacking_label_of(&job).await? {
        Some(label) => NodeSums::LackingLabel(label),
        None => NodeSums::Sums(job.read::<()>(None).await?.partial),
    })
}

/// Names the services that deletes have touched, as far as the request's matchers select them.
fn reason_of_deletes(job: &Job) -> Option<NeedsLabelSets> {
    let SumsRequest { aggregate, reading, origin, .. } = job.request();
    let Origin::Aggregates(deletes) = origin else { return None };
    let of_service = aggregate.matchers.iter().filter(|one| one.name() == reading.naming.service);
    let is_selected = |service: &&String| of_service.clone().all(|one| one.matches(service));
    let periods = Periods::new(job.range(), deletes, reading.idle);
    NeedsLabelSets::from_deletes(periods.services().filter(is_selected))
}

async fn lacking_label_of(job: &Job) -> Result<Option<String>, SourceError> {
    match job.request().origin {
        Origin::Aggregates(_) => lacking_label(job.request(), job.views(), job.range()).await,
        Origin::LabelSets => Ok(None),
    }
}
