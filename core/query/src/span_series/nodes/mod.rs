//! Scatter-gather: reads the shards that this node cannot read itself through other nodes.
//!
//! ```text
//! 1. Open:  which data is complete, for all shards       ─▶ one completeness time for the answer
//! 2. Read:  series, labels, exemplars or sums up to then ─▶ parts, which this node adds to its own
//! ```
//!
//! A node that was found in the first step also answers the second one, so that both see the same
//! data. If it is lost in between, the query starts again.
//!
//! The messages are those of `query.proto`. This file asks, `serve` answers, and `requests` and
//! `answers` convert.

mod answers;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod histogram_parts;
mod listing;
mod packed_rows;
mod requests;
mod samples;
mod serve;
mod wanted;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use prost::Message;
use tracing::instrument;
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_proto::query::{self as proto, answer, request};
use tributary_proto::{FoundNodes, NodeResponse, OtherNodes, ShardId};
use tributary_store::{Completeness, RetentionCutoffs, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use self::answers::{AnswerError, ShardState};
pub(super) use self::wanted::Wanted;
use super::lag::{AwaitedData, Lag};
use super::reading::{ReadRequest, Reading, present_bounds, used_bounds};
use super::sums::{DeletedServices, NodeSums, SumsRequest};
use super::{PartOfSeries, SpanSeries, missing};
use crate::report::{TARGET, add_other_core};
use crate::source::{ExemplarSet, Selection, SourceError};

/// How often a query starts again when a node is lost.
const ATTEMPTS: usize = 3;

/// All shards at the beginning of a query.
pub(super) struct OpenShards {
    /// The shards of this node that may have some of the wanted data.
    pub(super) views: Vec<View>,
    /// Its other shards.
    skipped: Vec<View>,
    pub(super) parts: Vec<NodePart>,
    pub(super) warnings: Vec<String>,
    /// The time up to which the answer is complete. `None` if a shard has no watermark yet.
    pub(super) complete_to: Option<Timestamp>,
    awaited: AwaitedData,
}

/// Shards that another node reads.
pub(super) struct NodePart {
    node: u64,
    shards: Vec<ShardId>,
    states: Vec<ShardState>,
}

/// Runs a query again if a node was lost meanwhile.
pub(super) async fn with_retries<'a, T>(
    mut attempt: impl FnMut() -> BoxFuture<'a, Result<T, SourceError>>,
) -> Result<T, SourceError> {
    for _ in 1..ATTEMPTS {
        match attempt().await {
            Err(SourceError::Lost(_)) => {}
            done => return done,
        }
    }
    attempt().await
}

impl OpenShards {
    pub(super) fn completeness(&self) -> impl Iterator<Item = Completeness> {
        let others = self.parts.iter().flat_map(|part| &part.states);
        let others = others.map(|state| state.completeness.clone());
        let own = self.views.iter().chain(&self.skipped);
        own.map(|view| self.awaited.relevant(&view.completeness())).chain(others)
    }

    /// The deletes that overlap a time range, which must be that with which the shards were opened.
    pub(super) fn deletes(&self, selection: &Selection, within: TimeRange) -> Vec<DeletedServices> {
        let others = self.parts.iter().flat_map(|part| &part.states);
        let others = others.flat_map(|state| &state.deletes);
        DeletedServices::from_shards(&self.views, others, &selection.tenant, within)
    }

    /// The latest cutoffs: shards receive new ones one after the other.
    pub(super) fn cutoffs(&self, selection: &Selection) -> RetentionCutoffs {
        let own = self.views.iter().chain(self.skipped.first());
        let own = own.map(|view| view.cutoffs(&selection.tenant));
        let others = self.parts.iter().flat_map(|part| &part.states).map(|state| state.cutoffs);
        own.chain(others).max_by_key(|cutoffs| cutoffs.raw).unwrap_or_default()
    }
}

impl SpanSeries {
    /// Returns a source that also reads the shards of other nodes.
    #[must_use]
    pub fn with_others(self, others: Arc<dyn OtherNodes>) -> Self {
        SpanSeries { others: Some(others), ..self }
    }

    /// Finds out which node reads which shard.
    pub(super) async fn open_shards(
        &self,
        selection: &Selection,
        wanted: Wanted,
    ) -> Result<OpenShards, SourceError> {
        (self.options.charge)(&selection.tenant);
        let now = self.clock.now();
        let mut not_awaited = (self.options.outside_scope)(&selection.tenant);
        not_awaited.extend((self.options.not_awaited)());
        let awaited = AwaitedData::new(selection.end, now, not_awaited);
        let mut shards = self.open_shards_for(selection, awaited).await?;
        let lag = Lag::of(shards.completeness(), selection, now, &self.options);
        shards.complete_to = lag.complete_to;
        shards.warnings.extend(lag.warnings);
        let is_wanted = wanted.test(selection, &self.options.naming);
        for view in std::mem::take(&mut shards.skipped) {
            if view
                .tenant_content(&selection.tenant)
                .await
                .is_some_and(|content| is_wanted(&content))
            {
                shards.views.push(view);
            } else {
                shards.skipped.push(view);
            }
        }
        self.limit_reads(&mut shards.views);
        Ok(shards)
    }

    /// All shards of this node count as skipped in the result.
    #[instrument(target = TARGET, name = "open", level = "debug", skip_all)]
    pub(super) async fn open_shards_for(
        &self,
        selection: &Selection,
        awaited: AwaitedData,
    ) -> Result<OpenShards, SourceError> {
        let mut shards = self.open_readable_shards(selection, awaited).await?;
        if let Some(problem) = shards.warnings.first().filter(|_| self.options.needs_all_shards) {
            return Err(SourceError::Store(problem.clone()));
        }
        shards.warnings.extend((self.options.losses)(
            &selection.tenant,
            selection.start,
            selection.end,
        ));
        Ok(shards)
    }

    async fn open_readable_shards(
        &self,
        selection: &Selection,
        awaited: AwaitedData,
    ) -> Result<OpenShards, SourceError> {
        // This comes before the views are taken, so that none is from the time when its replica
        // still lagged.
        let others = self.others.as_deref().map(|others| (others, others.elsewhere()));
        let (mut views, mut failed) = self.store.views_and_failures();
        let others = others.map(|(others, mut elsewhere)| {
            // A replica may have been deleted in between.
            let lacks_view =
                |shard: &ShardId| views.binary_search_by_key(shard, View::shard).is_err();
            elsewhere.extend((0..self.store.shards()).map(ShardId).filter(lacks_view));
            elsewhere.sort_unstable();
            elsewhere.dedup();
            (others, elsewhere)
        });
        let Some((others, mut elsewhere)) =
            others.filter(|(_, elsewhere)| !elsewhere.is_empty() || self.is_shared)
        else {
            return Ok(OpenShards {
                views: Vec::new(),
                skipped: views,
                parts: Vec::new(),
                warnings: missing(&failed),
                complete_to: None,
                awaited,
            });
        };
        let deletes = DeletedServices::relevant(selection, self.idle());
        let request = open_request(&selection.tenant, Some(deletes), &awaited);
        let mut parts =
            if self.is_shared { others.share(request.clone()).await } else { Vec::new() };
        elsewhere.retain(|shard| !parts.iter().any(|part| part.shards.contains(shard)));
        let FoundNodes { parts: found, missing: unread, reason } =
            others.find(elsewhere, request).await;
        parts.extend(found);
        let is_ours = |shard| !parts.iter().any(|part| part.shards.contains(&shard));
        views.retain(|view| is_ours(view.shard()));
        failed.retain(|failure| is_ours(failure.shard));
        let mut warnings = missing(&failed);
        for shard in unread {
            if views.iter().any(|view| view.shard() == shard) {
                warnings.push(format!(
                    "shard {shard} may lack its latest data: this core is lagging, and no other core answers ({reason})"
                ));
            } else if !failed.iter().any(|failure| failure.shard == shard) {
                return Err(SourceError::Store(format!(
                    "no core that has shard {shard} answers ({reason}): start the cores that are down"
                )));
            }
        }
        let parts = parts.into_iter().map(|opened| NodePart::new(others, opened));
        let parts = parts.collect::<Result<_, _>>()?;
        Ok(OpenShards {
            views: Vec::new(),
            skipped: views,
            parts,
            warnings,
            complete_to: None,
            awaited,
        })
    }

    pub(super) async fn series_of_others(
        &self,
        parts: &[NodePart],
        request: ReadRequest,
    ) -> Result<Vec<PartOfSeries>, SourceError> {
        let read = |answer| answers::read_series(answer, &self.options.memory);
        self.ask_parts(parts, request::Kind::Series(request.into()), read).await
    }

    pub(super) async fn call_exemplars_of_others(
        &self,
        parts: &[NodePart],
        request: ReadRequest,
    ) -> Result<Vec<ExemplarSet>, SourceError> {
        let request = request::Kind::CallExemplars(request.into());
        let read = |answer| answers::read_exemplars(answer, &self.options.memory);
        self.ask_parts(parts, request, read).await
    }

    pub(super) async fn exemplars_of_others(
        &self,
        parts: &[NodePart],
        request: ReadRequest,
    ) -> Result<Vec<ExemplarSet>, SourceError> {
        let request = request::Kind::Exemplars(request.into());
        let read = |answer| answers::read_exemplars(answer, &self.options.memory);
        self.ask_parts(parts, request, read).await
    }

    pub(super) async fn sums_of_others(
        &self,
        parts: &[NodePart],
        request: &SumsRequest,
    ) -> Result<Vec<NodeSums>, SourceError> {
        if parts.is_empty() {
            return Ok(Vec::new());
        }
        let read = |answer| answers::read_sums(answer, &self.options.memory);
        self.ask_parts(parts, request::Kind::Sums(request.clone().into()), read).await
    }

    /// The dimensions and external labels that a tenant has in the shards of other nodes.
    pub(super) async fn fields_of_others(
        &self,
        parts: &[NodePart],
        tenant: &Tenant,
    ) -> Result<Vec<Vec<String>>, SourceError> {
        let request = proto::FieldsRequest { tenant: tenant.as_str().to_owned() };
        let read = |answer| match answer {
            answer::Kind::Fields(fields) => Ok(fields.names),
            _ => Err(answers::WRONG_KIND),
        };
        self.ask_parts(parts, request::Kind::Fields(request), read).await
    }

    /// How a query reads these shards.
    pub(super) fn reading(
        &self,
        shards: &OpenShards,
        tenant: &Tenant,
        complete_to: Option<Timestamp>,
    ) -> Reading {
        let bounds_ns = (self.options.bounds_ns)(tenant).unwrap_or_else(|| {
            let states = shards.parts.iter().flat_map(|part| &part.states);
            let others = states.flat_map(|state| &state.bounds);
            let others = others.map(|(used_at, bounds)| (*used_at, &bounds[..]));
            let own = shards.views.iter().flat_map(|view| used_bounds(view, tenant));
            present_bounds(own.chain(others))
        });
        let fills_rollups =
            shards.parts.is_empty() || (self.options.level)() >= Levels::FILLED_ROLLUPS;
        Reading {
            bounds_ns: bounds_ns.into(),
            fills_rollups,
            ..self.reading_without_bounds(complete_to)
        }
    }

    /// For a request to which the values of `le` make no difference.
    pub(super) fn reading_without_bounds(&self, complete_to: Option<Timestamp>) -> Reading {
        let naming = self.options.naming.clone();
        let idle = self.idle();
        Reading {
            naming,
            idle,
            complete_to,
            held_at: self.held_at,
            first_counted: self.first_counted(),
            fills_rollups: false,
            bounds_ns: Default::default(),
            only_stored: false,
            with_ended_counters: false,
        }
    }

    fn idle(&self) -> Millis {
        Millis::from_duration(self.options.idle)
    }

    /// Sends a request to the node of each part, and converts the answers with `read`.
    async fn ask_parts<T>(
        &self,
        parts: &[NodePart],
        request: request::Kind,
        read: impl Fn(answer::Kind) -> Result<T, AnswerError> + Copy,
    ) -> Result<Vec<T>, SourceError> {
        let Some(others) = self.others.as_deref() else { return Ok(Vec::new()) };
        let request = encode(request);
        try_join_all(parts.iter().map(|part| part.ask(others, request.clone(), read))).await
    }
}

impl NodePart {
    /// `opened` is a node's answer to an [`open_request`].
    fn new(others: &dyn OtherNodes, opened: NodeResponse) -> Result<Self, SourceError> {
        let NodeResponse { node, shards, answer } = opened;
        let states = decode(others, node, answer, |kind| answers::read_open(kind, shards.len()))?;
        Ok(NodePart { node, shards, states })
    }

    async fn ask<T>(
        &self,
        others: &dyn OtherNodes,
        request: Bytes,
        read: impl FnOnce(answer::Kind) -> Result<T, AnswerError>,
    ) -> Result<T, SourceError> {
        let answer = others.ask(self.node, &self.shards, request).await;
        decode(others, self.node, answer.map_err(SourceError::Lost)?, read)
    }
}

/// The request with which nodes are found. They report the deletes that overlap `deletes`.
pub(super) fn open_request(
    tenant: &Tenant,
    deletes: Option<TimeRange>,
    awaited: &AwaitedData,
) -> Bytes {
    encode(request::Kind::Open(proto::OpenRequest {
        tenant: tenant.as_str().to_owned(),
        deletes: deletes.map(requests::write_range),
        requested_to_ms: awaited.requested_to.as_ms(),
        overdue_before_ms: Some(awaited.overdue_before.as_ms()),
        not_awaited: awaited.not_awaited.iter().map(|edge| edge.0.to_vec().into()).collect(),
    }))
}

/// Asks a node that was found for the statistics of its shards.
pub(super) async fn statistics_of_other(
    others: &dyn OtherNodes,
    opened: NodeResponse,
    tenant: &Tenant,
    max_values: u32,
) -> Result<Vec<proto::ShardStatistics>, SourceError> {
    let part = NodePart::new(others, opened)?;
    let request = proto::StatisticsRequest { tenant: tenant.as_str().to_owned(), max_values };
    let read = |answer| answers::read_statistics(answer, part.shards.len());
    part.ask(others, encode(request::Kind::Statistics(request)), read).await
}

fn encode(request: request::Kind) -> Bytes {
    proto::Request { kind: Some(request) }.encode_to_vec().into()
}

/// Decodes a node's answer and converts it with `read`. An answer that the protocol does not allow
/// is reported.
fn decode<T>(
    others: &dyn OtherNodes,
    node: u64,
    answer: Bytes,
    read: impl FnOnce(answer::Kind) -> Result<T, AnswerError>,
) -> Result<T, SourceError> {
    let answer = proto::Answer::decode(answer);
    if let Ok(proto::Answer { report: Some(report), .. }) = &answer {
        add_other_core(node, report);
    }
    let converted = match answer.map(|answer| answer.kind) {
        Ok(Some(answer::Kind::TooMuch(reason))) => return Err(SourceError::TooMuch(reason)),
        Ok(Some(answer::Kind::Failed(reason))) => return Err(SourceError::Store(reason)),
        Ok(Some(kind)) => match read(kind) {
            Err(AnswerError::Memory(denied)) => return Err(denied.into()),
            converted => converted.map_err(|error| error.to_string()),
        },
        Ok(None) => Err("it is of no known kind".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    converted.map_err(|problem| {
        let what = format!("an invalid answer to a query: {problem}");
        others.report_violation(node, &what);
        SourceError::Store(format!("a core sent {what}"))
    })
}

#[cfg(test)]
#[path = "messages_test.rs"]
mod tests;
