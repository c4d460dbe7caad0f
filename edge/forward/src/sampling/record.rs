//! A record of a waiting log.
//!
//! ```text
//! format 1 · own 1 · time 8 · baseline 8 · decisions · hashes of traces · the entry, if it is a request
//! ```

use bytes::Bytes;
use tributary_model::Threshold;
use tributary_model::codec::{Reader, Writer};
use tributary_proto::link::ShareDecisions;
use tributary_time::Timestamp;

use crate::addressed_entry::AddressedEntry;
use crate::message::span::TraceId;

const FORMAT: u8 = 2;

/// The decision to keep a trace, with the threshold that it has passed. For the trace of an
/// exemplar, the threshold is [`Threshold::NEVER`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Decision {
    pub(crate) trace: TraceId,
    pub(crate) threshold: Threshold,
}

/// The part of a waiting log's record that is also kept in memory: everything but the request
/// itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Whether the record comes from this edge, and not from the relay.
    pub(crate) is_own: bool,
    pub(crate) time: Timestamp,
    /// The tenant's baseline when the request arrived: the sampling threshold of its policy without
    /// conditions. A trace that passes it is kept without a decision.
    pub(crate) baseline: Threshold,
    pub(crate) decisions: Vec<Decision>,
    /// The [`hash`] of each trace in the request that has not passed the baseline.
    pub(crate) traces: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) summary: Summary,
    /// The trace request, addressed to the destinations with tail sampling that existed when it
    /// arrived. `None` in a record that has only decisions.
    pub(crate) request: Option<AddressedEntry>,
}

/// A 32-bit hash of a trace id, by which the sampler finds the requests with spans of that trace. A
/// collision only makes it read a request in vain.
pub(crate) fn hash(trace: TraceId) -> u32 {
    let id = u128::from_be_bytes(trace);
    ((id as u64 ^ ((id >> 64) as u64).rotate_left(29)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32)
        as u32
}

impl Decision {
    pub(crate) const BYTES: usize = ShareDecisions::BYTES_PER_DECISION;

    pub(crate) fn encode_all(decisions: &[Decision]) -> Vec<u8> {
        decisions
            .iter()
            .flat_map(|decision| {
                decision.trace.into_iter().chain(decision.threshold.0.to_le_bytes())
            })
            .collect()
    }

    pub(crate) fn decode_all(encoded: &[u8]) -> impl Iterator<Item = Decision> {
        let mut r = Reader::new(encoded);
        std::iter::from_fn(move || {
            let trace = r.fixed().ok()?;
            let threshold = u64::from_le_bytes(r.fixed().ok()?);
            Some(Decision { trace, threshold: Threshold(threshold).min(Threshold::NEVER) })
        })
    }
}

impl Record {
    pub(crate) fn encode(&self) -> [Bytes; 2] {
        let Summary { is_own, time, baseline, decisions, traces } = &self.summary;
        let [head, body] = self.request.as_ref().map(AddressedEntry::encode).unwrap_or_default();
        let mut w = Writer::new();
        w.fixed([FORMAT, u8::from(*is_own)]);
        w.fixed(time.as_ms().to_le_bytes());
        w.fixed(baseline.0.to_le_bytes());
        w.bytes(&Decision::encode_all(decisions));
        w.bytes(&traces.iter().flat_map(|hash| hash.to_le_bytes()).collect::<Vec<_>>());
        w.raw(&head);
        [w.into_bytes().into(), body]
    }

    /// Decodes a record of a waiting log. Returns `None` if it has another format.
    pub(crate) fn decode(record: Bytes) -> Option<Self> {
        let mut r = Reader::new(&record);
        let [FORMAT, is_own] = r.fixed().ok()? else { return None };
        let summary = Summary {
            is_own: is_own == 1,
            time: Timestamp::from_ms(i64::from_le_bytes(r.fixed().ok()?)),
            baseline: Threshold(u64::from_le_bytes(r.fixed().ok()?)),
            decisions: Decision::decode_all(r.bytes().ok()?).collect(),
            traces: r.bytes().ok()?.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect(),
        };
        let rest = record.slice(record.len() - r.left()..);
        let request = if rest.is_empty() { None } else { Some(AddressedEntry::decode(rest)?) };
        Some(Record { summary, request })
    }
}
