//! Exemplars: the slowest span of each group and minute, which leads from a latency in a graph to a
//! trace.
//!
//! Merging keeps the slower of two spans, so the result does not depend on order or repetition:
//! edges and shards can merge exemplars at any time and send them again. Exemplars add nothing to
//! the counters.
//!
//! The families of dependencies and of inbound calls keep the call with the lowest id instead: see
//! [`Exemplar::for_call`].

use std::collections::BTreeMap;

use tributary_time::{Millis, Timestamp};

use crate::codec::{DecodeError, Reader, Writer};
use crate::spans::group::GroupId;
use crate::tenant::Tenant;

/// The ids by which a tracing backend finds a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpanIds {
    pub trace: [u8; 16],
    pub span: [u8; 8],
}

/// An example span: its duration, its end time, and the ids by which a tracing backend finds it.
/// The greater of two exemplars is the one to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exemplar {
    pub duration_ns: u64,
    /// The end time of the span.
    pub end: Timestamp,
    pub ids: SpanIds,
}

/// The exemplars of one group: one for each minute, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exemplars(Vec<Exemplar>);

pub type ExemplarsByGroup = BTreeMap<Tenant, BTreeMap<GroupId, Exemplars>>;

impl SpanIds {
    /// Returns the ids, or `None` if one consists of zeros, which OpenTelemetry defines as invalid.
    pub fn new(trace: [u8; 16], span: [u8; 8]) -> Option<Self> {
        (trace != [0; 16] && span != [0; 8]).then_some(SpanIds { trace, span })
    }
}

impl Exemplar {
    /// Builds the exemplar of a call, for which a lower span id ranks higher. `ids` are those of
    /// the client span, which the server span has as its parent. So the edges of caller and callee
    /// choose the same call without talking to each other. Its duration means nothing.
    pub fn for_call(ids: SpanIds, end: Timestamp) -> Self {
        Exemplar { duration_ns: !u64::from_be_bytes(ids.span), end, ids }
    }

    /// The end of the minute in which the span ended.
    #[inline]
    pub fn minute(&self) -> Timestamp {
        let minute = self.end.as_ms().div_euclid(Millis::MINUTE.as_ms()).saturating_add(1);
        Timestamp::EPOCH + Millis::MINUTE.saturating_mul(minute)
    }
}

impl Exemplars {
    pub fn add(&mut self, exemplar: Exemplar) {
        let minute = exemplar.minute();
        if self.0.last().is_none_or(|last| last.minute() < minute) {
            return self.0.push(exemplar);
        }
        match self.0.binary_search_by_key(&minute, Exemplar::minute) {
            Ok(at) => self.0[at] = exemplar.max(self.0[at]),
            Err(at) => self.0.insert(at, exemplar),
        }
    }

    pub fn merge(&mut self, other: &Exemplars) {
        let ends = self.0.last().zip(other.0.first());
        let is_later = ends.is_none_or(|(last, first)| last.minute() < first.minute());
        self.0.extend_from_slice(&other.0);
        if !is_later {
            self.0.sort_by_key(Exemplar::minute);
            self.0.dedup_by(|later, earlier| {
                let has_same_minute = later.minute() == earlier.minute();
                if has_same_minute {
                    *earlier = (*earlier).max(*later);
                }
                has_same_minute
            });
        }
    }

    /// Removes the minutes for whose end `keep` returns false.
    pub fn retain(&mut self, mut keep: impl FnMut(Timestamp) -> bool) {
        self.0.retain(|exemplar| keep(exemplar.minute()));
    }

    /// All exemplars in ascending order, each with the end of its minute.
    pub fn iter(&self) -> impl Iterator<Item = (Timestamp, &Exemplar)> {
        self.0.iter().map(|exemplar| (exemplar.minute(), exemplar))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn encode(&self, w: &mut Writer) {
        w.varint_u64(self.0.len() as u64);
        let mut before_ms = 0i64;
        for exemplar in &self.0 {
            w.signed(exemplar.end.as_ms().wrapping_sub(before_ms));
            before_ms = exemplar.end.as_ms();
            w.varint_u64(exemplar.duration_ns);
            w.fixed(exemplar.ids.trace);
            w.fixed(exemplar.ids.span);
        }
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = r.varint()?;
        let max_count = r.left() / size_of::<SpanIds>();
        let mut exemplars = Exemplars(Vec::with_capacity(max_count.min(count as usize)));
        let mut end_ms = 0i64;
        for _ in 0..count {
            end_ms = end_ms.wrapping_add(r.signed()?);
            let duration_ns = r.varint()?;
            let ids = SpanIds { trace: r.fixed()?, span: r.fixed()? };
            let exemplar = Exemplar { duration_ns, end: Timestamp::from_ms(end_ms), ids };
            if exemplars.0.last().is_some_and(|last| last.minute() >= exemplar.minute()) {
                return Err(DecodeError::Bad("exemplars: order"));
            }
            exemplars.0.push(exemplar);
        }
        Ok(exemplars)
    }
}

const EXEMPLARS_V1: u8 = 1;

/// Encodes exemplars as the payload that an edge sends to a shard.
pub fn encode_exemplars(by_group: &ExemplarsByGroup) -> Vec<u8> {
    let mut w = Writer::new();
    w.u8(EXEMPLARS_V1);
    w.varint_u64(by_group.len() as u64);
    for (tenant, groups) in by_group {
        w.str(tenant.as_str());
        w.varint_u64(groups.len() as u64);
        for (id, exemplars) in groups {
            w.fixed(id.0.to_le_bytes());
            exemplars.encode(&mut w);
        }
    }
    w.into_bytes()
}

pub fn decode_exemplars(bytes: &[u8]) -> Result<ExemplarsByGroup, DecodeError> {
    let mut r = Reader::new(bytes);
    match r.u8()? {
        EXEMPLARS_V1 => {}
        other => return Err(DecodeError::UnknownVersion(other)),
    }
    let mut by_group = ExemplarsByGroup::new();
    for _ in 0..r.varint()? {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let groups = by_group.entry(tenant).or_default();
        for _ in 0..r.varint()? {
            let id = GroupId(u128::from_le_bytes(r.fixed()?));
            groups.insert(id, Exemplars::decode(&mut r)?);
        }
    }
    r.finish()?;
    Ok(by_group)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn exemplar() -> impl Strategy<Value = Exemplar> {
        let ids = (any::<[u8; 16]>(), any::<[u8; 8]>());
        let times = prop_oneof![-3..3i64, Just(i64::MIN), Just(i64::MAX / 30_000)];
        (0..4u64, times, ids).prop_map(|(duration_ns, half_minutes, (trace, span))| Exemplar {
            duration_ns,
            end: Timestamp::from_ms(half_minutes.saturating_mul(30_000)),
            ids: SpanIds { trace, span },
        })
    }

    fn exemplars_from(spans: &[Exemplar]) -> Exemplars {
        let mut exemplars = Exemplars::default();
        for exemplar in spans {
            exemplars.add(*exemplar);
        }
        exemplars
    }

    proptest! {
        #[test]
        fn merging_in_any_order_and_repeatedly_gives_the_same(spans in vec(exemplar(), 0..20), cut in 0..20usize) {
            let expected = exemplars_from(&spans);
            let (first, second) = spans.split_at(cut.min(spans.len()));
            let mut merged = exemplars_from(second);
            merged.merge(&exemplars_from(first));
            merged.merge(&expected);
            prop_assert_eq!(&merged, &expected);
            for (minute, slowest) in expected.iter() {
                let same = spans.iter().filter(|exemplar| exemplar.minute() == minute);
                prop_assert_eq!(same.map(|exemplar| exemplar.duration_ns).max(), Some(slowest.duration_ns));
            }
        }

        #[test]
        fn encoding_round_trips(spans in vec(vec(exemplar(), 0..5), 0..4)) {
            let groups: BTreeMap<_, _> = (0..).map(GroupId).zip(spans.iter().map(|group| exemplars_from(group))).collect();
            let by_group = ExemplarsByGroup::from([(Tenant::default(), groups)]);
            prop_assert_eq!(decode_exemplars(&encode_exemplars(&by_group)), Ok(by_group));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..80)) {
            let _ = decode_exemplars(&bytes);
        }
    }

    #[test]
    fn time_on_a_minute_boundary_belongs_to_the_next_minute() {
        let minutes_ms = [0, 59_999, 60_000, -1].map(|end_ms| {
            let ids = SpanIds { trace: [1; 16], span: [1; 8] };
            Exemplar { duration_ns: 1, end: Timestamp::from_ms(end_ms), ids }.minute().as_ms()
        });
        assert_eq!(minutes_ms, [60_000, 60_000, 120_000, 0]);
    }
}
