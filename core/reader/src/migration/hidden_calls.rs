//! Warns if a cutover hides clearly more calls than it shows, anywhere in the range of a query.
//!
//! Old series have more calls than the spans after a cutover if some pods stop sending their spans
//! here, or if the cutover was set too early. Spans have more than the old series before it if those
//! have a gap.
//!
//! The range is divided into aligned pieces, whose results are remembered. So a dashboard that is
//! refreshed compares only the minutes that are new.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tributary_model::{Cutover, Tenant, rfc3339};
use tributary_query::source::{MAX_HOLD, SourceError};
use tributary_query::{Steps, Warning};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::calls::{Calls, calls_at};
use super::cutovers::Cutovers;
use super::recent::Recent;
use super::service::Service;
use super::subject::Subject;
use super::takeover::PERIOD;
use crate::context::Context;

/// The lengths that pieces can have.
const PIECES: [Millis; 3] = [Millis::from_hours(6), Millis::HOUR, PERIOD];
/// The hidden calls have to exceed the others by this factor and this number. A Collector's counters
/// rise once a minute, so they can be a tenth off in a period.
const FACTOR: f64 = 1.25;
const MARGIN: f64 = 20.0;
/// An old counter may show a call so much later, after a flush and a scrape. It divides a period.
/// In hourly rollups, an hour takes its place.
const OLD_DELAY: Millis = Millis::from_mins(2);
/// A query compares no further pieces after this time. The next one goes on from there.
const PATIENCE: Duration = Duration::from_secs(2);
/// Late data can change a piece. The older it is, the rarer that is, so its result is kept for a
/// tenth of its age, within these limits.
const MIN_LIFETIME: Duration = Duration::from_secs(60);
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// The mismatches by tenant, subject, and a hash of the piece with its services and their cutovers.
#[derive(Default)]
pub(super) struct KnownMismatches(Recent<(Tenant, Subject, u64), Arc<[Mismatch]>>);

/// A time in which a service's cutover hides clearly more calls than it shows.
#[derive(Clone)]
struct Mismatch {
    service: Service,
    hidden: Hidden,
    time: TimeRange,
    old_calls: f64,
    spans: f64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Hidden {
    OldSeries,
    Spans,
}

/// The calls of one service in some time.
#[derive(Clone, Copy)]
struct Counts {
    time: TimeRange,
    old_calls: f64,
    spans: f64,
    /// The spans of the time that begins and ends [`OLD_DELAY`] earlier.
    earlier_spans: f64,
}

impl KnownMismatches {
    /// Gives its warnings to `context`.
    pub(super) async fn check(
        &self,
        context: Context<'_>,
        calls: Calls<'_>,
        cutovers: &Cutovers,
        range: TimeRange,
    ) -> Result<(), SourceError> {
        let first_spans = cutovers.values().map(|cutover| cutover.no_spans_before).min();
        let Some(from) = first_spans.map(|first| first.max(range.from)) else { return Ok(()) };
        let to = range.to.min(context.now() - MAX_HOLD).max(Timestamp::EPOCH).floor(Millis::MINUTE);
        let boundaries = context.boundaries().await?;
        let in_whole_hours = |time: Timestamp, later: Millis| match boundaries.width_at(time) {
            Millis::HOUR => (time + later).floor(Millis::HOUR),
            _ => time,
        };
        let from = in_whole_hours(from, Millis::ZERO);
        let to = in_whole_hours(to, Millis::HOUR - Millis::ONE);
        let deadline = Instant::now() + PATIENCE;
        let mut all = Vec::new();
        for piece in pieces(TimeRange { from, to }) {
            let mismatches = match self.in_piece(calls, cutovers, piece, deadline).await {
                Err(SourceError::TooMuch(_)) => None,
                mismatches => mismatches?,
            };
            let Some(mismatches) = mismatches else {
                context.inform([format!(
                    "the old system's series were not compared with the spans before {}, because they are large: repeat the query, or select fewer services",
                    rfc3339::format(piece.to)
                )]);
                break;
            };
            all.extend_from_slice(&mismatches);
        }
        for hidden in [Hidden::OldSeries, Hidden::Spans] {
            if let Some(warning) = warning(&all, hidden) {
                context.warn(warning);
            }
        }
        Ok(())
    }

    /// Returns `None` if the piece would have to be compared after the deadline.
    async fn in_piece(
        &self,
        calls: Calls<'_>,
        cutovers: &Cutovers,
        piece: TimeRange,
        deadline: Instant,
    ) -> Result<Option<Arc<[Mismatch]>>, SourceError> {
        let context = calls.context;
        // A time that the tenant has set hides the spans before it on purpose.
        let checks_spans = !matches!(context.views().tenant.cutover, Cutover::At(_));
        let mut hasher = DefaultHasher::new();
        (piece.from, piece.to, checks_spans).hash(&mut hasher);
        let mut services = Vec::new();
        for (service, cutover) in cutovers {
            if cutover.no_spans_before < piece.to && (checks_spans || cutover.time < piece.to) {
                (service, cutover.time.clamp(piece.from, piece.to)).hash(&mut hasher);
                services.push(service);
            }
        }
        if services.is_empty() {
            return Ok(Some(Arc::default()));
        }
        let key = (context.tenant().clone(), calls.subject, hasher.finish());
        if let Some(known) = self.0.get(&key) {
            return Ok(Some(known));
        }
        if Instant::now() >= deadline {
            return Ok(None);
        }
        let mut found = compare(calls, cutovers, services, piece).await?;
        found.retain(|mismatch| checks_spans || mismatch.hidden == Hidden::OldSeries);
        let found: Arc<[Mismatch]> = found.into();
        let bytes = found.iter().map(|one| size_of_val(one) + one.service.name.len()).sum();
        let lifetime = ((context.now() - piece.to) / 10).to_duration();
        self.0.put(key, Arc::clone(&found), bytes, lifetime.clamp(MIN_LIFETIME, MAX_LIFETIME));
        Ok(Some(found))
    }
}

/// Covers a range with pieces, from its end back. Only the first may be unaligned.
fn pieces(TimeRange { from, to }: TimeRange) -> impl Iterator<Item = TimeRange> {
    let start = from.floor(PERIOD);
    let piece_before = move |end: Timestamp| {
        let fits = |length: &Millis| end.floor(*length) == end && end - *length >= start;
        PIECES.into_iter().find(fits).map(|length| TimeRange { from: end - length, to: end })
    };
    let aligned = to.floor(PERIOD);
    let latest = (aligned < to && from < to).then(|| TimeRange { from: to - PERIOD, to });
    let earlier =
        std::iter::successors(piece_before(aligned), move |piece| piece_before(piece.from));
    latest.into_iter().chain(earlier)
}

/// Compares the calls of some services in a piece, and returns the latest mismatch on each side of
/// their cutovers.
async fn compare(
    calls: Calls<'_>,
    cutovers: &Cutovers,
    mut services: Vec<&Service>,
    piece: TimeRange,
) -> Result<Vec<Mismatch>, SourceError> {
    let has_only_hours = calls.context.boundaries().await?.width_at(piece.to) == Millis::HOUR;
    let period = if has_only_hours { Millis::HOUR } else { PERIOD };
    let delay = if has_only_hours { Millis::HOUR } else { OLD_DELAY };
    let ends = Steps { start: piece.from + period, end: piece.to, step: period };
    let span_steps = Steps { start: ends.start - delay, step: delay, ..ends };
    let spans = calls.spans(&services, span_steps, period).await?;
    services.retain(|service| cutovers[*service].time < piece.to || spans.contains_key(*service));
    let old = calls.old(&services, ends, period).await?;
    let mut mismatches = Vec::new();
    for service in services {
        let cutover = cutovers[service].time;
        let periods = ends.iter().enumerate().map(|(step, to)| {
            let earlier = step * (period / delay) as usize;
            Counts {
                time: TimeRange { from: to - period, to },
                old_calls: calls_at(&old, service, step),
                spans: calls_at(&spans, service, earlier + 1),
                earlier_spans: calls_at(&spans, service, earlier),
            }
        });
        for hidden in [Hidden::OldSeries, Hidden::Spans] {
            let periods = periods.clone().filter(|Counts { time, .. }| match hidden {
                Hidden::OldSeries => cutover <= time.from,
                Hidden::Spans => time.to <= cutover,
            });
            // A quiet service exceeds the margin only in all periods together.
            let total = periods.clone().reduce(Counts::plus);
            let candidates = total.into_iter().chain(periods);
            if let Some(Counts { time, old_calls, spans, .. }) =
                candidates.filter(|counts| counts.has_clearly_more(hidden)).last()
            {
                mismatches.push(Mismatch {
                    service: service.clone(),
                    hidden,
                    time,
                    old_calls,
                    spans,
                });
            }
        }
    }
    Ok(mismatches)
}

impl Counts {
    fn plus(self, later: Counts) -> Counts {
        Counts {
            time: TimeRange { to: later.time.to, ..self.time },
            old_calls: self.old_calls + later.old_calls,
            spans: self.spans + later.spans,
            earlier_spans: self.earlier_spans + later.earlier_spans,
        }
    }

    fn has_clearly_more(&self, hidden: Hidden) -> bool {
        let Counts { old_calls, spans, earlier_spans, .. } = *self;
        match hidden {
            Hidden::OldSeries => old_calls > FACTOR * spans.max(earlier_spans) + MARGIN,
            Hidden::Spans => spans.min(earlier_spans) > FACTOR * old_calls + MARGIN,
        }
    }
}

/// The warning about the first of the mismatches that hide one kind of calls.
fn warning(all: &[Mismatch], hidden: Hidden) -> Option<Warning> {
    let mismatches = all.iter().filter(|mismatch| mismatch.hidden == hidden);
    let services: BTreeSet<_> = mismatches.clone().map(|mismatch| &mismatch.service).collect();
    let Mismatch { service, time, old_calls, spans, .. } = mismatches.into_iter().next()?;
    let others = match services.len() - 1 {
        0 => String::new(),
        1 => ", and 1 more service differs too".into(),
        count => format!(", and {count} more services differ too"),
    };
    let minutes = (time.to - time.from) / Millis::MINUTE;
    let time = format!("in the {minutes} minutes up to {}", rfc3339::format(time.to));
    Some(Warning::advice(match hidden {
        Hidden::OldSeries => format!(
            "the old system's series of {service} are hidden since its cutover, but have {old_calls:.0} calls {time}, in which {spans:.0} spans were counted here{others}: send all spans here, or set a later metrics.cutover in the tenant's file"
        ),
        Hidden::Spans => format!(
            "the spans of {service} are hidden before its cutover, but there are {spans:.0} {time}, in which the old system's series have {old_calls:.0} calls{others}: import the missing old series, or set an earlier metrics.cutover in the tenant's file"
        ),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_cover_a_range_and_are_as_long_as_their_alignment_allows() {
        let at = |minutes| Timestamp::EPOCH + Millis::from_mins(minutes);
        let minutes = |from, to| -> Vec<_> {
            let all = pieces(TimeRange { from: at(from), to: at(to) });
            all.map(|piece| [piece.from, piece.to].map(|time| time.as_ms() / 60_000)).collect()
        };
        let expected = [[783, 793], [780, 790], [720, 780], [360, 720], [300, 360], [290, 300]];
        assert_eq!(minutes(295, 793), expected);
        assert_eq!(minutes(781, 787), [[777, 787]]);
        assert!(minutes(787, 781).is_empty());
    }
}
