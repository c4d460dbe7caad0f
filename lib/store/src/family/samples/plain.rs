//! The encoding of floats one after the other, which is the fastest for few of them.
//!
//! A sample is the distance from the time before it, and the bits in which it differs from the
//! value before it. The first takes about 12 bytes, and each further one 3 to 10.

use std::ops::RangeInclusive;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Point, SampleValue};
use tributary_time::Timestamp;

/// Writes points whose times ascend, and whose values are all floats.
pub(super) fn write(points: &[Point], w: &mut Writer) {
    w.varint_u64(points.len() as u64);
    let mut previous_ms = 0i64;
    let mut previous_bits = 0;
    for (time, value) in points {
        let time_ms = time.as_ms();
        w.varint_u64(time_ms.wrapping_sub(std::mem::replace(&mut previous_ms, time_ms)) as u64);
        let bits = value.float().to_bits();
        let changed = bits ^ std::mem::replace(&mut previous_bits, bits);
        w.u8(changed.trailing_zeros() as u8);
        if changed != 0 {
            w.varint_u64(changed >> changed.trailing_zeros());
        }
    }
}

pub(super) fn read(
    r: &mut Reader<'_>,
    wanted: &RangeInclusive<Timestamp>,
    points: &mut Vec<Point>,
) -> Result<(), DecodeError> {
    let mut time_ms = 0i64;
    let mut bits = 0;
    for _ in 0..r.varint()? {
        time_ms = time_ms.wrapping_add(r.varint()? as i64);
        let shift = r.u8()?;
        if u32::from(shift) < u64::BITS {
            bits ^= r.varint()? << shift;
        }
        let time = Timestamp::from_ms(time_ms);
        if wanted.contains(&time) {
            points.push((time, SampleValue::Float(bits)));
        }
    }
    Ok(())
}
