//! A change of one subject, from its start until it has ended or counts as normal. No IO.

use std::fmt;

use serde::Serialize;
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use crate::text;
use crate::totals::{Compared, LEAST_ADDED_MS, LEAST_FACTOR, Totals};

/// The length of a detection step, and so the resolution of all starts and ends of changes.
pub const STEP: Millis = Millis::from_secs(30);
/// How long a change has to be absent before it counts as ended, if that time had enough evidence
/// (`MISSED_EVENTS`).
const MIN_CALM_MS: f64 = 90_000.0;
/// How long a change has to be absent before it counts as ended, even if that time had little
/// evidence.
const MAX_CALM_MS: f64 = 30.0 * 60_000.0;
/// The evidence that ends a change after `MIN_CALM_MS` instead of `MAX_CALM_MS`: this many failures
/// or slow requests that were expected and did not occur. After a fall in traffic, it is the number
/// of spans that have arrived again.
const MISSED_EVENTS: f64 = 10.0;
/// The log-likelihood ratio from which on a rise in failures counts as continuing, although the
/// error rate has fallen since. It tests the error rate against `LEAST_FACTOR` times the usual one.
const STILL_FAILING_SCORE: f64 = 4.0;
/// The factor by which a latency change has to raise the geometric mean to count as affecting most
/// requests. Below it, only the tail is slower.
const CLEAR_SHIFT: f64 = 1.2;

/// The lowest number of added failures that is worth an incident.
const LEAST_FAILURES: f64 = 10.0;
/// The minimum size of a rise in failures that is worth an incident, in seconds of a total outage.
/// At 50 requests per second, 10 s are 500 added failures.
const OUTAGE_SECONDS: f64 = 10.0;
/// The absolute rise of the error rate that is worth an incident. A small error rate varies a lot,
/// so it has to rise by this much or by `FAR_MORE_FAILURES`.
const LEAST_ADDED_FAILED_SHARE: f64 = 0.02;
/// The factor by which a small error rate has to rise to be worth an incident.
const FAR_MORE_FAILURES: f64 = 10.0;
/// How long higher latency has to last to be worth an incident, in seconds. It may be shorter if
/// its added latency already equals the usual total latency of the requests of that many seconds.
const SLOW_SECONDS: f64 = 300.0;
/// The added latency, summed over all requests, that a latency change needs to count as large. Only
/// large or steady (`Compared::is_steady`) changes are worth an incident, which excludes the cold
/// starts of a deployment.
const LARGE_ADDED_MS: f64 = 5_000.0;
/// The added latency that a latency change needs to count as large, relative to how long it has
/// lasted: one second per minute.
const LARGE_ADDED_SHARE: f64 = 1.0 / 60.0;
/// The number of requests that a latency change needs to count as large. A request that takes 100
/// times as long as usual counts twice.
const LARGE_REQUESTS: f64 = 20.0;
/// The total added latency from which on a latency change needs no minimum number of requests to
/// count as large.
const HUGE_ADDED_MS: f64 = 60_000.0;
/// The number of missing requests from which on less traffic is worth an incident.
const LEAST_MISSING: f64 = 50.0;
/// The fall of the request rate, per second, from which on less traffic is worth an incident. Lower
/// rates also vanish when a service's few users go home.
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
    /// The end of the latest step in which the change was visible.
    pub(crate) last_seen: Timestamp,
    pub(crate) phase: Phase,
    /// The request totals since the start of the change, and the baseline as it was when the change
    /// was found.
    pub(crate) totals: Compared,
    /// The totals of the steps after `last_seen`, which did not show the change.
    calm: Totals,
}

/// The impact of a change or an incident: the failures, added latency and lost traffic compared
/// with the usual level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Impact {
    pub failed_requests: f64,
    pub added_seconds: f64,
    /// The number of requests that would usually have arrived, but did not.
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

    /// Whether this is a latency change that is measured by the geometric mean, because the
    /// arithmetic mean has changed too little.
    pub(crate) fn is_geometric(&self) -> bool {
        self.kind == ChangeKind::Slow && is_geometric(self.totals)
    }

    /// Computes from `totals` the value by which this change is measured: the error rate, the mean
    /// or geometric mean latency in milliseconds, or the requests per second.
    pub(crate) fn figure(&self, totals: Totals) -> f64 {
        match self.kind {
            ChangeKind::Failures => totals.failed_share(),
            ChangeKind::Slow if self.is_geometric() => totals.geometric_mean_ms(),
            ChangeKind::Slow => totals.mean_ms(),
            ChangeKind::Traffic | ChangeKind::Stopped => totals.per_second(),
        }
    }

    /// Updates the change with the totals of the next step, which ends at `end`. If the change is
    /// still visible, it is extended to `end`. Otherwise the step counts toward the calm time after
    /// which the change ends.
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

    /// Whether the change is visible in `totals`, which are those of one or more steps: they look
    /// more like the change than like the baseline.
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
    /// Reduces the impact to one number, by which impacts are compared. A missing request counts
    /// for less than a failed one, since possibly nobody was waiting for it.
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
