//! Idempotent producers: a shard's state of its producers, and the rules for acknowledging their
//! messages.
//!
//! A batch is applied if its number is the next one of its producer. A batch that was applied
//! before is recognised by its digest. The shard is complete up to the lowest watermark of all live
//! producers: every window before it has arrived. No clock moves a watermark, and only the
//! producer's own `Close` ends a producer.
//!
//! A shard that was restored may lack batches that it had acknowledged. The edge sends them again,
//! or says with a `Gap` that it no longer has them. A **suspended** producer counts as closed until
//! its next message, since it may have ended.
//!
//! Producers that were closed long ago expire. Only the highest of their watermarks is kept.

use std::sync::{Arc, OnceLock};

use rpds::RedBlackTreeMapSync;
use tributary_proto::link::{EdgeProducers, OpenProducer};
use tributary_proto::{Ack, BootId, Digest, EdgeId, ProducerId, ProducerMessage, Seq};
use tributary_time::Timestamp;

use crate::family::commit::{DIGESTS_KEPT, ExpiredProducers, ProducerState};

/// The maximum number of open producers of one edge that are listed at a time.
const MAX_LISTED: usize = 64;

/// A shard's state of all its producers. Each published view has its own version. The maps share
/// their nodes with earlier versions, so a change copies only the path to one producer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Producers {
    live: RedBlackTreeMapSync<ProducerId, ProducerState>,
    /// The watermarks of `live`, cached when a query first asks for them.
    watermarks: OnceLock<Arc<[(ProducerId, Timestamp)]>>,
    /// The closed and the suspended producers. Each restart of an edge adds one.
    closed: RedBlackTreeMapSync<ProducerId, ProducerState>,
    pub(crate) expired: ExpiredProducers,
    /// The epoch of the newest evaluator of rules. The writes of earlier ones are rejected.
    pub(crate) evaluator_epoch: Option<u64>,
}

/// The effect of a message, decided before anything is changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The message is applied, and this is the producer's state afterwards.
    Apply(ProducerState),
    /// The message changes nothing, and gets this response.
    Ack(Ack),
}

/// The time up to which a shard has all data, and the producers that determine it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Completeness {
    /// The completeness time. `None` if the shard has no watermark of any producer.
    pub complete_to: Option<Timestamp>,
    /// Each live producer's watermark.
    pub live: Arc<[(ProducerId, Timestamp)]>,
}

impl Completeness {
    /// The time up to which the shard is complete if only some edges are waited for.
    pub fn for_awaited_edges(&self, is_awaited: impl Fn(EdgeId) -> bool) -> Option<Timestamp> {
        let awaited = self.live.iter().filter(|(producer, _)| is_awaited(producer.edge));
        let lowest = awaited.map(|(_, watermark)| *watermark).min();
        lowest
            .or_else(|| self.live.iter().map(|(_, watermark)| *watermark).max())
            .or(self.complete_to)
    }
}

impl Producers {
    pub(crate) fn insert(&mut self, producer: ProducerId, state: ProducerState) {
        if self.get(producer).is_some_and(|known| known.closed != state.closed) {
            self.remove(producer);
        }
        self.watermarks.take();
        let producers = if state.closed { &mut self.closed } else { &mut self.live };
        producers.insert_mut(producer, state);
    }

    pub(crate) fn remove(&mut self, producer: ProducerId) {
        self.watermarks.take();
        self.live.remove_mut(&producer);
        self.closed.remove_mut(&producer);
    }

    /// The live producers in ascending order, and then the closed ones.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ProducerId, &ProducerState)> {
        self.live.iter().chain(&self.closed)
    }

    pub(crate) fn get(&self, producer: ProducerId) -> Option<&ProducerState> {
        self.live.get(&producer).or_else(|| self.closed.get(&producer))
    }

    pub(crate) fn for_edge(&self, edge: EdgeId) -> EdgeProducers {
        let with_boot = |byte| ProducerId { edge, boot: BootId([byte; 8]) };
        let boots = with_boot(0)..=with_boot(u8::MAX);
        let mut listed = EdgeProducers::default();
        for (producer, state) in self.live.range(boots.clone()).chain(self.closed.range(boots)) {
            let watermark_ms =
                (state.watermark > Timestamp::MIN).then_some(state.watermark.as_ms());
            if state.closed && !state.is_suspended {
                listed.closed_to_ms = listed.closed_to_ms.max(watermark_ms);
            } else if listed.open.len() < MAX_LISTED {
                let boot = u64::from_be_bytes(producer.boot.0);
                listed.open.push(OpenProducer { boot, watermark_ms });
            }
        }
        listed
    }

    pub(crate) fn completeness(&self) -> Completeness {
        // Each query calls this for each shard, and an iterator over these maps allocates memory.
        let live = Arc::clone(self.watermarks.get_or_init(|| {
            self.live.iter().map(|(producer, state)| (*producer, state.watermark)).collect()
        }));
        let lowest_live = live.iter().map(|(_, watermark)| *watermark).min();
        let highest_closed = || {
            let closed = self.closed.values().map(|state| state.watermark);
            // A producer that was closed without a watermark does not count.
            closed.chain([self.expired.max_watermark]).filter(|time| *time > Timestamp::MIN).max()
        };
        Completeness { complete_to: lowest_live.or_else(highest_closed), live }
    }
}

/// Decides whether a producer's message is applied, or only acknowledged. `known` is the producer's
/// state, if the shard has one.
pub(crate) fn decide(known: Option<&ProducerState>, message: &ProducerMessage) -> Decision {
    let fresh = ProducerState { watermark: Timestamp::MIN, ..ProducerState::default() };
    let state = known.unwrap_or(&fresh);
    let live = || ProducerState { closed: false, is_suspended: false, ..state.clone() };
    let is_closed = state.closed && !state.is_suspended;
    let next = match message {
        ProducerMessage::Close { .. } if is_closed => return Decision::Ack(Ack::Duplicate),
        _ if is_closed => return Decision::Ack(Ack::ProducerClosed),
        _ if message.after() > state.last => {
            return Decision::Ack(Ack::OutOfSequence(state.last.next()));
        }
        ProducerMessage::Close { .. } => {
            ProducerState { closed: true, digests: Default::default(), ..live() }
        }
        ProducerMessage::Exemplars { .. } => state.clone(),
        ProducerMessage::Batch(batch) if batch.seq <= state.last => {
            return Decision::Ack(ack_repeated(state, batch.seq, batch.digest));
        }
        // A later batch overtook the message, and carried a watermark of its own.
        _ if message.after() < state.last => return Decision::Ack(Ack::Duplicate),
        ProducerMessage::Watermark { watermark_ms, .. } => ProducerState {
            watermark: state.watermark.max(Timestamp::from_ms(*watermark_ms)),
            ..live()
        },
        ProducerMessage::Gap { until, .. } => {
            ProducerState { last: state.last.max(*until), digests: Default::default(), ..live() }
        }
        ProducerMessage::Batch(batch) => {
            let watermark = state.watermark.max(Timestamp::from_ms(batch.watermark_ms));
            let mut next = ProducerState { last: batch.seq, watermark, ..live() };
            if next.digests.len() >= DIGESTS_KEPT {
                next.digests.pop_front();
            }
            next.digests.push_back(batch.digest);
            next
        }
    };
    Decision::Apply(next)
}

fn ack_repeated(state: &ProducerState, seq: Seq, digest: Digest) -> Ack {
    let back = (state.last.0 - seq.0) as usize;
    match state.digests.iter().nth_back(back) {
        Some(known) if *known == digest => Ack::Duplicate,
        _ => Ack::DigestMismatch,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use tributary_proto::{BootId, DeltaBatch, EdgeId, ShardId};

    fn producer(boot: u8) -> ProducerId {
        ProducerId { edge: EdgeId([1; 16]), boot: BootId([boot; 8]) }
    }

    fn batch(seq: u64, digest: u128, watermark_ms: i64) -> ProducerMessage {
        ProducerMessage::Batch(DeltaBatch {
            producer: producer(1),
            shard: ShardId(0),
            seq: Seq(seq),
            digest: Digest(digest),
            watermark_ms,
            payload: Bytes::new(),
        })
    }

    fn watermark(after: u64, watermark_ms: i64) -> ProducerMessage {
        ProducerMessage::Watermark { producer: producer(1), after: Seq(after), watermark_ms }
    }

    fn gap(from: u64, until: u64) -> ProducerMessage {
        ProducerMessage::Gap { producer: producer(1), from: Seq(from), until: Seq(until) }
    }

    fn close(after: u64) -> ProducerMessage {
        ProducerMessage::Close { producer: producer(1), after: Seq(after) }
    }

    /// Decides and applies as a shard does.
    fn propose(state: &mut Option<ProducerState>, message: &ProducerMessage) -> Ack {
        match decide(state.as_ref(), message) {
            Decision::Apply(next) => {
                *state = Some(next);
                Ack::Applied
            }
            Decision::Ack(ack) => ack,
        }
    }

    #[test]
    fn messages_of_a_producer_are_acknowledged_by_sequence_until_it_closes() {
        let mut state = None;
        let script = [
            (watermark(0, 10), Ack::Applied),
            (batch(2, 22, 20), Ack::OutOfSequence(Seq(1))),
            (batch(1, 11, 20), Ack::Applied),
            (batch(1, 11, 20), Ack::Duplicate),
            (batch(1, 12, 20), Ack::DigestMismatch),
            (watermark(0, 99), Ack::Duplicate),
            (watermark(2, 99), Ack::OutOfSequence(Seq(2))),
            (batch(2, 22, 15), Ack::Applied),
            (batch(1, 11, 20), Ack::Duplicate),
            (close(3), Ack::OutOfSequence(Seq(3))),
            (close(2), Ack::Applied),
            (close(2), Ack::Duplicate),
            (batch(2, 22, 20), Ack::ProducerClosed),
            (batch(3, 33, 20), Ack::ProducerClosed),
            (watermark(2, 99), Ack::ProducerClosed),
        ];
        for (step, (message, expected)) in script.iter().enumerate() {
            assert_eq!(propose(&mut state, message), *expected, "step {step}: {message:?}");
        }
        assert_eq!(state.expect("the producer is known").watermark, Timestamp::from_ms(20));
    }

    #[test]
    fn a_suspended_producer_continues_after_a_gap_that_its_edge_has_declared() {
        let script = [
            (batch(42, 42, 20), Ack::OutOfSequence(Seq(40))),
            (gap(41, 41), Ack::OutOfSequence(Seq(40))),
            (gap(39, 41), Ack::Duplicate),
            (gap(40, 41), Ack::Applied),
            (batch(42, 42, 20), Ack::Applied),
            (gap(40, 41), Ack::Duplicate),
            (batch(42, 42, 20), Ack::Duplicate),
        ];
        let mut state = Some(ProducerState {
            last: Seq(39),
            closed: true,
            is_suspended: true,
            ..Default::default()
        });
        for (step, (message, expected)) in script.iter().enumerate() {
            assert_eq!(propose(&mut state, message), *expected, "step {step}: {message:?}");
        }
        assert!(!state.expect("the producer is known").closed);
    }

    #[test]
    fn a_repeated_batch_older_than_the_remembered_digests_is_a_mismatch() {
        let mut state = None;
        let last = DIGESTS_KEPT as u64 + 1;
        for seq in 1..=last {
            assert_eq!(propose(&mut state, &batch(seq, seq.into(), 0)), Ack::Applied);
        }
        assert_eq!(propose(&mut state, &batch(2, 2, 0)), Ack::Duplicate);
        assert_eq!(propose(&mut state, &batch(1, 1, 0)), Ack::DigestMismatch);
    }

    #[test]
    fn a_change_of_a_live_producer_does_not_copy_the_closed_ones() {
        let closed = ProducerState { closed: true, ..ProducerState::default() };
        let mut producers = Producers::default();
        producers.insert(producer(1), closed);
        let published = producers.clone();
        producers.insert(producer(2), ProducerState::default());
        assert!(published.closed.ptr_eq(&producers.closed));
        // A suspended producer becomes live again.
        producers.insert(producer(1), ProducerState::default());
        assert_eq!(
            [&published, &producers].map(|version| version.completeness().live.len()),
            [0, 2]
        );
        assert_eq!(producers.iter().count(), 2);
    }

    #[test]
    fn completeness_is_the_lowest_live_watermark_and_outlives_the_last_producer() {
        let mut producers = Producers::default();
        assert_eq!(producers.completeness().complete_to, None);
        let at = Timestamp::from_ms;
        let live = |watermark_ms| ProducerState {
            watermark: at(watermark_ms),
            ..ProducerState::default()
        };
        producers.insert(producer(1), live(30));
        producers.insert(producer(2), live(20));
        assert_eq!(producers.completeness().complete_to, Some(at(20)));
        producers.insert(producer(2), ProducerState { closed: true, ..live(20) });
        assert_eq!(producers.completeness().complete_to, Some(at(30)));
        producers.insert(producer(1), ProducerState { closed: true, ..live(30) });
        assert_eq!(producers.completeness().complete_to, Some(at(30)));
        assert!(producers.completeness().live.is_empty());
    }
}
