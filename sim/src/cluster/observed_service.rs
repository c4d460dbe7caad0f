//! Records and checks a core's responses to edges and to other cores.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use madsim::rand::{Rng, thread_rng};
use tokio::sync::Notify;
use tokio::time::sleep;
use tributary_access::Fingerprint;
use tributary_core::CoreHandle;
use tributary_link::{LinkService, PeerIdentity};
use tributary_proto::link::{RequestKind, ResponseKind};
use tributary_proto::{
    BootId, DeltaBatch, ProducerId, ProducerMessage, ProposeError, Seq, ShardId, Timeline,
};
use tributary_tls::pki::PeerName;
use tributary_wal::message::decode_message;
use tributary_wal::packed_bundle::messages_of;

use super::machine::Machine;
use super::surroundings::Surroundings;
use crate::bug::InjectedBug;
use crate::invariants::Exchange;

/// The name of the edge that deliberately violates the protocol. Its requests are not checked.
pub(crate) const STOLEN_EDGE: &str = "stolen";

/// A wrapper around a core's real link service, which records and checks all responses.
pub(super) struct ObservedService {
    pub(super) core: Arc<dyn LinkService>,
    pub(super) machine: Arc<Machine<CoreHandle>>,
    pub(super) surroundings: Arc<Surroundings>,
    pub(super) voted: Arc<Notify>,
    pub(super) appended: Arc<Notify>,
}

#[async_trait]
impl LinkService for ObservedService {
    fn core_id(&self) -> u64 {
        self.core.core_id()
    }

    fn is_removed(&self, peer: &PeerIdentity) -> bool {
        self.core.is_removed(peer)
    }

    fn inflated_bytes(&self, request: &RequestKind, bulk: &[u8]) -> usize {
        self.core.inflated_bytes(request, bulk)
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind {
        if self.surroundings.lost_requests.lock()([peer.name.short(), &self.machine.name], &request)
        {
            return ResponseKind::Unavailable("the request was lost".into());
        }
        if peer.name.is_core() {
            self.answer_core(peer, request, bulk).await
        } else if peer.name.short() == STOLEN_EDGE {
            self.core.answer(peer, request, bulk).await
        } else {
            self.answer_edge(peer, request, bulk).await
        }
    }
}

impl ObservedService {
    /// Spawns a task that asks the core for its votes and last entries each second, and returns the
    /// service. The first probe is right after the core's start, since a leader soon repairs what a
    /// restart has lost.
    pub(super) fn start(self) -> Arc<dyn LinkService> {
        let service = Arc::new(self);
        let probed = service.clone();
        tokio::spawn(async move {
            let peer =
                PeerIdentity { name: PeerName::Core("probe".into()), key: Fingerprint([0; 32]) };
            while probed.machine.life.lock().is_none() {
                sleep(Duration::from_millis(5)).await;
            }
            loop {
                for probe in probed.surroundings.observed.raft.probes() {
                    probed.answer_core(&peer, probe, Bytes::new()).await;
                }
                sleep(Duration::from_secs(1)).await;
            }
        });
        service
    }

    async fn answer_core(
        &self,
        peer: &PeerIdentity,
        request: RequestKind,
        bulk: Bytes,
    ) -> ResponseKind {
        let observed = &self.surroundings.observed;
        let id = self.core_id();
        let before = observed
            .raft
            .on_request(id, &request, &bulk)
            .map_err(|violation| observed.report(violation));
        let answer = self.core.answer(peer, request.clone(), bulk).await;
        if let Err(violation) =
            observed.raft.on_response(id, before.unwrap_or_default(), &request, &answer)
        {
            observed.report(violation);
        }
        match (&request, &answer) {
            (RequestKind::RequestVote(request), ResponseKind::RequestVote(answer))
                if answer.is_granted && !request.is_pre_vote =>
            {
                self.surroundings
                    .trace
                    .event(format_args!("{} grants {request:?}", self.machine.name));
                self.voted.notify_waiters();
            }
            (RequestKind::AppendEntries(append), _) if !append.lengths.is_empty() => {
                self.appended.notify_waiters();
            }
            _ => {}
        }
        answer
    }

    async fn answer_edge(
        &self,
        peer: &PeerIdentity,
        request: RequestKind,
        bulk: Bytes,
    ) -> ResponseKind {
        let observed = &self.surroundings.observed;
        let bug = self.surroundings.plan.bug;
        if bug == Some(InjectedBug::WrongAnswer)
            && matches!(request, RequestKind::Hello(_))
            && thread_rng().gen_bool(0.5)
        {
            return ResponseKind::ReadFile(Bytes::new());
        }
        let messages = match &request {
            RequestKind::Propose(propose) => vec![(
                ShardId(propose.shard as u16),
                decode_message(&bulk).expect("edges send valid messages"),
            )],
            RequestKind::ProposeBundle(bundle) => {
                let messages = messages_of(bundle, &bulk);
                let shards = bundle.shards.iter().map(|shard| ShardId(*shard as u16));
                shards.zip(messages.expect("edges send valid messages")).collect()
            }
            _ => Vec::new(),
        };
        let mut promises = Vec::new();
        for (shard, message) in &messages {
            if bug == Some(InjectedBug::DuplicateApplied) && observed.is_counted(message) {
                self.count_again(*shard, message).await;
            }
            promises.push(observed.promise(*shard, message));
        }
        let answer = self.core.answer(peer, request, bulk).await;
        for (position, (shard, message)) in messages.into_iter().enumerate() {
            let response = match &answer {
                ResponseKind::Propose(response) => Ok(response.clone()),
                ResponseKind::ProposeBundle(bundle) => Ok(bundle.answers[position].clone()),
                ResponseKind::Rejected(reason) => {
                    Err(ProposeError::Malformed { shard, reason: reason.clone() })
                }
                other => Err(ProposeError::Unavailable { shard, reason: format!("{other:?}") }),
            };
            let progress = response.as_ref().ok().and_then(|response| response.progress);
            observed.check_exchange(&Exchange {
                region: peer.name.short(),
                shard,
                message,
                promise: promises[position],
                timeline: Timeline(progress.unwrap_or_default().timeline),
                answer: response.and_then(|response| response.into_ack(shard)),
            });
        }
        answer
    }

    /// An injected bug: the batch counts once more, under a producer that does not exist.
    async fn count_again(&self, shard: ShardId, message: &ProducerMessage) {
        let ProducerMessage::Batch(batch) = message else { return };
        let producer = ProducerId { boot: BootId(thread_rng().r#gen()), ..batch.producer };
        let again = DeltaBatch { producer, seq: Seq(1), ..batch.clone() };
        for message in
            [ProducerMessage::Batch(again), ProducerMessage::Close { producer, after: Seq(1) }]
        {
            if let Some(core) = self.machine.life() {
                let _ = core.cluster.store().propose(shard, message).await;
            }
        }
    }
}
