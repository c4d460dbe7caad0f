//! The references of a batch: samples whose series is named by its id, without its labels. The
//! shard has got the labels with an earlier batch (decision 0084).
//!
//! ```text
//! number of bytes that the id shares with the one before · its other bytes · number of samples
//!     · for each sample, its distance in time from the one before, and its value
//! ```
//!
//! A reference with one sample takes about 19 bytes, of which 12 are a hash. Compression would gain
//! little, so the encoding is compact by itself.

use tributary_time::Timestamp;

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::Limit;
use crate::sample::{Point, SeriesId};
use crate::sample_value::SampleValue;

/// The size that a reference (a series that is named by its id, without labels) adds to a batch for
/// its limits, not counting its samples.
pub const REFERENCE_BYTES: usize = size_of::<SeriesId>();

/// The last id and the last time of a list of references, from which the next ones are encoded.
#[derive(Default)]
pub(super) struct ReferenceCoder {
    id: u128,
    time: Timestamp,
}

impl ReferenceCoder {
    pub(super) fn write(&mut self, id: SeriesId, points: &[Point], w: &mut Writer) {
        let shared = (std::mem::replace(&mut self.id, id.0) ^ id.0).leading_zeros() / u8::BITS;
        w.u8(shared as u8);
        w.raw(&id.0.to_be_bytes()[shared as usize..]);
        w.varint_u64(points.len() as u64);
        for (time, value) in points {
            let before = std::mem::replace(&mut self.time, *time);
            w.signed(time.as_ms().wrapping_sub(before.as_ms()));
            value.encode_short(w);
        }
    }

    /// Returns the id of the next reference, and replaces `points` by its samples.
    ///
    /// Two bytes can stand for a sample. So `decoded_bytes` adds up the decoded size of a batch's
    /// references, which [`Limit::BATCH_BYTES`] limits.
    pub(super) fn read(
        &mut self,
        r: &mut Reader<'_>,
        points: &mut Vec<Point>,
        decoded_bytes: &mut usize,
    ) -> Result<SeriesId, DecodeError> {
        let mut id = self.id.to_be_bytes();
        let unshared =
            id.get_mut(usize::from(r.u8()?)..).ok_or(DecodeError::Bad("reference: its id"))?;
        unshared.copy_from_slice(r.raw(unshared.len())?);
        self.id = u128::from_be_bytes(id);

        let count = usize::try_from(r.varint()?).unwrap_or(usize::MAX);
        let bytes = count.saturating_mul(size_of::<(i64, f64)>()).saturating_add(REFERENCE_BYTES);
        *decoded_bytes = decoded_bytes.saturating_add(bytes);
        if count == 0 || Limit::BATCH_BYTES.check(*decoded_bytes).is_err() {
            return Err(DecodeError::Bad("reference: its number of samples"));
        }
        points.clear();
        for _ in 0..count {
            self.time = Timestamp::from_ms(self.time.as_ms().wrapping_add(r.signed()?));
            points.push((self.time, SampleValue::decode_short(r)?));
        }
        Ok(SeriesId(self.id))
    }
}

#[cfg(test)]
#[path = "references_test.rs"]
mod tests;
