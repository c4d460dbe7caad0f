//! The supported functions.

use time::{Date, Duration, OffsetDateTime};

/// A function of the samples in a time range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeFunction {
    Rate,
    Increase,
    Delta,
    InstantRate,
    InstantDelta,
    Changes,
    Resets,
    Derivative,
    /// `predict_linear`, which also takes the number of seconds to predict ahead.
    PredictLinear,
    Average,
    Sum,
    Min,
    Max,
    Count,
    First,
    Last,
    Present,
    StandardDeviation,
    Variance,
    /// `quantile_over_time`, which also takes the quantile as a scalar.
    Quantile,
    /// The time of the latest sample, in an instant selector.
    Timestamp,
}

const RANGE_FUNCTIONS: [(&str, RangeFunction); 21] = [
    ("rate", RangeFunction::Rate),
    ("increase", RangeFunction::Increase),
    ("delta", RangeFunction::Delta),
    ("irate", RangeFunction::InstantRate),
    ("idelta", RangeFunction::InstantDelta),
    ("changes", RangeFunction::Changes),
    ("resets", RangeFunction::Resets),
    ("deriv", RangeFunction::Derivative),
    ("predict_linear", RangeFunction::PredictLinear),
    ("avg_over_time", RangeFunction::Average),
    ("sum_over_time", RangeFunction::Sum),
    ("min_over_time", RangeFunction::Min),
    ("max_over_time", RangeFunction::Max),
    ("count_over_time", RangeFunction::Count),
    ("first_over_time", RangeFunction::First),
    ("last_over_time", RangeFunction::Last),
    ("present_over_time", RangeFunction::Present),
    ("absent_over_time", RangeFunction::Present),
    ("stddev_over_time", RangeFunction::StandardDeviation),
    ("stdvar_over_time", RangeFunction::Variance),
    ("quantile_over_time", RangeFunction::Quantile),
];

impl RangeFunction {
    pub fn named(name: &str) -> Option<Self> {
        RANGE_FUNCTIONS.iter().find(|(known, _)| *known == name).map(|(_, function)| *function)
    }

    pub fn name(self) -> &'static str {
        let known = RANGE_FUNCTIONS.iter().find(|(_, function)| *function == self);
        known.map_or("timestamp", |(name, _)| *name)
    }

    /// Whether the function expects a counter, for which a lower value than the one before means a
    /// reset.
    pub(crate) fn expects_counter(self) -> bool {
        matches!(self, RangeFunction::Rate | RangeFunction::Increase)
    }

    /// Whether the change over the range is extrapolated to its ends.
    pub(crate) fn is_extrapolated(self) -> bool {
        self.expects_counter() || self == RangeFunction::Delta
    }

    /// Whether the result is per second.
    pub(crate) fn per_second(self) -> bool {
        matches!(self, RangeFunction::Rate)
    }

    /// Whether the function also takes a scalar.
    pub fn takes_scalar(self) -> bool {
        matches!(self, RangeFunction::PredictLinear | RangeFunction::Quantile)
    }

    /// Whether the result still is a value of the metric, so that it keeps the name.
    pub(crate) fn keeps_name(self) -> bool {
        matches!(self, RangeFunction::First | RangeFunction::Last)
    }
}

/// A function that computes a float from a native histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NativeFunction {
    Count,
    Sum,
    Average,
    Variance,
    StandardDeviation,
}

const NATIVE_FUNCTIONS: [(&str, NativeFunction); 5] = [
    ("histogram_count", NativeFunction::Count),
    ("histogram_sum", NativeFunction::Sum),
    ("histogram_avg", NativeFunction::Average),
    ("histogram_stdvar", NativeFunction::Variance),
    ("histogram_stddev", NativeFunction::StandardDeviation),
];

impl NativeFunction {
    pub(crate) fn named(name: &str) -> Option<Self> {
        NATIVE_FUNCTIONS.iter().find(|(known, _)| *known == name).map(|(_, function)| *function)
    }

    pub(super) fn name(self) -> &'static str {
        NATIVE_FUNCTIONS[self as usize].0
    }
}

/// A function that maps each float to another, such as `abs`, identified by its PromQL name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueFunction(pub(crate) &'static str);

impl ValueFunction {
    /// Looks up a function by its PromQL name, and returns it with its implementation.
    pub(crate) fn named(name: &str) -> Option<(Self, Compute)> {
        FUNCTIONS.iter().find(|(known, _)| *known == name).map(|(known, f)| (Self(known), *f))
    }

    pub(crate) fn compute(self) -> Compute {
        Self::named(self.0).expect("it was found by its name").1
    }
}

type Compute = fn(f64) -> f64;

const FUNCTIONS: [(&str, Compute); 31] = [
    ("abs", f64::abs),
    ("ceil", f64::ceil),
    ("floor", f64::floor),
    ("exp", f64::exp),
    ("sqrt", f64::sqrt),
    ("ln", f64::ln),
    ("log2", f64::log2),
    ("log10", f64::log10),
    ("sgn", |value| {
        if value > 0.0 {
            1.0
        } else if value < 0.0 {
            -1.0
        } else {
            value
        }
    }),
    ("sin", f64::sin),
    ("cos", f64::cos),
    ("tan", f64::tan),
    ("asin", f64::asin),
    ("acos", f64::acos),
    ("atan", f64::atan),
    ("sinh", f64::sinh),
    ("cosh", f64::cosh),
    ("tanh", f64::tanh),
    ("asinh", f64::asinh),
    ("acosh", f64::acosh),
    ("atanh", f64::atanh),
    ("deg", f64::to_degrees),
    ("rad", f64::to_radians),
    ("minute", |seconds| clock_field(seconds, 60, 60)),
    ("hour", |seconds| clock_field(seconds, 3600, 24)),
    ("day_of_week", |seconds| date(seconds).weekday().number_days_from_sunday().into()),
    ("day_of_month", |seconds| date(seconds).day().into()),
    ("day_of_year", |seconds| date(seconds).ordinal().into()),
    ("days_in_month", |seconds| {
        let date = date(seconds);
        date.month().length(date.year()).into()
    }),
    ("month", |seconds| u8::from(date(seconds).month()).into()),
    ("year", |seconds| {
        let cycles = (seconds as i64).div_euclid(CYCLE_SECONDS);
        (i64::from(date(seconds).year()) + 400 * cycles) as f64
    }),
];

fn clock_field(seconds: f64, unit: i64, units: i64) -> f64 {
    (seconds as i64).div_euclid(unit).rem_euclid(units) as f64
}

/// The length in seconds of the 400 years after which the calendar repeats, with its weekdays.
const CYCLE_SECONDS: i64 = 146_097 * 86_400;

/// Converts Unix seconds to a date in UTC, moved by whole 400-year calendar cycles into the 400
/// years from 1970 on. A sample can have any value, but [`Date`] ends with the year 9999.
fn date(seconds: f64) -> Date {
    let in_cycle = Duration::seconds((seconds as i64).rem_euclid(CYCLE_SECONDS));
    (OffsetDateTime::UNIX_EPOCH + in_cycle).date()
}

/// The names of the functions and aggregations that are in none of the tables, because the compiler
/// handles each itself. They are separated by spaces.
const OTHERS: &str = "time pi vector scalar histogram_quantile histogram_fraction sort sort_desc timestamp round clamp_min clamp_max clamp \
    absent label_replace label_join sum avg min max count group topk bottomk quantile stddev stdvar count_values";

/// The names of all functions and aggregations that the engine has, in alphabetical order.
pub fn function_names() -> Vec<&'static str> {
    let value_names = FUNCTIONS.iter().map(|(name, _)| *name);
    let mut names: Vec<_> =
        value_names.chain(RANGE_FUNCTIONS.map(|(name, _)| name)).chain(OTHERS.split(' ')).collect();
    names.extend(NATIVE_FUNCTIONS.map(|(name, _)| name));
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        let compute =
            |name: &str, seconds: f64| ValueFunction::named(name).expect("known").1(seconds);
        // 2024-02-29 23:59:59
        let leap_day = 1_709_251_199.0;
        let parts = ["year", "month", "day_of_month", "hour", "minute", "day_of_week"];
        assert_eq!(parts.map(|part| compute(part, leap_day)), [2024.0, 2.0, 29.0, 23.0, 59.0, 4.0]);
        assert_eq!(
            (compute("days_in_month", leap_day), compute("day_of_year", leap_day)),
            (29.0, 60.0)
        );
        assert_eq!((compute("year", -1.0), compute("day_of_year", -1.0)), (1969.0, 365.0));
        let all_parts = |seconds| parts.map(|part| compute(part, seconds));
        assert_eq!(all_parts(f64::NAN), [1_970.0, 1.0, 1.0, 0.0, 0.0, 4.0]);
        assert_eq!(all_parts(1e15), [31_690_708.0, 7.0, 5.0, 1.0, 46.0, 0.0]);
        assert_eq!(all_parts(f64::INFINITY), [292_277_026_596.0, 12.0, 4.0, 15.0, 30.0, 0.0]);
        assert_eq!(all_parts(f64::MIN), [-292_277_022_657.0, 1.0, 27.0, 8.0, 29.0, 0.0]);
    }
}
