//! Records all responses of the shards, which later responses and views must not contradict.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_link::ProtocolErrors;
use tributary_model::BatchDecoder;
use tributary_proto::{Ack, DeltaBatch, ProducerId, ProducerMessage, ProposeError, Seq, ShardId};
use tributary_store::StoreHandle;

use super::shards::{closed_stays_closed, never_forked};
use super::{Delivered, RaftHistory, Violation, protocol_is_kept};
use crate::oracle::{HeldMetrics, Tally, tally_of};
use crate::plan::{Fault, Plan};
use crate::trace::Trace;

#[derive(Clone)]
pub(crate) struct Observed {
    trace: Trace,
    /// Whether journals are damaged, so that shards may know batches that their edge has lost.
    is_damaged: bool,
    /// Whether shards are restored, so that they may contradict their earlier responses until the
    /// edges have caught them up.
    restores: bool,
    /// All links of all nodes report here.
    pub(crate) protocol_errors: ProtocolErrors,
    /// The Alertmanager of all cores.
    pub(crate) delivered: Delivered,
    pub(crate) raft: RaftHistory,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    /// Producers of which a shard has acknowledged something.
    known: BTreeSet<(ShardId, ProducerId)>,
    closed: BTreeSet<(ShardId, ProducerId)>,
    counted: BTreeSet<(ShardId, ProducerId, Seq)>,
    /// The content of the batches that each shard has acknowledged.
    acked: BTreeMap<ShardId, (Tally, HeldMetrics)>,
    /// The labels of the acknowledged batches, to which later ones may refer.
    decoder: BatchDecoder,
    violation: Option<Violation>,
    /// Whether an edge has reported at startup that it lost records.
    damage_told: bool,
}

impl Observed {
    pub(crate) fn new(trace: Trace, plan: &Plan) -> Self {
        Observed {
            trace,
            is_damaged: plan.has(Fault::JournalDamage),
            restores: plan.restores(),
            protocol_errors: ProtocolErrors::default(),
            delivered: Delivered::default(),
            raft: RaftHistory::default(),
            inner: Arc::default(),
        }
    }

    /// Proposes an entry to a shard, and records and checks the response.
    pub(crate) async fn propose(
        &self,
        store: &StoreHandle,
        shard: ShardId,
        entry: ProducerMessage,
    ) -> Result<Ack, ProposeError> {
        let was_closed = self.is_closed(shard, &entry);
        let answer = store.propose(shard, entry.clone()).await;
        self.check_answer(shard, &entry, was_closed, &answer);
        answer
    }

    pub(crate) fn is_closed(&self, shard: ShardId, entry: &ProducerMessage) -> bool {
        self.inner.lock().closed.contains(&(shard, entry.producer()))
    }

    /// Whether a shard has acknowledged this batch before.
    pub(crate) fn is_counted(&self, message: &ProducerMessage) -> bool {
        let ProducerMessage::Batch(batch) = message else { return false };
        self.inner.lock().counted.contains(&(batch.shard, batch.producer, batch.seq))
    }

    /// Records and checks a response. `was_closed`: whether the shard had closed the producer
    /// before.
    pub(crate) fn check_answer(
        &self,
        shard: ShardId,
        entry: &ProducerMessage,
        was_closed: bool,
        answer: &Result<Ack, ProposeError>,
    ) {
        self.trace.event(format_args!(
            "shard {shard}: {} -> {}",
            brief(entry),
            brief_answer(answer)
        ));
        let forked =
            if self.is_damaged { Ok(()) } else { never_forked::check(shard, entry, answer) };
        let checked =
            forked.and_then(|()| closed_stays_closed::check(was_closed, shard, entry, answer));
        let mut inner = self.inner.lock();
        if let Err(violation) = checked
            && !self.restores
        {
            inner.violation.get_or_insert(violation);
        }
        if matches!(answer, Ok(Ack::Applied | Ack::AppliedInPart | Ack::Duplicate)) {
            inner.took(shard, entry);
        }
    }

    pub(crate) fn known(&self) -> BTreeSet<(ShardId, ProducerId)> {
        self.inner.lock().known.clone()
    }

    pub(crate) fn closed(&self) -> BTreeSet<(ShardId, ProducerId)> {
        self.inner.lock().closed.clone()
    }

    pub(crate) fn acked(&self) -> BTreeMap<ShardId, (Tally, HeldMetrics)> {
        self.inner.lock().acked.clone()
    }

    pub(crate) fn report(&self, violation: Violation) {
        self.inner.lock().violation.get_or_insert(violation);
    }

    pub(crate) fn tell_damage(&self) {
        self.inner.lock().damage_told = true;
    }

    /// Whether acked spans may be missing.
    pub(crate) fn is_damage_told(&self) -> bool {
        self.inner.lock().damage_told
    }

    /// The first violation that was observed.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        protocol_is_kept::check(&self.protocol_errors)?;
        self.inner.lock().violation.clone().map_or(Ok(()), Err)
    }
}

impl Inner {
    fn took(&mut self, shard: ShardId, entry: &ProducerMessage) {
        let producer = entry.producer();
        self.known.insert((shard, producer));
        match entry {
            ProducerMessage::Watermark { .. }
            | ProducerMessage::Gap { .. }
            | ProducerMessage::Exemplars { .. } => {}
            ProducerMessage::Close { .. } => {
                self.closed.insert((shard, producer));
            }
            ProducerMessage::Batch(DeltaBatch { seq, payload, .. }) => {
                if self.counted.insert((shard, producer, *seq)) {
                    let content = self.decoder.decode(payload);
                    let content =
                        content.expect("the shard has acknowledged the labels of its ids");
                    let (spans, metrics) = self.acked.entry(shard).or_default();
                    spans.merge(&tally_of(&content));
                    metrics.add(&content);
                }
            }
        }
    }
}

fn brief(entry: &ProducerMessage) -> String {
    let producer = entry.producer();
    match entry {
        ProducerMessage::Watermark { after, watermark_ms, .. } => {
            format!("{producer} watermark {watermark_ms} after {after}")
        }
        ProducerMessage::Batch(batch) => {
            format!("{producer} batch {} of {} to {}", batch.seq, batch.digest, batch.watermark_ms)
        }
        ProducerMessage::Exemplars { payload, .. } => {
            format!("{producer} exemplars in {} bytes", payload.len())
        }
        ProducerMessage::Gap { from, until, .. } => {
            format!("{producer} gap from {from} to {until}")
        }
        ProducerMessage::Close { .. } => format!("{producer} close"),
    }
}

fn brief_answer(answer: &Result<Ack, ProposeError>) -> String {
    match answer {
        Ok(answer) => format!("{answer:?}"),
        Err(error) => error.to_string(),
    }
}
