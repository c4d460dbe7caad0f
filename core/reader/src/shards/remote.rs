//! Shards that another core reads for a query.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tributary_proto::query::{self as proto, answer, request};
use tributary_proto::{NodeResponse, OtherNodes, ShardId};
use tributary_query::report::add_other_core;
use tributary_query::source::SourceError;
use tributary_store::TenantContent;

use crate::messages::answers::{AnswerError, ShardState, read_open};

pub(crate) struct RemoteShards {
    others: Arc<dyn OtherNodes>,
    node: u64,
    pub(crate) shards: Vec<ShardId>,
    /// What the core has reported about each shard.
    pub(super) states: Vec<ShardState>,
}

impl RemoteShards {
    /// Reads a core's response to the request that opens its shards.
    pub(super) fn new(
        others: &Arc<dyn OtherNodes>,
        NodeResponse { node, shards, answer }: NodeResponse,
    ) -> Result<Self, SourceError> {
        let mut remote = RemoteShards { others: Arc::clone(others), node, shards, states: vec![] };
        remote.states = remote.decode(answer, |kind| read_open(kind, remote.shards.len()))?;
        Ok(remote)
    }

    /// The shards in which the tenant may have wanted data, without their states. `None` if there
    /// are none.
    pub(super) fn with(&self, is_wanted: impl Fn(&TenantContent) -> bool) -> Option<Self> {
        let with_states = self.shards.iter().zip(&self.states);
        let wanted = with_states.filter(|(_, state)| state.content.as_ref().is_none_or(&is_wanted));
        let shards: Vec<_> = wanted.map(|(shard, _)| *shard).collect();
        if shards.is_empty() {
            return None;
        }
        let others = Arc::clone(&self.others);
        Some(RemoteShards { others, node: self.node, shards, states: Vec::new() })
    }

    /// Sends an [encoded](encode) request to the core, and converts its response with `read`.
    pub(crate) async fn ask<T>(
        &self,
        request: Bytes,
        read: impl FnOnce(answer::Kind) -> Result<T, AnswerError>,
    ) -> Result<T, SourceError> {
        let response = self.others.ask(self.node, &self.shards, request).await;
        self.decode(response.map_err(SourceError::Lost)?, read)
    }

    /// Decodes a response and converts it with `read`. One that the protocol does not allow is
    /// reported.
    fn decode<T>(
        &self,
        response: Bytes,
        read: impl FnOnce(answer::Kind) -> Result<T, AnswerError>,
    ) -> Result<T, SourceError> {
        let response = proto::Answer::decode(response);
        if let Ok(proto::Answer { report: Some(report), .. }) = &response {
            add_other_core(self.node, report);
        }
        let converted = match response.map(|response| response.kind) {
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
            self.others.report_violation(self.node, &what);
            SourceError::Store(format!("a core sent {what}"))
        })
    }
}

pub(crate) fn encode(request: request::Kind) -> Bytes {
    proto::Request { kind: Some(request) }.encode_to_vec().into()
}
