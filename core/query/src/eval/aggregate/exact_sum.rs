//! A sum of floats that is rounded only once, at the end. So it does not depend on the order of its
//! terms, nor on which of them were added up before (decision 0081).

use tributary_model::codec::{DecodeError, Reader, Writer};

use super::fixed_point::FixedPoint;

/// The power of two by which a sum that overflows is divided before its mean is taken.
const MEAN_SCALE_BITS: i32 = 64;

/// The flag in the first byte of an encoded sum which says that `low` follows `high`.
const HAS_LOW: u8 = 1;
/// The flag in the first byte of an encoded sum which says that `rest` follows.
const HAS_REST: u8 = 2;

/// A sum of floats without rounding errors. Its exact value is `high + low + rest`. `high` and
/// `low` together have 106 bits of precision, so `rest` is rarely needed.
#[derive(Clone, Debug, Default)]
pub(super) struct ExactSum {
    /// The rounded sum. It is infinite or NaN only if a term was, and the other fields then do not
    /// matter.
    high: f64,
    /// The rounding errors of `high`.
    low: f64,
    /// The sum of the terms that could not be added to `high` and `low` without rounding or
    /// overflowing.
    rest: Option<Box<FixedPoint>>,
}

impl ExactSum {
    #[inline]
    pub(super) fn add(&mut self, term: f64) {
        let (high, error) = two_sum(self.high, term);
        let (low, lost) = two_sum(self.low, error);
        if lost == 0.0 {
            self.high = high;
            self.low = low;
        } else {
            self.add_unusual(term);
        }
    }

    /// The float that is nearest to the sum.
    pub(super) fn value(&self) -> f64 {
        self.rounded().0
    }

    /// Returns the sum divided by `count`, the number of terms. It is finite if all terms are.
    pub(super) fn mean(&self, count: f64) -> f64 {
        let (sum, error) = self.rounded();
        if sum.is_infinite() && self.high.is_finite() {
            let scale = (1u128 << MEAN_SCALE_BITS) as f64;
            return self.as_fixed_point().to_float(-MEAN_SCALE_BITS) / count * scale;
        }
        sum / count + error / count
    }

    /// Encodes the sum as `query.proto` describes.
    pub(super) fn encode(&self, w: &mut Writer) {
        let has_low = self.low != 0.0;
        w.u8(u8::from(has_low) * HAS_LOW + u8::from(self.rest.is_some()) * HAS_REST);
        w.fixed(self.high.to_le_bytes());
        if has_low {
            w.fixed(self.low.to_le_bytes());
        }
        if let Some(rest) = &self.rest {
            rest.encode(w);
        }
    }

    pub(super) fn add_encoded(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        let parts = r.u8()?;
        if parts > HAS_LOW + HAS_REST {
            return Err(DecodeError::Bad("parts of a sum"));
        }
        self.add(f64::from_le_bytes(r.fixed()?));
        if parts & HAS_LOW != 0 {
            self.add(f64::from_le_bytes(r.fixed()?));
        }
        if parts & HAS_REST != 0 {
            self.rest.get_or_insert_default().add_encoded(r)?;
        }
        Ok(())
    }

    #[cold]
    fn add_unusual(&mut self, term: f64) {
        if term.is_finite() && self.high.is_finite() {
            self.rest.get_or_insert_default().add(term);
        } else {
            self.high += term;
        }
    }

    /// The float that is nearest to the sum, and the one that is nearest to what remains.
    fn rounded(&self) -> (f64, f64) {
        if !self.high.is_finite() {
            return (self.high, 0.0);
        }
        let (sum, error) = two_sum(self.high, self.low);
        if self.rest.is_none() && error.is_finite() {
            return (sum, error);
        }
        let mut exact = self.as_fixed_point();
        let sum = exact.to_float(0);
        if sum.is_infinite() {
            return (sum, 0.0);
        }
        exact.add(-sum);
        (sum, exact.to_float(0))
    }

    fn as_fixed_point(&self) -> FixedPoint {
        let mut exact = self.rest.as_deref().cloned().unwrap_or_default();
        exact.add(self.high);
        exact.add(self.low);
        exact
    }
}

/// The rounded sum and its exact error (Knuth's TwoSum). After an overflow the error is not finite.
#[inline]
fn two_sum(a: f64, b: f64) -> (f64, f64) {
    let sum = a + b;
    let part_of_b = sum - a;
    (sum, (a - (sum - part_of_b)) + (b - part_of_b))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const INFINITY: f64 = f64::INFINITY;

    fn sum_of(terms: &[f64]) -> ExactSum {
        let mut sum = ExactSum::default();
        for term in terms {
            sum.add(*term);
        }
        sum
    }

    fn mean_of(terms: &[f64]) -> f64 {
        sum_of(terms).mean(terms.len() as f64)
    }

    #[test]
    fn small_terms_survive_large_ones() {
        assert_eq!(sum_of(&[1.0, 1e100, 1.0, -1e100]).value(), 2.0);
        assert_eq!(sum_of(&[1e300, 1e100, 5e-324, -1e300, -1e100]).value(), 5e-324);
        assert_eq!(sum_of(&[f64::MAX, f64::MAX, -f64::MAX]).value(), f64::MAX);
    }

    #[test]
    fn tiny_term_decides_how_a_tie_is_rounded() {
        let half = f64::EPSILON / 2.0;
        assert_eq!(sum_of(&[1.0, half]).value(), 1.0);
        assert_eq!(sum_of(&[1.0, half, 1e-300]).value(), 1.0 + f64::EPSILON);
        assert_eq!(sum_of(&[-1.0, -half, -1e-300]).value(), -1.0 - f64::EPSILON);
    }

    #[test]
    fn sum_that_overflows_still_has_a_mean() {
        assert_eq!(sum_of(&[-1e308; 4]).value(), -INFINITY);
        assert_eq!(mean_of(&[-1e308; 4]), -1e308);
        assert_eq!(mean_of(&[0.1; 3]), 0.1);
    }

    #[test]
    fn infinite_terms_win_and_opposite_ones_give_nan() {
        assert_eq!(mean_of(&[1.0, INFINITY, -f64::MAX, INFINITY]), INFINITY);
        assert_eq!(sum_of(&[f64::MAX, f64::MAX, -INFINITY]).value(), -INFINITY);
        assert!(sum_of(&[INFINITY, 1.0, -INFINITY]).value().is_nan());
        assert!(mean_of(&[f64::NAN, INFINITY]).is_nan());
    }

    fn term() -> impl Strategy<Value = f64> {
        let huge = (-1.0..1.0f64).prop_map(|factor| factor * f64::MAX);
        prop_oneof![any::<f64>(), -1e6..1e6f64, huge]
    }

    proptest! {
        #[test]
        fn sum_is_that_of_integers(terms in vec((any::<i32>(), 0..88u32), 0..40)) {
            let terms = terms.into_iter().map(|(digits, shift)| i128::from(digits) << shift);
            let floats: Vec<_> = terms.clone().map(|term| term as f64).collect();
            prop_assert_eq!(sum_of(&floats).value(), terms.sum::<i128>() as f64);
        }

        #[test]
        fn order_and_partial_sums_change_no_bit(terms in vec(term(), 1..30), part in 1..9usize) {
            let whole = sum_of(&terms);
            let mut merged = ExactSum::default();
            for chunk in terms.chunks(part).rev() {
                let mut w = Writer::new();
                sum_of(chunk).encode(&mut w);
                merged.add_encoded(&mut Reader::new(&w.into_bytes())).unwrap();
            }
            prop_assert_eq!(merged.value().to_bits(), whole.value().to_bits());
            let count = terms.len() as f64;
            prop_assert_eq!(merged.mean(count).to_bits(), whole.mean(count).to_bits());
            for term in &terms[1..] {
                merged.add(-term);
            }
            prop_assert_eq!(merged.value(), terms[0]);
        }
    }
}
