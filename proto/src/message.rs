//! The messages that an edge sends to a shard, and the shard's acknowledgements.

use bytes::Bytes;
use thiserror::Error;

use crate::{Digest, ProducerId, Seq, ShardId};

/// A message from a producer to one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProducerMessage {
    /// The producer has sent every window up to `watermark_ms`; the last batch of them for this
    /// shard has the number `after`. The first watermark registers the producer with the shard.
    Watermark {
        producer: ProducerId,
        after: Seq,
        watermark_ms: i64,
    },
    Batch(DeltaBatch),
    /// The producer's exemplars for this shard. They add nothing to the counters, so they may be
    /// sent again.
    Exemplars {
        producer: ProducerId,
        payload: Bytes,
    },
    /// The edge no longer has the batches `from` to `until`, which the shard lacks. The shard
    /// continues without them, if `from` is still its next number.
    Gap {
        producer: ProducerId,
        from: Seq,
        until: Seq,
    },
    /// The producer's process has ended, and its last batch for this shard has the number `after`.
    /// If `after` is zero, the shard closes the producer regardless of which batches it has.
    Close {
        producer: ProducerId,
        after: Seq,
    },
}

/// One producer's deltas for one shard, from one flush. Each batch is counted exactly once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeltaBatch {
    pub producer: ProducerId,
    pub shard: ShardId,
    pub seq: Seq,
    pub digest: Digest,
    /// Once this batch is applied, the shard has all of the producer's windows up to this time.
    pub watermark_ms: i64,
    pub payload: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    /// The message is applied, and is durable together with its watermark.
    Applied,
    /// The message is applied and durable, but the cores have dropped rows of the batch, or an
    /// operator has skipped it. So the shard may lack labels that the batch had.
    AppliedInPart,
    /// The batch was applied before, with the same digest.
    Duplicate,
    /// An earlier batch is missing. The value is the number from which to send again.
    OutOfSequence(Seq),
    /// A batch with this number was applied with another digest, or too long ago to compare: two
    /// copies of an edge's disk are sending as the same producer.
    DigestMismatch,
    /// The producer was closed, so the shard accepts no more batches from it.
    ProducerClosed,
}

impl ProducerMessage {
    /// The time up to which the producer has sent all windows, if the message says so.
    pub fn watermark_ms(&self) -> Option<i64> {
        let (ProducerMessage::Batch(DeltaBatch { watermark_ms, .. })
        | ProducerMessage::Watermark { watermark_ms, .. }) = self
        else {
            return None;
        };
        if *watermark_ms == i64::MIN { None } else { Some(*watermark_ms) }
    }

    /// Replaces the watermark, if the message is of a kind that has one.
    #[must_use]
    pub fn with_watermark(mut self, time_ms: i64) -> Self {
        if let ProducerMessage::Batch(DeltaBatch { watermark_ms, .. })
        | ProducerMessage::Watermark { watermark_ms, .. } = &mut self
        {
            *watermark_ms = time_ms;
        }
        self
    }

    /// The size of the encoded counts, samples or exemplars in the message.
    pub fn payload_bytes(&self) -> usize {
        match self {
            ProducerMessage::Batch(DeltaBatch { payload, .. })
            | ProducerMessage::Exemplars { payload, .. } => payload.len(),
            ProducerMessage::Watermark { .. }
            | ProducerMessage::Gap { .. }
            | ProducerMessage::Close { .. } => 0,
        }
    }

    /// The number of the batch that the shard must have before it applies this message.
    pub fn after(&self) -> Seq {
        match self {
            ProducerMessage::Batch(DeltaBatch { seq, .. })
            | ProducerMessage::Gap { from: seq, .. } => Seq(seq.0.saturating_sub(1)),
            ProducerMessage::Watermark { after, .. } | ProducerMessage::Close { after, .. } => {
                *after
            }
            ProducerMessage::Exemplars { .. } => Seq(0),
        }
    }

    pub fn producer(&self) -> ProducerId {
        match self {
            ProducerMessage::Watermark { producer, .. }
            | ProducerMessage::Gap { producer, .. }
            | ProducerMessage::Close { producer, .. }
            | ProducerMessage::Exemplars { producer, .. } => *producer,
            ProducerMessage::Batch(batch) => batch.producer,
        }
    }
}

/// Why a shard did not acknowledge a message.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ProposeError {
    /// It is unknown whether the message was applied: send it again.
    #[error("shard {shard} is not available: {reason}")]
    Unavailable { shard: ShardId, reason: String },
    /// The payload cannot be decoded. Sending it again does not help.
    #[error("shard {shard} rejected a malformed message: {reason}")]
    Malformed { shard: ShardId, reason: String },
}

impl ProposeError {
    pub fn is_retryable(&self) -> bool {
        matches!(self, ProposeError::Unavailable { .. })
    }
}
