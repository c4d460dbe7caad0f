//! Finds **drifts**: latencies and shares of failures that rise so slowly that the time just before
//! always looks the same. Each hour is compared with the same hour of the last seven days.

use std::collections::BTreeMap;

use tributary_query::source::SourceError;
use tributary_time::{Millis, Timestamp};

use super::past::Past;
use crate::aggregates::{Aggregates, Names, Query, Row, Targets};
use crate::change::{Change, ChangeKind};
use crate::subject::{Subject, Target};
use crate::totals::{Compared, LEAST_FACTOR, Totals};

const EARLIER_DAYS: usize = 7;
/// The number of spans that an hour of an earlier day needs to serve as a baseline for today's.
const LEAST_SPANS: f64 = 100.0;
/// The number of earlier days with enough spans that are needed to test an hour for a drift.
const LEAST_DAYS: usize = 2;
/// The factor by which an hour's latency or error rate has to exceed that of the same hour on every
/// earlier day to be suspected of a drift. A drift's start is where it first exceeded the median of
/// those days by this factor.
const NEW_HIGH: f64 = 1.2;
/// The factor by which an hour's latency or error rate has to exceed the median of the same hour on
/// earlier days for a drift to continue.
const GOES_ON: f64 = 1.5;
/// The number of hours for which a drift has to have gone on before it is reported.
const LEAST_HOURS: i64 = 4;
/// How far back the start of a drift is searched at most, in hours.
const MAX_HOURS: i64 = 4 * 24;

/// The totals of a service or its calls in the same hour of the day: on each of the last seven
/// days, and then today.
pub(super) struct SameHours([Totals; EARLIER_DAYS + 1]);

/// Reads the hour that ends at `end`, and the same hour on each of the last seven days, for all
/// services and their calls to databases, queues and models. The regions of each environment are
/// added up.
pub(super) async fn read_hours(
    aggregates: &dyn Aggregates,
    names: &mut Names,
    end: Timestamp,
) -> Result<BTreeMap<Subject, SameHours>, SourceError> {
    let query = Query {
        targets: Targets::Lasting,
        start: end - Millis::HOUR - EARLIER_DAYS as i64 * Millis::DAY,
        steps: EARLIER_DAYS + 1,
        step: Millis::DAY,
        range: Millis::HOUR,
    };
    let mut by_subject = BTreeMap::new();
    let mut add = |Row { slice, target, steps }: Row<'_>| {
        let subject = Subject { slice: slice.with_all_regions(), target: target.clone() };
        let SameHours(hours) = by_subject.entry(subject).or_insert_with(|| {
            SameHours([Totals::default().lasting(Millis::HOUR); EARLIER_DAYS + 1])
        });
        for (day, totals) in steps {
            hours[*day] += *totals;
        }
    };
    aggregates.read(query, names, &mut add).await?;
    Ok(by_subject)
}

impl SameHours {
    fn from_past(past: &Past, end: Timestamp) -> Self {
        SameHours(std::array::from_fn(|day| {
            let end = end - (EARLIER_DAYS - day) as i64 * Millis::DAY;
            past.totals(end - Millis::HOUR, end)
        }))
    }

    /// Pairs today's hour with the median of the earlier days, which one incident does not move.
    /// `None` if too few earlier days have enough spans.
    pub(super) fn compared(&self, kind: ChangeKind) -> Option<Compared> {
        let mut earlier: Vec<_> = self.earlier().collect();
        earlier.sort_by(|a, b| figure(kind, *a).total_cmp(&figure(kind, *b)));
        let now = self.0[EARLIER_DAYS];
        (earlier.len() >= LEAST_DAYS).then(|| Compared { now, usual: earlier[earlier.len() / 2] })
    }

    pub(super) fn exceeds(&self, kind: ChangeKind, factor: f64) -> bool {
        self.compared(kind)
            .is_some_and(|Compared { now, usual }| figure(kind, now) > factor * figure(kind, usual))
    }

    pub(super) fn goes_on(&self, kind: ChangeKind) -> bool {
        self.exceeds(kind, GOES_ON)
    }

    /// Returns today's hour as a change if it may be the latest hour of a drift: its latency or
    /// error rate is well above the median, exceeds that of every earlier day, and is worth an
    /// incident.
    pub(super) fn suspect(&self, kind: ChangeKind, end: Timestamp) -> Option<Change> {
        let totals = self.compared(kind)?;
        if !self.exceeds(kind, LEAST_FACTOR) {
            return None;
        }
        let is_lower = |earlier| NEW_HIGH * figure(kind, earlier) < figure(kind, totals.now);
        let change = Change::new(kind, end - Millis::HOUR, end, totals);
        (self.earlier().all(is_lower) && change.is_worth_an_incident()).then_some(change)
    }

    fn earlier(&self) -> impl Iterator<Item = Totals> {
        self.0[..EARLIER_DAYS].iter().copied().filter(|hour| hour.seen >= LEAST_SPANS)
    }
}

/// Moves the start of a suspected drift back from its latest hour to the hour in which it began.
/// Returns `None` if it has not lasted long enough to be a drift. The start never moves into an
/// earlier incident of the same service.
pub(super) fn with_start(
    mut change: Change,
    past: &Past,
    had_incident: impl Fn(Timestamp, Timestamp) -> bool,
) -> Option<Change> {
    for hours in 1..MAX_HOURS {
        let end = change.since;
        let same_hours = SameHours::from_past(past, end);
        let factor = if hours < LEAST_HOURS { GOES_ON } else { NEW_HIGH };
        if !same_hours.exceeds(change.kind, factor) || had_incident(end - Millis::HOUR, end) {
            return (hours >= LEAST_HOURS).then_some(change);
        }
        change.since -= Millis::HOUR;
        change.totals.now += same_hours.0[EARLIER_DAYS];
    }
    Some(change)
}

/// Finds where a service's drift arises, by following its calls to the dependency that has added
/// the most latency or failures, for as long as that one drifts too. Returns the service or the
/// calls at the end, and the caller and callee of each call on the way.
pub(super) fn root(
    subject: &Subject,
    kind: ChangeKind,
    hours: &BTreeMap<Subject, SameHours>,
    calls_of: impl Fn(&str) -> Vec<Target>,
) -> (Subject, Vec<[String; 2]>) {
    let added = |target: &Target| {
        let same_hours =
            hours.get(&Subject { slice: subject.slice.clone(), target: target.clone() });
        let totals =
            same_hours.filter(|hours| hours.goes_on(kind)).and_then(|hours| hours.compared(kind));
        totals.map_or(0.0, |totals| {
            Change::new(kind, Timestamp::EPOCH, Timestamp::EPOCH, totals).impact().weight()
        })
    };
    let mut root = subject.target.clone();
    let mut path = Vec::<[String; 2]>::new();
    while let Target::Service(service) = &root {
        let next = calls_of(service).into_iter().filter_map(|calls| {
            let Target::Calls { callee, .. } = &calls else { return None };
            let callee = callee.name.clone();
            let own = Target::Service(callee.clone());
            let target = if added(&own) > 0.0 { own } else { calls };
            let is_new = callee != *service && path.iter().all(|[caller, _]| *caller != callee);
            is_new.then(|| (added(&target), callee, target))
        });
        match next.max_by(|a, b| a.0.total_cmp(&b.0)) {
            Some((weight, callee, target)) if 2.0 * weight > added(&root) => {
                path.push([service.clone(), callee]);
                root = target;
            }
            _ => break,
        }
    }
    (Subject { slice: subject.slice.clone(), target: root }, path)
}

fn figure(kind: ChangeKind, totals: Totals) -> f64 {
    if kind == ChangeKind::Slow { totals.mean_ms() } else { totals.failed_share() }
}
