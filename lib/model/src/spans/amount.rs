//! Amounts: the values of span attributes and of OTLP deltas, as integers that add up in any order.

use crate::spans::delta::SPAN_WEIGHT;

/// A number in trillionths, such as a number of tokens or a cost in dollars.
///
/// The sum of a [`Delta`](crate::Delta) has 128 bits for amounts times their weights. That is
/// enough for a total of 3 × 10^23, which a terabyte in each second reaches after 10,000 years.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Amount(pub u128);

/// The number of trillionths in 1.
const UNITS: u64 = 1_000_000_000_000;

impl Amount {
    pub const fn from_whole(number: u64) -> Self {
        Amount(number as u128 * UNITS as u128)
    }

    /// Rounds a number to twelve decimal places. Returns `None` if it is negative, NaN, or at least
    /// 2^64.
    pub fn from_float(number: f64) -> Option<Self> {
        if !(0.0..u64::MAX as f64).contains(&number) {
            return None;
        }
        let fraction = (number.fract() * UNITS as f64).round() as u64;
        Some(Amount(Self::from_whole(number as u64).0 + u128::from(fraction)))
    }

    /// Converts the `sum` of a delta, which adds up amounts times their weights, to a plain number.
    /// Whole numbers up to 2^53 stay exact.
    pub fn total(sum: u128) -> f64 {
        // A division of floats would round twice. The shift keeps the digits of the fraction.
        let shift = (sum | 1).leading_zeros();
        let quotient = (sum << shift) / u128::from(UNITS * SPAN_WEIGHT);
        quotient as f64 / (1u128 << shift) as f64
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn total_of(amount: Amount, spans: u64) -> f64 {
        Amount::total(amount.0 * u128::from(spans * SPAN_WEIGHT))
    }

    #[test]
    fn small_amounts_add_up() {
        for (each, expected) in [(0.000_000_4, 0.000_4), (1e-12, 1e-9), (0.1, 100.0), (0.0, 0.0)] {
            assert_eq!(total_of(Amount::from_float(each).unwrap(), 1000), expected);
        }
    }

    #[test]
    fn numbers_that_a_counter_cannot_add_are_no_amounts() {
        for number in [-1e-9, f64::NAN, f64::INFINITY, 2e19] {
            assert_eq!(Amount::from_float(number), None, "{number}");
        }
    }

    proptest! {
        #[test]
        fn whole_numbers_stay_exact(number in 0..=1u64 << 53) {
            prop_assert_eq!(Amount::from_float(number as f64), Some(Amount::from_whole(number)));
            prop_assert_eq!(total_of(Amount::from_whole(number), 1), number as f64);
        }
    }
}
