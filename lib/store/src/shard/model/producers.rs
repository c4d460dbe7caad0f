//! What a shard knows of its producers, and how it acknowledges their messages.
//!
//! A batch is applied if its number is the next one of its producer. A batch that was applied before is recognised by
//! its digest. The shard is complete up to the lowest watermark of all live producers: every window before it has
//! arrived. No clock moves a watermark, and only the producer's own `Close` ends a producer.
//!
//! If the shard's data was replaced, by an export or by nothing, each producer continues with its next number. The
//! batches between were acknowledged before, and are lost with the data. A producer counts as closed until its next
//! message, since it may have ended.
//!
//! Producers that were closed long ago expire. Only the highest of their watermarks is kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_proto::{Ack, Digest, EdgeId, ProducerId, ProducerMessage, Seq};

use crate::family::commit::{DIGESTS_KEPT, ExpiredProducers, ProducerState};

#[derive(Clone, Debug, Default)]
pub(crate) struct Producers {
    /// Copied for each published view.
    known: BTreeMap<ProducerId, Arc<ProducerState>>,
    pub(crate) expired: ExpiredProducers,
    /// Whether the shard's data was replaced while its producers continue.
    pub(crate) were_replaced: bool,
    /// The epoch of the newest evaluator of rules. The writes of earlier ones are refused.
    pub(crate) evaluator_epoch: Option<u64>,
}

/// What a message does, decided before anything is changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The message is applied, and this is the producer's state afterwards.
    Apply(ProducerState),
    Ack(Ack),
}

/// The time up to which a shard has all data, and the producers that determine it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Completeness {
    /// `None` if the shard has no watermark of any producer.
    pub complete_to_ms: Option<i64>,
    /// Each live producer's watermark.
    pub live: Arc<[(ProducerId, i64)]>,
}

impl Completeness {
    /// The same if only some edges are waited for.
    pub fn of_awaited(&self, is_awaited: impl Fn(EdgeId) -> bool) -> Option<i64> {
        let awaited = self.live.iter().filter(|(producer, _)| is_awaited(producer.edge));
        let lowest = awaited.map(|(_, watermark_ms)| *watermark_ms).min();
        let latest = || self.live.iter().map(|(_, watermark_ms)| *watermark_ms).max();
        lowest.or_else(latest).or(self.complete_to_ms)
    }
}

impl Producers {
    pub(crate) fn insert(&mut self, producer: ProducerId, state: ProducerState) {
        self.known.insert(producer, Arc::new(state));
    }

    pub(crate) fn remove(&mut self, producer: ProducerId) {
        self.known.remove(&producer);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ProducerId, &ProducerState)> {
        self.known.iter().map(|(producer, state)| (producer, &**state))
    }

    pub(crate) fn get(&self, producer: ProducerId) -> Option<&ProducerState> {
        self.known.get(&producer).map(|state| &**state)
    }

    /// Whether no producer has ever sent anything.
    pub(crate) fn is_unused(&self) -> bool {
        self.known.is_empty()
            && self.evaluator_epoch.is_none()
            && !self.were_replaced
            && self.expired == ExpiredProducers::default()
    }

    pub(crate) fn completeness(&self) -> Completeness {
        let live: Arc<[_]> = self
            .known
            .iter()
            .filter(|(_, state)| !state.closed)
            .map(|(producer, state)| (*producer, state.watermark_ms))
            .collect();
        let lowest_live = live.iter().map(|(_, watermark_ms)| *watermark_ms).min();
        // A producer that was closed without a watermark does not count.
        let has_watermark = |watermark_ms: &i64| *watermark_ms > i64::MIN;
        let closed = self.known.values().map(|state| state.watermark_ms);
        let closed = closed.chain([self.expired.max_watermark_ms]);
        let highest_closed = || closed.filter(has_watermark).max();
        Completeness { complete_to_ms: lowest_live.or_else(highest_closed), live }
    }
}

/// `known`: the producer's state, if the shard has one. `was_replaced`: whether the shard's data was replaced.
pub(crate) fn decide(
    known: Option<&ProducerState>,
    was_replaced: bool,
    message: &ProducerMessage,
) -> Decision {
    let fresh = ProducerState { watermark_ms: i64::MIN, ..ProducerState::default() };
    let state = known.unwrap_or(&fresh);
    // The producer's state once it has sent every batch up to `before`. `None` if batches are missing.
    let state_after = |before: Seq| {
        if before <= state.last {
            Some(ProducerState { closed: false, ..state.clone() })
        } else if was_replaced {
            let digests = Default::default();
            Some(ProducerState { last: before, closed: false, digests, ..state.clone() })
        } else {
            None
        }
    };
    let out_of_sequence = Decision::Ack(Ack::OutOfSequence(state.last.next()));
    match message {
        ProducerMessage::Close { .. } if state.closed => Decision::Ack(Ack::Duplicate),
        _ if state.closed && !was_replaced => Decision::Ack(Ack::ProducerClosed),
        ProducerMessage::Close { .. } => {
            let digests = Default::default();
            Decision::Apply(ProducerState { closed: true, digests, ..state.clone() })
        }
        ProducerMessage::Exemplars { .. } => Decision::Apply(state.clone()),
        // A later batch overtook the watermark, and carried one of its own.
        ProducerMessage::Watermark { after, .. } if *after < state.last => {
            Decision::Ack(Ack::Duplicate)
        }
        ProducerMessage::Watermark { after, watermark_ms, .. } => match state_after(*after) {
            Some(next) => {
                let watermark_ms = next.watermark_ms.max(*watermark_ms);
                Decision::Apply(ProducerState { watermark_ms, ..next })
            }
            None => out_of_sequence,
        },
        ProducerMessage::Batch(batch) if batch.seq <= state.last => {
            Decision::Ack(ack_repeated(state, batch.seq, batch.digest))
        }
        ProducerMessage::Batch(batch) => match state_after(Seq(batch.seq.0 - 1)) {
            Some(mut next) => {
                next.last = batch.seq;
                next.watermark_ms = next.watermark_ms.max(batch.watermark_ms);
                next.digests.push_back(batch.digest);
                if next.digests.len() > DIGESTS_KEPT {
                    next.digests.pop_front();
                }
                Decision::Apply(next)
            }
            None => out_of_sequence,
        },
    }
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

    fn close() -> ProducerMessage {
        ProducerMessage::Close { producer: producer(1) }
    }

    /// Decides and applies as a shard does.
    fn propose(state: &mut Option<ProducerState>, message: &ProducerMessage) -> Ack {
        match decide(state.as_ref(), false, message) {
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
            (close(), Ack::Applied),
            (close(), Ack::Duplicate),
            (batch(2, 22, 20), Ack::ProducerClosed),
            (batch(3, 33, 20), Ack::ProducerClosed),
            (watermark(2, 99), Ack::ProducerClosed),
        ];
        for (step, (message, expected)) in script.iter().enumerate() {
            assert_eq!(propose(&mut state, message), *expected, "step {step}: {message:?}");
        }
        assert_eq!(state.expect("the producer is known").watermark_ms, 20);
    }

    #[test]
    fn producers_continue_with_their_next_batch_after_the_data_was_replaced() {
        let script = [
            (batch(40, 40, 10), Ack::Applied),
            (batch(40, 40, 10), Ack::Duplicate),
            // Batch 41 was acknowledged before the data was replaced, and is lost.
            (batch(42, 42, 20), Ack::Applied),
            (batch(42, 42, 20), Ack::Duplicate),
            (batch(42, 43, 20), Ack::DigestMismatch),
            (watermark(45, 30), Ack::Applied),
            (batch(46, 46, 40), Ack::Applied),
            (close(), Ack::Applied),
            (close(), Ack::Duplicate),
        ];
        let mut state = None;
        for (step, (message, expected)) in script.iter().enumerate() {
            let ack = match decide(state.as_ref(), true, message) {
                Decision::Apply(next) => {
                    state = Some(next);
                    Ack::Applied
                }
                Decision::Ack(ack) => ack,
            };
            assert_eq!(ack, *expected, "step {step}: {message:?}");
        }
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
    fn completeness_is_the_lowest_live_watermark_and_outlives_the_last_producer() {
        let mut producers = Producers::default();
        assert_eq!(producers.completeness().complete_to_ms, None);
        let live = |watermark_ms| ProducerState { watermark_ms, ..ProducerState::default() };
        producers.insert(producer(1), live(30));
        producers.insert(producer(2), live(20));
        assert_eq!(producers.completeness().complete_to_ms, Some(20));
        producers.insert(producer(2), ProducerState { closed: true, ..live(20) });
        assert_eq!(producers.completeness().complete_to_ms, Some(30));
        producers.insert(producer(1), ProducerState { closed: true, ..live(30) });
        assert_eq!(producers.completeness().complete_to_ms, Some(30));
        assert!(producers.completeness().live.is_empty());
    }
}
