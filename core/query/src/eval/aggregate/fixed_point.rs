//! Kulisch accumulator: a fixed-point number that is wide enough for any sum of floats.

use tributary_model::codec::{DecodeError, Reader, Writer};

const DIGIT_BITS: usize = 32;
/// The exponent of the fixed-point number's lowest bit: 2^-1074 is the smallest positive float.
const UNIT_EXPONENT: i32 = -1074;
/// The number of digits, enough for the greatest float, which has 2,098 bits in fixed point.
const DIGITS: usize = 66;
/// The number of digits after carrying. The carries of the highest digit need two more.
const CARRIED_DIGITS: usize = DIGITS + 2;
const FRACTION_BITS: u32 = 52;
const EXPONENT_BIAS: i32 = 1023;

/// A fixed-point number that holds any sum of floats exactly, as digits that begin with the lowest.
/// Each digit can hold the carries of two billion terms, which are passed on only when the number
/// is read.
#[derive(Clone, Debug)]
pub(super) struct FixedPoint([i64; DIGITS]);

impl Default for FixedPoint {
    fn default() -> Self {
        FixedPoint([0; DIGITS])
    }
}

impl FixedPoint {
    /// Adds a term, which must be finite.
    pub(super) fn add(&mut self, term: f64) {
        let bits = term.abs().to_bits();
        let exponent = (bits >> FRACTION_BITS) as usize;
        let fraction = bits % (1 << FRACTION_BITS);
        let mantissa = if exponent == 0 { fraction } else { fraction + (1 << FRACTION_BITS) };
        let position = exponent.saturating_sub(1);
        let mut shifted = u128::from(mantissa) << (position % DIGIT_BITS);
        let sign = if term < 0.0 { -1 } else { 1 };
        for digit in &mut self.0[position / DIGIT_BITS..][..3] {
            *digit = digit.wrapping_add(sign * i64::from(shifted as u32));
            shifted >>= DIGIT_BITS;
        }
    }

    /// The float that is nearest to this number times two to the power of `scale`.
    pub(super) fn to_float(&self, scale: i32) -> f64 {
        let (digits, sign) = match self.carried(1) {
            (digits, false) => (digits, 1.0),
            (_, true) => (self.carried(-1).0, -1.0),
        };
        let Some(highest) = digits.iter().rposition(|digit| *digit != 0) else { return 0.0 };
        let lowest = highest.saturating_sub(2);
        let leading = digits[lowest..=highest].iter().rev();
        let leading =
            leading.fold(0, |high: u128, digit| (high << DIGIT_BITS) | u128::from(*digit));
        // Three digits have more bits than a float, so the others can only decide a tie.
        let has_more = digits[..lowest].iter().any(|digit| *digit != 0);
        let mantissa = (leading | u128::from(has_more)) as f64;
        let exponent = (lowest * DIGIT_BITS) as i32 + UNIT_EXPONENT + scale;
        // The power itself may be too small for a float, but its halves are not.
        sign * mantissa * power_of_two(exponent / 2) * power_of_two(exponent - exponent / 2)
    }

    pub(super) fn encode(&self, w: &mut Writer) {
        for digit in self.0 {
            w.signed(digit);
        }
    }

    pub(super) fn add_encoded(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        for digit in &mut self.0 {
            *digit = digit.wrapping_add(r.signed()?);
        }
        Ok(())
    }

    /// Multiplies this number by `sign`, and propagates all carries. Returns the resulting digits,
    /// and whether the product is negative.
    fn carried(&self, sign: i128) -> ([u32; CARRIED_DIGITS], bool) {
        let mut digits = [0; CARRIED_DIGITS];
        let mut carry = 0;
        for (index, digit) in digits.iter_mut().enumerate() {
            carry += sign * i128::from(self.0.get(index).copied().unwrap_or(0));
            *digit = carry as u32;
            carry >>= DIGIT_BITS;
        }
        (digits, carry < 0)
    }
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((EXPONENT_BIAS + exponent) as u64) << FRACTION_BITS)
}
