//! The weights of sampled spans. A span that was kept with a probability of 1/10 stands for ten
//! calls.
//!
//! A weight depends only on the span and the configuration, so it does not matter which edge counts
//! the span.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::spans::delta::SPAN_WEIGHT;
use crate::spans::threshold::{Threshold, TraceState};

/// A tenant's description of its samplers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Sampling {
    /// An attribute of the span or its resource that has the sampling rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attribute: Option<String>,
    /// The rate of each service, for spans without that attribute.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, f64>,
    /// A span or a resource that states a lower probability is not believed. A trace state can
    /// come from any caller of a service. The default for new tenants is 0.01.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_probability: Option<f64>,
}

impl Sampling {
    /// The `min_probability` of a new tenant, with which one span counts as at most 100.
    pub const DEFAULT_MIN_PROBABILITY: f64 = 0.01;

    /// The greatest weight that a span can state for itself. It allows for thresholds that were
    /// rounded to few digits.
    pub fn max_weight(&self) -> Weight {
        let limit =
            self.min_probability.and_then(|probability| Weight::from_rate(probability).ok());
        Weight(limit.map_or(u32::MAX, |Weight(units)| units + units / 100))
    }
}

/// Equality is total, since the rates are checked with [`Weight::from_rate`], which rejects NaN.
impl Eq for Sampling {}

/// The number of calls that a span stands for, in units of 1/1024.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Weight(pub u32);

/// A threshold or a rate that is malformed, or whose weight would exceed [`Weight::MAX_CALLS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidWeight;

impl Weight {
    pub const ONE: Weight = Weight(SPAN_WEIGHT as u32);
    /// The most calls that one span can stand for.
    pub const MAX_CALLS: u32 = 1 << 20;

    /// Returns the weight for a sampling rate. The rate is a probability up to 1, such as 0.1. A
    /// greater number means one in so many, such as 10.
    pub fn from_rate(rate: f64) -> Result<Self, InvalidWeight> {
        let calls = if rate <= 1.0 { 1.0 / rate } else { rate };
        let is_valid = (1.0..=f64::from(Self::MAX_CALLS)).contains(&calls);
        if is_valid {
            Ok(Weight((calls * SPAN_WEIGHT as f64).round() as u32))
        } else {
            Err(InvalidWeight)
        }
    }

    /// The weight that a W3C trace state such as `ot=th:e666` gives a span. `None` if it has no
    /// threshold.
    pub fn from_trace_state(state: &[u8]) -> Option<Result<Self, InvalidWeight>> {
        let threshold = Threshold::parse(TraceState(state).threshold_digits()?);
        Some(threshold.map_or(Err(InvalidWeight), |valid| Self::from_rate(valid.probability())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_give_the_weights_that_opentelemetry_defines() {
        let units_for = |state: &str| {
            Weight::from_trace_state(state.as_bytes()).map(|weight| weight.map(|weight| weight.0))
        };
        for (state, units) in [
            ("ot=th:0", 1024),
            ("ot=th:8", 2048),
            ("ot=th:c0000000000000", 4096),
            ("ot=th:e666", 10_239),
            ("vendor=th:8, ot=rv:0123456789abcd;th:fd70a ,other=1", 102_398),
            ("ot=th:fffff", 1 << 30),
        ] {
            assert_eq!(units_for(state), Some(Ok(units)), "{state}");
        }
        for state in ["", "ot=", "ot=rv:0123456789abcd", "not=th:8", "ot=oth:8", "ot=p:2,th:8"] {
            assert_eq!(units_for(state), None, "{state}");
        }
        for state in ["ot=th:", "ot=th:-8", "ot=th:8g", "ot=th:800000000000000", "ot=th:ffffff"] {
            assert_eq!(units_for(state), Some(Err(InvalidWeight)), "{state}");
        }
    }

    #[test]
    fn a_rate_is_a_probability_or_its_inverse() {
        assert_eq!(
            [0.1, 10.0, 1.0].map(Weight::from_rate),
            [10_240, 10_240, 1024].map(|units| Ok(Weight(units)))
        );
        assert_eq!(
            [0.0, -1.0, 1e-9, 1e9, f64::NAN].map(Weight::from_rate),
            [Err(InvalidWeight); 5]
        );
    }
}
