//! Records and checks what a core answers to edges.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use madsim::rand::{Rng, thread_rng};
use tributary_journal::decode_message;
use tributary_link::{LinkService, PeerIdentity};
use tributary_proto::link::{AnswerKind, RequestKind};
use tributary_proto::{
    BootId, DeltaBatch, ProducerId, ProducerMessage, ProposeError, Seq, ShardId,
};
use tributary_raft::LinkedCore;
use tributary_store::StoreHandle;

use crate::bug::InjectedBug;
use crate::invariants::Observed;

/// The service of production, behind a front that sees all answers.
pub(super) struct ObservedService {
    pub(super) core: Arc<LinkedCore>,
    /// The core's store, once it is open.
    pub(super) store: OnceLock<StoreHandle>,
    pub(super) observed: Observed,
    pub(super) bug: Option<InjectedBug>,
}

#[async_trait]
impl LinkService for ObservedService {
    fn core_id(&self) -> u64 {
        self.core.core_id()
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> AnswerKind {
        if self.bug == Some(InjectedBug::WrongAnswer)
            && matches!(request, RequestKind::Hello(_))
            && thread_rng().gen_bool(0.5)
        {
            return AnswerKind::ReadFile(Bytes::new());
        }
        let messages = match &request {
            RequestKind::Propose(propose) => vec![(
                ShardId(propose.shard as u16),
                decode_message(&bulk).expect("edges send valid messages"),
            )],
            RequestKind::Watermarks(bundle) => {
                bundle.messages().expect("edges send valid messages")
            }
            _ => Vec::new(),
        };
        let mut were_closed = Vec::new();
        for (shard, message) in &messages {
            if self.bug == Some(InjectedBug::DuplicateApplied) && self.observed.is_counted(message)
            {
                self.count_again(*shard, message).await;
            }
            were_closed.push(self.observed.is_closed(*shard, message));
        }
        let answer = self.core.answer(peer, request, bulk).await;
        for (position, (shard, message)) in messages.into_iter().enumerate() {
            let ack = match answer.clone() {
                AnswerKind::Propose(answer) => answer.into_ack(shard),
                AnswerKind::Watermarks(mut bundle) => {
                    bundle.answers.swap_remove(position).into_ack(shard)
                }
                AnswerKind::Rejected(reason) => Err(ProposeError::Malformed { shard, reason }),
                other => Err(ProposeError::Unavailable { shard, reason: format!("{other:?}") }),
            };
            self.observed.check_answer(shard, &message, were_closed[position], &ack);
        }
        answer
    }
}

impl ObservedService {
    /// An injected bug: the batch counts once more, under a producer that does not exist.
    async fn count_again(&self, shard: ShardId, message: &ProducerMessage) {
        let ProducerMessage::Batch(batch) = message else { return };
        let producer = ProducerId { boot: BootId(thread_rng().r#gen()), ..batch.producer };
        let again = DeltaBatch { producer, seq: Seq(1), ..batch.clone() };
        for message in [ProducerMessage::Batch(again), ProducerMessage::Close { producer }] {
            if let Some(store) = self.store.get() {
                let _ = store.propose(shard, message).await;
            }
        }
    }
}
