//! The periods of a tenant's past for which a shard has received data late (decision 0145).
//!
//! Each period has a **revision**, which grows with each late batch of the tenant. A reader keeps the
//! last revision that it has seen, and asks for the periods with later ones. The shard knows nothing
//! of its readers, and keeps only a few periods: it merges two when there are too many. So a reader
//! may get more than was late, but never less.

use rpds::RedBlackTreeMapSync;
use tributary_model::Tenant;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_proto::EdgeId;
use tributary_time::{Millis, Timestamp};

use crate::family::read_time;

/// The delay from which late spans change the [history
/// revision](crate::View::history_revision) of their tenant.
pub const LATE_BATCH: Millis = Millis::from_mins(2);
/// The most periods that a shard keeps for one tenant.
pub const MAX_LATE_PERIODS: usize = 32;
/// The time that is added to the age of a period when two are chosen for a merge. It is about the
/// interval at which readers ask, so that the periods since their last request count as equally new.
const READ_INTERVAL: Millis = Millis::from_secs(10);

/// The late periods of all tenants of a shard. Most batches change it, so versions share their nodes.
pub(crate) type LatePeriodsByTenant = RedBlackTreeMapSync<Tenant, LatePeriods>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LateKind {
    /// Windows of spans for which no rule has waited.
    Spans,
    /// Samples and OTLP metrics. Nothing waits for them, so all count as late by their delay.
    Samples,
    /// Samples that rules have recorded long after their time.
    Results,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatePeriod {
    pub kind: LateKind,
    /// The time of the earliest late data. Both it and `to` are included.
    pub from: Timestamp,
    pub to: Timestamp,
    /// The longest time by which some of the data was late.
    pub delay: Millis,
    /// When the last of the data was received.
    pub received: Timestamp,
    /// That time, raised to exceed the revisions before it. So a wrong clock cannot hide a period.
    pub revision: Timestamp,
    /// The edge that has sent the data. `None` if there were several, or none.
    pub edge: Option<EdgeId>,
}

/// The late periods of one tenant, in the order of their revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LatePeriods(Vec<LatePeriod>);

impl LatePeriod {
    /// Returns the period that stands for this one and an earlier one of the same kind.
    fn merged(self, other: LatePeriod) -> Self {
        LatePeriod {
            from: self.from.min(other.from),
            to: self.to.max(other.to),
            delay: self.delay.max(other.delay),
            edge: self.edge.filter(|_| self.edge == other.edge),
            ..self
        }
    }
}

impl LatePeriods {
    pub(crate) fn as_slice(&self) -> &[LatePeriod] {
        &self.0
    }

    /// Returns these periods with a further one, whose revision is the time at which it was received.
    #[must_use]
    pub(crate) fn with(&self, mut period: LatePeriod) -> Self {
        if let Some(last) = self.0.last() {
            period.revision = period.revision.max(last.revision.saturating_add(Millis::ONE));
        }
        let mut periods = [&self.0[..], &[period]].concat();
        if periods.len() > MAX_LATE_PERIODS {
            let (earlier, later) = closest_pair(&periods, period.received);
            periods[later] = periods[later].merged(periods[earlier]);
            periods.remove(earlier);
        }
        LatePeriods(periods)
    }

    pub(crate) fn encode(&self, w: &mut Writer) {
        w.varint(self.0.len() as u64);
        for LatePeriod { kind, from, to, delay, received, revision, edge } in &self.0 {
            w.u8(*kind as u8);
            for ms in [from.as_ms(), to.as_ms(), delay.as_ms(), received.as_ms(), revision.as_ms()]
            {
                w.signed(ms);
            }
            w.u8(edge.is_some().into());
            if let Some(edge) = edge {
                w.fixed(edge.0);
            }
        }
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut periods = Vec::new();
        for _ in 0..r.varint()? {
            let kinds = [LateKind::Spans, LateKind::Samples, LateKind::Results];
            let kind = *kinds.get(usize::from(r.u8()?)).ok_or(DecodeError::Bad("late period"))?;
            let from = read_time(r)?;
            let to = read_time(r)?;
            let delay = Millis::from_ms(r.signed()?);
            let received = read_time(r)?;
            let revision = read_time(r)?;
            let edge = if r.u8()? > 0 { Some(EdgeId(r.fixed()?)) } else { None };
            periods.push(LatePeriod { kind, from, to, delay, received, revision, edge });
        }
        Ok(LatePeriods(periods))
    }
}

/// The positions of the two periods of one kind whose merge is the shortest for its age. So the
/// latest periods stay precise, and older ones get longer.
fn closest_pair(periods: &[LatePeriod], now: Timestamp) -> (usize, usize) {
    let mut closest = (f64::INFINITY, (0, 0));
    for (later, second) in periods.iter().enumerate() {
        // A time in the future is that of a clock that was ahead.
        let age = now.max(second.received).saturating_since(now.min(second.received));
        let age = age.saturating_add(READ_INTERVAL);
        let same_kind = |(_, first): &(usize, &LatePeriod)| first.kind == second.kind;
        for (earlier, first) in periods[..later].iter().enumerate().filter(same_kind) {
            let length = first.to.max(second.to).saturating_since(first.from.min(second.from));
            let cost = length.as_ms() as f64 / age.as_ms() as f64;
            if cost < closest.0 {
                closest = (cost, (earlier, later));
            }
        }
    }
    closest.1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn period(kind: LateKind, from_s: i64, to_s: i64, received_s: i64) -> LatePeriod {
        let [from, to, received] = [from_s, to_s, received_s].map(Timestamp::from_secs);
        let edge = Some(EdgeId([1; 16]));
        LatePeriod { kind, from, to, delay: received - from, received, revision: received, edge }
    }

    #[test]
    fn month_of_stragglers_leaves_the_latest_periods_precise_and_an_import_apart() {
        let end_s = 30 * 86_400;
        let from_a_wrong_clock = period(LateKind::Samples, 0, 0, 10 * end_s);
        let mut periods = LatePeriods::default().with(from_a_wrong_clock);
        for now_s in (0..=end_s).step_by(30) {
            periods = periods.with(period(LateKind::Spans, now_s - 70, now_s - 60, now_s));
            if now_s == end_s - 300 {
                periods = periods.with(period(LateKind::Spans, -86_400, 0, now_s));
            }
        }
        assert_eq!(periods.0.len(), MAX_LATE_PERIODS);
        let since = Timestamp::from_secs(end_s - 600);
        let (import, stragglers): (Vec<&LatePeriod>, Vec<_>) = (periods.0.iter())
            .filter(|period| period.kind == LateKind::Spans && period.received > since)
            .partition(|period| period.from < Timestamp::EPOCH);
        assert_eq!(import.iter().map(|period| period.to.as_secs()).collect::<Vec<_>>(), [0]);
        let from = stragglers.iter().map(|period| period.from).min();
        assert!(from > Some(since - Millis::from_mins(30)), "{stragglers:?}");
    }

    proptest! {
        /// The times at which the batches are received go back and forth, as with wrong clocks.
        #[test]
        fn reader_misses_nothing_that_was_late_since_its_last_request(
            batches in prop::collection::vec((any::<bool>(), 0..1000i64, 0..100i64, 0..1000i64), 1..120),
            seen in any::<prop::sample::Index>(),
        ) {
            let batches = batches.into_iter().map(|(is_spans, from_s, length_s, received_s)| {
                let kind = if is_spans { LateKind::Spans } else { LateKind::Samples };
                period(kind, from_s, from_s + length_s, received_s)
            });
            let batches: Vec<_> = batches.collect();
            let (before, after) = batches.split_at(seen.index(batches.len()));
            let add = |periods: LatePeriods, batch: &LatePeriod| periods.with(*batch);
            let periods = before.iter().fold(LatePeriods::default(), add);
            let last_seen = periods.0.last().map(|period| period.revision);
            let periods = after.iter().fold(periods, add);
            for late in after {
                let covers = |period: &LatePeriod| {
                    Some(period.revision) > last_seen
                        && period.kind == late.kind
                        && period.from <= late.from
                        && late.to <= period.to
                };
                prop_assert!(periods.0.iter().any(covers));
            }
            let mut w = Writer::new();
            periods.encode(&mut w);
            prop_assert_eq!(LatePeriods::decode(&mut Reader::new(&w.into_bytes())), Ok(periods));
        }
    }
}
