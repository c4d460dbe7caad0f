//! The sums of some requests or calls, and the tests that compare two such sums.

use std::iter::Sum;
use std::ops::{Add, AddAssign, RangeInclusive, Sub};

use tributary_time::Millis;

use crate::statistics::Share;

/// The factor by which an error rate, a latency or a request rate has to differ from its baseline
/// to be reported. For a steady change in latency, `SMALL_FACTORS` apply instead.
pub(crate) const LEAST_FACTOR: f64 = 2.0;
/// The least rise of the mean latency for which requests count as slower.
pub(crate) const LEAST_ADDED_MS: f64 = 10.0;
/// The number of spans that a service would usually have had during a time without any, from which
/// on it counts as stopped.
pub(crate) const MISSED_REQUESTS: f64 = 20.0;
/// The log-likelihood ratio from which on a change counts as significant. It is high, since
/// thousands of services and calls are tested twice a minute.
pub(crate) const LEAST_SCORE: f64 = 12.0;
/// The number of standard deviations by which the ratio of a latency to its baseline has to exceed
/// [`CERTAIN_FACTOR`].
const LEAST_DEVIATIONS: f64 = 5.0;
/// The factor by which a latency has to exceed its baseline with statistical certainty. The
/// measured factor has to reach `LEAST_FACTOR`.
const CERTAIN_FACTOR: f64 = 1.5;
/// The lower factors that replace `LEAST_FACTOR` and `CERTAIN_FACTOR`, in this order, for a latency
/// change that has lasted for some minutes under a similar load (`Compared::is_steady`).
const SMALL_FACTORS: (f64, f64) = (1.6, 1.2);
/// The length of time that a baseline has to cover before small latency changes are tested against
/// it.
const KNOWN_AFTER_MS: f64 = 10.0 * 60_000.0;
/// How long a latency change has to have lasted, at least and at most, to count as steady, in
/// minutes. Only steady changes are tested with `SMALL_FACTORS`.
const STEADY_MINUTES: RangeInclusive<f64> = 4.0..=16.0;
/// The number of slower requests that a latency change needs to count as steady, and so to be
/// tested with `SMALL_FACTORS`. The cold starts of a deployment make fewer.
const STEADY_REQUESTS: f64 = 13.0;
/// The factor by which the arithmetic mean latency has to rise too, for a rise of the geometric
/// mean to count as a change.
const MEAN_WITH_GEOMETRIC: f64 = 1.2;
/// The number of requests over which the latency has to be spread for a rise of its mean to count,
/// so that a few outliers are not reported as a change.
const LEAST_SLOW_REQUESTS: f64 = 8.0;
/// The number of slower requests that a rise of the geometric mean needs. It is lower than for the
/// mean, since outliers move the geometric mean less.
const LEAST_SHIFTED_REQUESTS: f64 = 5.0;

/// The counts and latency sums of some requests or calls. All fields add up over steps, regions and
/// addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Totals {
    /// The time in which the requests were counted.
    pub duration_ms: f64,
    pub requests: f64,
    pub failures: f64,
    /// The number of spans from which `requests` was counted. Behind a sampler they are fewer, and
    /// the random variation depends on them.
    pub seen: f64,
    /// The number of spans from which `failures` was counted.
    pub seen_failures: f64,
    /// The sum of the latencies.
    pub sum_ms: f64,
    /// The sum of the squares of the latencies.
    pub squares: f64,
    /// The sum of the [`logarithm`](Totals::logarithm)s of the latencies.
    pub logarithms: f64,
    /// The sum of the squares of the logarithms of the latencies.
    pub squared_logarithms: f64,
}

/// The totals of a period (`now`), and the baseline with which they are compared (`usual`).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Compared {
    pub(crate) now: Totals,
    pub(crate) usual: Totals,
}

impl Totals {
    pub(crate) const FIELDS: usize = 9;

    /// The natural logarithm of a latency. Latencies below a millisecond count as 1 ms, since their
    /// ratios do not matter.
    pub fn logarithm(latency_ms: f64) -> f64 {
        latency_ms.max(1.0).ln()
    }

    /// The totals of a number of requests that all have the same latency and outcome.
    pub fn uniform(requests: f64, latency_ms: f64, have_failed: bool) -> Self {
        let logarithm = Totals::logarithm(latency_ms);
        let failures = if have_failed { requests } else { 0.0 };
        Totals {
            duration_ms: 0.0,
            requests,
            failures,
            seen: requests,
            seen_failures: failures,
            sum_ms: requests * latency_ms,
            squares: requests * latency_ms * latency_ms,
            logarithms: requests * logarithm,
            squared_logarithms: requests * logarithm * logarithm,
        }
    }

    pub(crate) fn to_array(self) -> [f64; Self::FIELDS] {
        [
            self.duration_ms,
            self.requests,
            self.failures,
            self.seen,
            self.seen_failures,
            self.sum_ms,
            self.squares,
            self.logarithms,
            self.squared_logarithms,
        ]
    }

    pub(crate) fn from_array(fields: [f64; Self::FIELDS]) -> Self {
        Totals {
            duration_ms: fields[0],
            requests: fields[1],
            failures: fields[2],
            seen: fields[3],
            seen_failures: fields[4],
            sum_ms: fields[5],
            squares: fields[6],
            logarithms: fields[7],
            squared_logarithms: fields[8],
        }
    }

    pub(crate) fn scaled(self, factor: f64) -> Self {
        self.combine(self, |own, _| own * factor)
    }

    pub(crate) fn lasting(self, duration: Millis) -> Self {
        Totals { duration_ms: duration.as_ms() as f64, ..self }
    }

    /// The mean latency. It is zero without requests, like the other ratios.
    pub(crate) fn mean_ms(self) -> f64 {
        self.per_request(self.sum_ms)
    }

    /// The geometric mean of the latencies. It follows most requests, where the mean follows the
    /// slowest ones.
    pub(crate) fn geometric_mean_ms(self) -> f64 {
        if self.requests > 0.0 { self.per_request(self.logarithms).exp() } else { 0.0 }
    }

    pub(crate) fn failed_share(self) -> f64 {
        self.per_request(self.failures)
    }

    pub(crate) fn per_second(self) -> f64 {
        Share { count: self.requests, total: self.duration_ms / 1000.0 }.value()
    }

    pub(crate) fn seen_share(self) -> f64 {
        if self.requests > 0.0 { self.per_request(self.seen) } else { 1.0 }
    }

    /// The share of the failures whose spans were seen. A tail sampler may keep all failures, or as
    /// few as of other requests.
    pub(crate) fn seen_share_of_failures(self) -> f64 {
        if self.failures > 0.0 { self.seen_failures / self.failures } else { self.seen_share() }
    }

    /// Applies a function to each pair of fields.
    fn combine(self, other: Totals, function: impl Fn(f64, f64) -> f64) -> Totals {
        Totals {
            duration_ms: function(self.duration_ms, other.duration_ms),
            requests: function(self.requests, other.requests),
            failures: function(self.failures, other.failures),
            seen: function(self.seen, other.seen),
            seen_failures: function(self.seen_failures, other.seen_failures),
            sum_ms: function(self.sum_ms, other.sum_ms),
            squares: function(self.squares, other.squares),
            logarithms: function(self.logarithms, other.logarithms),
            squared_logarithms: function(self.squared_logarithms, other.squared_logarithms),
        }
    }

    fn per_request(self, sum: f64) -> f64 {
        Share { count: sum, total: self.requests }.value()
    }

    fn variance_of_logarithms(self) -> f64 {
        self.per_request(self.squared_logarithms) - self.per_request(self.logarithms).powi(2)
    }
}

impl Compared {
    /// How much longer all requests took together than they usually would have.
    pub(crate) fn added_ms(self) -> f64 {
        self.now.sum_ms - self.usual.mean_ms() * self.now.requests
    }

    pub(crate) fn added_failures(self) -> f64 {
        self.now.failures - self.usual.failed_share() * self.now.requests
    }

    /// How many more requests came than at the usual rate. It is negative if requests are missing.
    pub(crate) fn added_requests(self) -> f64 {
        self.now.requests - self.usual.per_second() * self.now.duration_ms / 1000.0
    }

    /// The log-likelihood ratio that the error rate is more than `factor` times the usual one.
    pub(crate) fn failures_exceed(self, factor: f64) -> f64 {
        let Compared { now, usual } = self;
        let seen = if usual.failures > 0.0 { usual.seen_share_of_failures() } else { 1.0 }
            .min(now.seen_share_of_failures());
        let failed = |totals: Totals| Share { count: totals.failures, total: totals.requests };
        let succeeded = |totals: Totals| Share {
            count: totals.requests - totals.failures,
            total: totals.requests,
        };
        // If most requests fail, the missing successes are evidence too.
        seen * (failed(now).exceeds(failed(usual), factor)
            + succeeded(usual).exceeds(succeeded(now), factor.max(LEAST_FACTOR)))
    }

    pub(crate) fn fails_more(self) -> bool {
        self.failures_exceed(LEAST_FACTOR) >= LEAST_SCORE
    }

    pub(crate) fn is_slower(self) -> bool {
        self.has_higher_mean() || self.has_higher_geometric_mean()
    }

    /// Estimates how many of the spans are slower than usual, from the logarithms of their
    /// latencies. If all spans are slower, only the mean of the logarithms rises. The fewer are
    /// slower, the more the variance rises too.
    pub(crate) fn slower_requests(self) -> f64 {
        let Compared { now, usual } = self;
        let shift = (now.geometric_mean_ms() / usual.geometric_mean_ms()).ln().max(0.0).powi(2);
        let spread = (now.variance_of_logarithms() - usual.variance_of_logarithms()).max(0.0);
        now.seen * shift / (shift + spread).max(f64::MIN_POSITIVE)
    }

    /// Whether a latency change is steady enough to be reported even if it is small. It has to have
    /// lasted for some minutes, with a span per minute on average, and to have more slower requests
    /// than the cold starts of a deployment make. The baseline has to be long enough and recent,
    /// and to have had a similar load.
    pub(crate) fn is_steady(self) -> bool {
        let Compared { now, usual } = self;
        let minutes = now.duration_ms / 60_000.0;
        STEADY_MINUTES.contains(&minutes)
            && now.seen >= minutes
            && usual.duration_ms >= KNOWN_AFTER_MS
            && now.per_second() < LEAST_FACTOR * usual.per_second()
            && self.slower_requests() >= STEADY_REQUESTS
    }

    fn has_higher_mean(self) -> bool {
        let Compared { now, usual } = self;
        let factor = now.mean_ms() / usual.mean_ms();
        // If a few requests take nearly all the time, this is their number.
        let slow_requests = now.seen_share() * now.sum_ms.powi(2) / now.squares;
        let relative_variance = usual.requests * usual.squares / usual.sum_ms.powi(2) - 1.0;
        let deviation = CERTAIN_FACTOR * self.deviation_of_difference(relative_variance);
        self.adds_time()
            && factor >= LEAST_FACTOR
            && slow_requests >= LEAST_SLOW_REQUESTS
            && factor - CERTAIN_FACTOR >= LEAST_DEVIATIONS * deviation
    }

    /// Whether the geometric mean of the latency has risen beyond chance. A long tail does not hide
    /// this rise, and it also shows in the fast requests of a service whose mean is that of a few
    /// slow ones.
    fn has_higher_geometric_mean(self) -> bool {
        let Compared { now, usual } = self;
        let factor = now.geometric_mean_ms() / usual.geometric_mean_ms();
        let mean_factor = now.mean_ms() / usual.mean_ms();
        let variance = usual.variance_of_logarithms();
        let ((least, certain), variance) = if self.is_steady() {
            (SMALL_FACTORS, variance)
        } else {
            ((LEAST_FACTOR, CERTAIN_FACTOR), variance.max(now.variance_of_logarithms()))
        };
        let deviation = self.deviation_of_difference(variance);
        self.adds_time()
            && factor.max(mean_factor) >= least
            && mean_factor >= MEAN_WITH_GEOMETRIC
            && self.slower_requests() >= LEAST_SHIFTED_REQUESTS
            && (factor / certain).ln() >= LEAST_DEVIATIONS * deviation
    }

    pub(crate) fn is_busier(self) -> bool {
        self.rate_exceeds(self.now, self.usual)
    }

    pub(crate) fn is_quieter(self) -> bool {
        self.rate_exceeds(self.usual, self.now)
    }

    fn rate_exceeds(self, higher: Totals, lower: Totals) -> bool {
        let [higher, lower] = [higher, lower]
            .map(|totals| Share { count: totals.requests, total: totals.duration_ms });
        let seen = self.now.seen_share().min(self.usual.seen_share());
        seen * higher.exceeds(lower, LEAST_FACTOR) >= LEAST_SCORE
    }

    fn adds_time(self) -> bool {
        self.usual.requests > 0.0 && self.now.mean_ms() - self.usual.mean_ms() >= LEAST_ADDED_MS
    }

    /// The standard deviation of the difference between the means of `now` and `usual`, given the
    /// variance of one request.
    fn deviation_of_difference(self, variance: f64) -> f64 {
        (variance.max(0.1) * (1.0 / self.now.seen + 1.0 / self.usual.seen)).sqrt()
    }
}

impl Add for Totals {
    type Output = Totals;

    #[inline]
    fn add(self, other: Totals) -> Totals {
        self.combine(other, |own, other| own + other)
    }
}

impl AddAssign for Totals {
    #[inline]
    fn add_assign(&mut self, other: Totals) {
        *self = *self + other;
    }
}

/// Subtracts field by field, and clamps at zero so that rounding errors make no field negative.
impl Sub for Totals {
    type Output = Totals;

    fn sub(self, other: Totals) -> Totals {
        self.combine(other, |own, other| (own - other).max(0.0))
    }
}

impl Sum for Totals {
    fn sum<I: Iterator<Item = Totals>>(parts: I) -> Totals {
        parts.fold(Totals::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mix(parts: &[(f64, f64)]) -> Totals {
        parts
            .iter()
            .map(|(requests, latency_ms)| Totals::uniform(*requests, *latency_ms, false))
            .sum()
    }

    #[test]
    fn many_slower_requests_are_a_change_and_a_few_outliers_are_not() {
        let usual = mix(&[(2000.0, 10.0), (1000.0, 30.0)]);
        for (now, expected) in [
            (mix(&[(40.0, 30.0), (20.0, 90.0)]), true),
            (mix(&[(48.0, 17.0), (12.0, 520.0)]), true),
            (mix(&[(58.0, 17.0), (2.0, 9000.0)]), false),
            (mix(&[(4000.0, 17.0), (2000.0, 51.0)]), false),
        ] {
            assert_eq!(Compared { now, usual }.is_slower(), expected, "{now:?}");
        }
    }

    #[test]
    fn fast_requests_are_seen_beside_those_that_wait_for_a_model() {
        let usual = mix(&[(2400.0, 10.0), (600.0, 4000.0)]);
        let compared = Compared { now: mix(&[(80.0, 310.0), (20.0, 4300.0)]), usual };
        assert!(compared.has_higher_geometric_mean() && !compared.has_higher_mean());
    }

    #[test]
    fn few_sampled_failures_are_no_change() {
        let usual = Totals::uniform(60_000.0, 10.0, false);
        let now = Totals::uniform(4500.0, 10.0, false) + Totals::uniform(500.0, 10.0, true);
        // At 1 %, these are five spans. A tail sampler that keeps all failures has seen 500.
        let fails_more = [5.0, 500.0].map(|seen_failures| {
            Compared { now: Totals { seen_failures, ..now }, usual }.fails_more()
        });
        assert_eq!(fails_more, [false, true]);
    }
}
