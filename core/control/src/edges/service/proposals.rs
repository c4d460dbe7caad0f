//! Proposes the messages of an edge to their shards, within its scope and its rate.

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use tokio::time::sleep;
use tributary_model::is_filtered;
use tributary_proto::link::{
    BundleResponse, CommandResponse, Propose, ProposeBundle, ResponseKind,
};
use tributary_proto::{ProducerMessage, ProposeError, ShardId, Shards};
use tributary_raft::ReplicationError;
use tributary_runtime::off_runtime_if_large;
use tributary_wal::message::{decode_message, inflated_bundle_bytes, inflated_bytes};
use tributary_wal::packed_bundle::messages_of;

use super::{Answered, EdgeRejection, EdgeService, unreadable};
use crate::edges::accounts::EdgeAccount;
use crate::edges::row_filter::{RowFilter, row_check};
use crate::edges::throttle::MESSAGE_BYTES;

impl EdgeService<'_> {
    pub(super) async fn propose(&self, request: Propose, encoded: Bytes) -> Answered<ResponseKind> {
        self.admit_bytes(inflated_bytes(&encoded).max(encoded.len()), 1).await?;
        let message = off_runtime_if_large(inflated_bytes(&encoded), || decode_message(&encoded));
        let message = message.map_err(unreadable)?;
        self.admit(&request.cluster, message.producer().edge).await?;
        let mut responses = self.propose_to(request.shard, vec![message]).await?;
        Ok(ResponseKind::Propose(responses.remove(0)))
    }

    pub(super) async fn propose_bundle(
        &self,
        request: ProposeBundle,
        bulk: Bytes,
    ) -> Answered<ResponseKind> {
        let malformed = || EdgeRejection::Rejected("the bundle is malformed".into());
        let ranges = request.shards.chunk_by(u32::eq).count();
        if !(1..=self.cluster.store().shards().into()).contains(&ranges) {
            self.check_cluster(&request.cluster)?;
            return Err(malformed());
        }
        let count = request.shards.len();
        if !request.is_packed && count > ranges {
            return Err(malformed());
        }
        let bytes =
            if request.is_packed { bulk.len() } else { inflated_bundle_bytes(&bulk, count) };
        self.admit_bytes(bytes.max(bulk.len()), count).await?;
        let messages = off_runtime_if_large(bytes, || messages_of(&request, &bulk));
        let messages = messages.map_err(unreadable)?;
        let edge = messages[0].producer().edge;
        if messages.iter().any(|message| message.producer().edge != edge) {
            return Err(malformed());
        }
        self.admit(&request.cluster, edge).await?;
        let responses = self.propose_to_each(&request.shards, messages).await?;
        Ok(ResponseKind::ProposeBundle(BundleResponse { answers: responses }))
    }

    /// Proposes the messages that an edge has sent in one request to their shards, concurrently.
    /// Once half of the shards have responded, the others get only a short timeout, since the edge
    /// waits for the whole response.
    async fn propose_to_each(
        &self,
        shards: &[u32],
        messages: Vec<ProducerMessage>,
    ) -> Answered<Vec<CommandResponse>> {
        let mut messages = messages.into_iter();
        let ranges: Vec<_> = shards.chunk_by(u32::eq).collect();
        let mut waiting = FuturesUnordered::new();
        for (position, range) in ranges.iter().enumerate() {
            let own = messages.by_ref().take(range.len()).collect();
            waiting.push(
                self.propose_to(range[0], own).map_ok(move |responses| (position, responses)),
            );
        }
        let mut by_range: BTreeMap<_, _> =
            waiting.by_ref().take(ranges.len().div_ceil(2)).try_collect().await?;
        let mut others = pin!(waiting.take_until(sleep(ProposeBundle::STRAGGLER_TIMEOUT)));
        while let Some((position, responses)) = others.try_next().await? {
            by_range.insert(position, responses);
        }
        let mut responses = Vec::new();
        for (position, range) in ranges.iter().enumerate() {
            let shard = self.shard(range[0])?;
            let is_slow = || unavailable(shard, "it is slow".into(), range.len());
            responses.extend(by_range.remove(&position).unwrap_or_else(is_slow));
        }
        Ok(responses)
    }

    /// Proposes one message or a batch range to a shard, and returns the response to each message.
    async fn propose_to(
        &self,
        shard: u32,
        mut messages: Vec<ProducerMessage>,
    ) -> Answered<Vec<CommandResponse>> {
        let shard = self.shard(shard)?;
        let count = messages.len();
        let proposed = async {
            // A message that is refused ends the batch range. Those before it are proposed.
            let mut refusal = None;
            for (position, message) in messages.iter_mut().enumerate() {
                if let Err(error) = Box::pin(self.confine(shard, message)).await {
                    refusal = Some((position, error));
                    break;
                }
            }
            let mut responses = match &messages[..refusal.as_ref().map_or(count, |(at, _)| *at)] {
                [] => Vec::new(),
                [message] => vec![self.cluster.propose(shard, message.clone()).await],
                batches => self.cluster.propose_batch_range(shard, batches).await,
            };
            if let Some((_, error)) = refusal {
                responses.resize(count, Err(error));
            }
            responses
        };
        tokio::select! {
            biased;
            () = self.cluster.await_unavailable(shard) => {
                self.check_quorum()?;
                Ok(unavailable(shard, ReplicationError::NoLeader.to_string(), count))
            }
            responses = proposed => {
                let progress = self.cluster.progress(shard);
                let with_progress = |answer: Result<_, _>| CommandResponse {
                    progress: answer.is_ok().then_some(progress),
                    ..answer.into()
                };
                Ok(responses.into_iter().map(with_progress).collect())
            }
        }
    }

    async fn admit_bytes(&self, bytes: usize, messages: usize) -> Answered<()> {
        let Some(scope) = self.scope() else { return Ok(()) };
        let bytes = bytes + messages * MESSAGE_BYTES;
        Ok(self.account.throttle.admit_bytes(scope.max_rate, bytes).await?)
    }

    /// Checks the producer of a message, and removes its rows outside the scope.
    async fn confine(
        &self,
        shard: ShardId,
        message: &mut ProducerMessage,
    ) -> Result<(), ProposeError> {
        let EdgeAccount { throttle, known_ids: known } = &*self.account;
        let EdgeService { cluster, peer, .. } = *self;
        if matches!(message, ProducerMessage::Batch(batch) if is_filtered(&batch.payload)) {
            return Err(ProposeError::Malformed {
                shard,
                reason: "only cores filter batches".into(),
            });
        }
        let admitted = throttle.admit_producer(cluster, shard, message.producer()).await;
        admitted.map_err(|error| ProposeError::Unavailable { shard, reason: error.to_string() })?;
        let Some(check) = row_check(&self.arrival, &peer.name) else { return Ok(()) };
        RowFilter { cluster, edge: &peer.name, check, known, throttle, shard }.apply(message).await
    }
}

fn unavailable(shard: ShardId, reason: String, messages: usize) -> Vec<CommandResponse> {
    vec![Err(ProposeError::Unavailable { shard, reason }).into(); messages]
}
