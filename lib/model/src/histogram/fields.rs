//! A histogram as a list of numbered **fields**, from which all its encodings are made.
//!
//! A field's key says what it is: the schema, the sum, the positive bucket 17. Its value is a
//! float. So the store can keep each field of a series as a column, without knowing what histograms
//! are.

use super::{MAX_INDEX, NativeHistogram};
use crate::codec::{DecodeError, Reader, Writer};

const IS_GAUGE: u32 = 0;
const SCHEMA: u32 = 1;
const COUNT: u32 = 2;
const SUM: u32 = 3;
const ZERO_THRESHOLD: u32 = 4;
const ZERO_COUNT: u32 = 5;
/// The field key of the positive bucket with index 0. That of any other positive bucket is this
/// plus its index.
const POSITIVE: u32 = 8 + MAX_INDEX as u32;
/// The field key of the negative bucket with index 0. That of any other negative bucket is this
/// plus its index.
const NEGATIVE: u32 = POSITIVE + 2 * MAX_INDEX as u32 + 1;
/// The field key of a histogram's first custom bucket bound.
const CUSTOM_BOUNDS: u32 = NEGATIVE + MAX_INDEX as u32 + 1;

/// The marker that is encoded in place of a whole number when the eight bytes of a float follow.
const FLOAT_FOLLOWS: u64 = 0;
/// The limit below which whole numbers are encoded as varints. Floats hold all of them exactly.
const MAX_WHOLE: u64 = 1 << 53;

impl NativeHistogram {
    /// Returns the histogram's fields as keys and values, with ascending keys.
    pub fn fields(&self) -> impl Iterator<Item = (u32, f64)> {
        let single = [
            (IS_GAUGE, f64::from(u8::from(self.is_gauge))),
            (SCHEMA, f64::from(self.schema)),
            (COUNT, self.count),
            (SUM, self.sum),
            (ZERO_THRESHOLD, self.zero_threshold),
            (ZERO_COUNT, self.zero_count),
        ];
        let buckets = [(POSITIVE, &self.positive), (NEGATIVE, &self.negative)]
            .into_iter()
            .flat_map(|(zero, buckets)| {
                buckets.iter().map(move |(index, count)| (zero.wrapping_add_signed(*index), *count))
            });
        let bounds = (CUSTOM_BOUNDS..).zip(self.custom_bounds.iter().copied());
        single.into_iter().filter(|(_, value)| value.to_bits() != 0).chain(buckets).chain(bounds)
    }

    pub fn from_fields(fields: impl IntoIterator<Item = (u32, f64)>) -> Result<Self, DecodeError> {
        let mut histogram = NativeHistogram::default();
        for (key, value) in fields {
            match key {
                IS_GAUGE => histogram.is_gauge = true,
                SCHEMA => histogram.schema = value as i32,
                COUNT => histogram.count = value,
                SUM => histogram.sum = value,
                ZERO_THRESHOLD => histogram.zero_threshold = value,
                ZERO_COUNT => histogram.zero_count = value,
                CUSTOM_BOUNDS.. => histogram.custom_bounds.push(value),
                _ if key < NEGATIVE - MAX_INDEX as u32 => {
                    histogram.positive.push((key as i32 - POSITIVE as i32, value));
                }
                _ => histogram.negative.push((key as i32 - NEGATIVE as i32, value)),
            }
        }
        histogram.check_buckets().map_err(DecodeError::Bad)?;
        Ok(histogram)
    }

    /// Writes each field as the distance from the key before it, and its value. A bucket mostly
    /// takes two or three bytes.
    pub fn encode(&self, w: &mut Writer) {
        let mut next_key = 0;
        for (key, value) in self.fields() {
            w.varint_u64(key.wrapping_sub(next_key).into());
            next_key = key.wrapping_add(1);
            let whole = value as u64;
            if whole < MAX_WHOLE && (whole as f64).to_bits() == value.to_bits() {
                w.varint_u64(whole + 1);
            } else {
                w.varint_u64(FLOAT_FOLLOWS);
                w.fixed(value.to_le_bytes());
            }
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let mut next_key = 0u64;
        let mut fields = Vec::with_capacity(bytes.len() / 2);
        while !r.is_empty() {
            let key = u32::try_from(next_key.saturating_add(r.varint()?))
                .map_err(|_| DecodeError::Bad("histogram: key"))?;
            next_key = u64::from(key) + 1;
            let value = match r.varint()? {
                FLOAT_FOLLOWS => f64::from_le_bytes(r.fixed()?),
                whole => (whole - 1) as f64,
            };
            fields.push((key, value));
        }
        Self::from_fields(fields)
    }
}
