//! A change of one subject, from its start until it has ended or counts as normal. No IO.

use std::fmt;

use serde::Serialize;
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use crate::text;
use crate::totals::{Compared, LEAST_ADDED_MS, LEAST_FACTOR, Totals};

/// The length of a detection step, and so the resolution of all starts and ends of changes.
pub const STEP: Millis = Millis::from_secs(30);
/// The time without a change after which it has ended, if there is enough evidence for that.
const MIN_CALM_MS: f64 = 90_000.0;
/// The time without a change after which it has ended, even with little evidence.
const MAX_CALM_MS: f64 = 30.0 * 60_000.0;
/// The number of expected failures or slow requests that have to stay away, so that a change ends
/// after `MIN_CALM_MS` and not only after `MAX_CALM_MS`.
const MISSED_EVENTS: f64 = 10.0;
/// The log-likelihood ratio from which on fewer failures than before are still too many.
const STILL_FAILING_SCORE: f64 = 4.0;
/// A latency change that raises the geometric mean by less than this factor affects only the tail.
const CLEAR_SHIFT: f64 = 1.2;

/// The lowest number of added failures that is worth an incident.
const LEAST_FAILURES: f64 = 10.0;
/// To be worth an incident, the added failures have to be as many as all requests of this many
/// seconds.
const OUTAGE_SECONDS: f64 = 10.0;
/// The absolute rise of the error rate that is worth an incident. A small error rate varies a lot,
/// so it has to rise by this much or by `FAR_MORE_FAILURES`.
const LEAST_ADDED_FAILED_SHARE: f64 = 0.02;
/// The factor by which a small error rate has to rise to be worth an incident.
const FAR_MORE_FAILURES: f64 = 10.0;
/// The seconds for which higher latency has to last to be worth an incident. Less time suffices if
/// it has added as much time as all requests of these seconds usually take.
const SLOW_SECONDS: f64 = 300.0;
/// The least time that a large latency change adds over all its requests. To be worth an incident,
/// a change has to be large or steady, which the cold starts of a deployment are not.
const LARGE_ADDED_MS: f64 = 5_000.0;
/// The least time that a large latency change adds, relative to its duration: a second per minute.
const LARGE_ADDED_SHARE: f64 = 1.0 / 60.0;
/// The least number of requests in a large latency change. A request that takes 100 times as long
/// as usual counts twice.
const LARGE_REQUESTS: f64 = 20.0;
/// The added time from which on a latency change is large even with few requests.
const HUGE_ADDED_MS: f64 = 60_000.0;
/// The number of missing requests from which on less traffic is worth an incident.
const LEAST_MISSING: f64 = 50.0;
/// The missing requests per second from which on less traffic is worth an incident. Rarer requests
/// also end when their few users go home.
const LEAST_MISSING_PER_SECOND: f64 = 0.2;

/// The added seconds of latency that have the same impact as one failed request.
const SECONDS_PER_FAILURE: f64 = 5.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    Failures,
    Slow,
    Traffic,
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Open,
    Ended,
    /// The change has lasted for so long that it counts as normal.
    Accepted,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Change {
    pub(crate) kind: ChangeKind,
    pub(crate) since: Timestamp,
    /// The end of the latest step that had the change.
    pub(crate) last_seen: Timestamp,
    pub(crate) phase: Phase,
    /// The totals since the start of the change, and the usual ones as they were when it was found.
    pub(crate) totals: Compared,
    /// The totals of the steps after `last_seen`, which did not show the change.
    calm: Totals,
}

/// What a change has cost, beyond the usual.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Impact {
    pub failed_requests: f64,
    pub added_seconds: f64,
    /// The requests that usually would have come.
    pub missing_requests: f64,
}

impl ChangeKind {
    pub fn name(self) -> &'static str {
        match self {
            ChangeKind::Failures => "failures",
            ChangeKind::Slow => "slow",
            ChangeKind::Traffic => "traffic",
            ChangeKind::Stopped => "stopped",
        }
    }
}

impl Change {
    pub(crate) fn new(
        kind: ChangeKind,
        since: Timestamp,
        last_seen: Timestamp,
        totals: Compared,
    ) -> Self {
        Change { kind, since, last_seen, phase: Phase::Open, totals, calm: Totals::default() }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }

    pub(crate) fn is_of_traffic(&self) -> bool {
        matches!(self.kind, ChangeKind::Traffic | ChangeKind::Stopped)
    }

    /// Whether the geometric mean is tested, because the mean itself has changed too little.
    pub(crate) fn is_geometric(&self) -> bool {
        self.kind == ChangeKind::Slow && is_geometric(self.totals)
    }

    /// The figure that is tested: a share of failures, milliseconds, or requests per second.
    pub(crate) fn figure(&self, totals: Totals) -> f64 {
        match self.kind {
            ChangeKind::Failures => totals.failed_share(),
            ChangeKind::Slow if self.is_geometric() => totals.geometric_mean_ms(),
            ChangeKind::Slow => totals.mean_ms(),
            ChangeKind::Traffic | ChangeKind::Stopped => totals.per_second(),
        }
    }

    /// Adds the step that ends at `end`. The change then goes on, or is closer to its end.
    pub(crate) fn follow(&mut self, step: Totals, end: Timestamp) {
        self.calm += step;
        // A service with few requests has steps without any.
        if self.shows_in(self.calm) || (!self.is_of_traffic() && self.shows_in(step)) {
            self.totals.now += std::mem::take(&mut self.calm);
            self.last_seen = end;
        } else if self.has_been_calm_enough() {
            self.phase = Phase::Ended;
        }
    }

    /// Whether some steps are more like the change than like the usual.
    pub(crate) fn shows_in(&self, totals: Totals) -> bool {
        let [now, changed, usual] =
            [totals, self.totals.now, self.totals.usual].map(|totals| self.figure(totals));
        let halfway = (changed + usual) / 2.0;
        match self.kind {
            ChangeKind::Failures => {
                let compared = Compared { now: totals, ..self.totals };
                now > (changed / 3.0).max(halfway.min(LEAST_FACTOR * usual))
                    || compared.failures_exceed(LEAST_FACTOR) >= STILL_FAILING_SCORE
            }
            ChangeKind::Slow => {
                // An outlier raises the mean of its step, but hardly the geometric mean.
                let factor = |period: Totals| {
                    period.geometric_mean_ms() / self.totals.usual.geometric_mean_ms()
                };
                let change_factor = factor(self.totals.now);
                now > halfway.min((LEAST_FACTOR * usual).max(usual + LEAST_ADDED_MS))
                    && (change_factor < CLEAR_SHIFT
                        || factor(totals) >= change_factor.min(LEAST_FACTOR).sqrt())
            }
            // The usual traffic may be much lower by the time that the change ends.
            ChangeKind::Traffic | ChangeKind::Stopped => {
                now < halfway.min((3.0 * changed).max(usual / 10.0))
            }
        }
    }

    fn has_been_calm_enough(&self) -> bool {
        let now = self.totals.now;
        let time_ratio = self.calm.duration_ms / now.duration_ms;
        let evidence = match self.kind {
            ChangeKind::Failures => {
                // A time with fewer requests shows less. One without any ends the failures.
                let request_ratio = self.calm.requests / now.requests;
                let share =
                    if request_ratio > 0.0 { request_ratio.min(time_ratio) } else { time_ratio };
                // The usual failures vary too, which makes the lack of added ones less certain.
                let added = self.totals.added_failures();
                share * added * (added / now.failures) * now.seen_share_of_failures()
            }
            ChangeKind::Slow => time_ratio * now.seen,
            ChangeKind::Traffic | ChangeKind::Stopped => self.calm.seen,
        };
        self.calm.duration_ms >= if evidence >= MISSED_EVENTS { MIN_CALM_MS } else { MAX_CALM_MS }
    }

    pub(crate) fn impact(&self) -> Impact {
        let mut impact = Impact::default();
        match self.kind {
            ChangeKind::Failures => impact.failed_requests = self.totals.added_failures().max(0.0),
            ChangeKind::Slow => impact.added_seconds = self.totals.added_ms().max(0.0) / 1000.0,
            _ => impact.missing_requests = (-self.totals.added_requests()).max(0.0),
        }
        impact
    }

    pub(crate) fn is_worth_an_incident(&self) -> bool {
        let totals @ Compared { now, usual } = self.totals;
        match self.kind {
            ChangeKind::Failures => {
                let usual = usual.failed_share();
                let least_share = (usual + LEAST_ADDED_FAILED_SHARE).min(FAR_MORE_FAILURES * usual);
                totals.added_failures() >= LEAST_FAILURES.max(OUTAGE_SECONDS * now.per_second())
                    && now.failed_share() >= least_share
                    && totals.fails_more()
            }
            ChangeKind::Slow => {
                let usual_time_ms = SLOW_SECONDS * now.per_second() * usual.mean_ms();
                let slower = totals.slower_requests();
                let factor = now.geometric_mean_ms() / usual.geometric_mean_ms();
                let is_large = totals.added_ms()
                    >= LARGE_ADDED_MS.max(LARGE_ADDED_SHARE * now.duration_ms)
                    && (now.requests.max(slower * factor.log10()) >= LARGE_REQUESTS
                        || totals.added_ms() >= HUGE_ADDED_MS);
                (is_large || totals.is_steady())
                    && (totals.added_ms() >= usual_time_ms
                        || now.duration_ms >= 1000.0 * SLOW_SECONDS)
                    && totals.is_slower()
            }
            ChangeKind::Traffic | ChangeKind::Stopped => misses_many_requests(totals),
        }
    }
}

pub(crate) fn misses_many_requests(totals @ Compared { now, usual }: Compared) -> bool {
    -totals.added_requests() >= LEAST_MISSING
        && usual.per_second() - now.per_second() >= LEAST_MISSING_PER_SECOND
}

pub(crate) fn is_geometric(Compared { now, usual }: Compared) -> bool {
    now.mean_ms() < LEAST_FACTOR * usual.mean_ms()
        && now.geometric_mean_ms() >= LEAST_FACTOR * usual.geometric_mean_ms()
}

impl Impact {
    /// One number by which impacts are compared. Nobody may have waited for a missing request, so
    /// it counts for less than a failed one.
    pub fn weight(self) -> f64 {
        SECONDS_PER_FAILURE * self.failed_requests + self.added_seconds + self.missing_requests
    }

    /// Combines two impacts field by field with `function`.
    pub(crate) fn combine(self, other: Impact, function: impl Fn(f64, f64) -> f64) -> Impact {
        Impact {
            failed_requests: function(self.failed_requests, other.failed_requests),
            added_seconds: function(self.added_seconds, other.added_seconds),
            missing_requests: function(self.missing_requests, other.missing_requests),
        }
    }

    pub(crate) fn map(self, function: impl Fn(f64) -> f64) -> Impact {
        self.combine(self, |own, _| function(own))
    }
}

/// Writes a sentence with the figures of the impact that are not zero.
impl fmt::Display for Impact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures = [
            (self.failed_requests, "failed requests"),
            (self.added_seconds, "added seconds"),
            (self.missing_requests, "missing requests"),
        ];
        let figures = figures.into_iter().filter(|(figure, _)| *figure > 0.0);
        let figures = figures.map(|(figure, noun)| format!("{} {noun}", text::count(figure)));
        write!(f, "Impact: {}.", figures.collect::<Vec<_>>().join(", "))
    }
}
