//! The finished histograms of one series at each step, which take memory only for the buckets that
//! have spans. Most calls between services have a few spans in a step, or none.

use tributary_model::codec::{DecodeError, Reader, Writer};

/// For each step, its buckets as the distance from the one before and the units, and then a zero.
#[derive(Clone, Debug)]
pub(crate) struct PackedSteps(Box<[u8]>);

#[derive(Default)]
pub(super) struct PackedStepsWriter(Writer);

/// So many buckets are tested for spans at once.
const STRIDE: usize = 8;

impl PackedStepsWriter {
    /// `first` is the bucket to which the first of `units` belongs.
    pub(super) fn add_step(&mut self, first: usize, units: &[u64]) {
        let mut next = 0;
        for (start, units) in (first..).step_by(STRIDE).zip(units.chunks(STRIDE)) {
            if units.iter().fold(0, |any, units| any | units) == 0 {
                continue;
            }
            for (bucket, units) in (start..).zip(units).filter(|(_, units)| **units > 0) {
                self.0.varint_u64((bucket + 1 - next) as u64);
                self.0.varint_u64(*units);
                next = bucket + 1;
            }
        }
        self.0.u8(0);
    }

    pub(super) fn finish(self) -> PackedSteps {
        PackedSteps(self.0.into_bytes().into())
    }
}

impl PackedSteps {
    /// Passes the buckets of each step to `take`, from the first one with spans to the last one,
    /// with the index of the first.
    pub(super) fn each_step(&self, mut take: impl FnMut(usize, &[u64])) {
        let mut r = Reader::new(&self.0);
        let mut units = Vec::new();
        while !r.is_empty() {
            let first = read_step(&mut r, &mut units).expect("this process has encoded it");
            take(first, &units);
        }
    }
}

/// Returns the index of the first bucket.
fn read_step(r: &mut Reader<'_>, units: &mut Vec<u64>) -> Result<usize, DecodeError> {
    units.clear();
    let Some(first) = (r.varint()? as usize).checked_sub(1) else { return Ok(0) };
    loop {
        units.push(r.varint()?);
        match r.varint()? as usize {
            0 => return Ok(first),
            distance => units.resize(units.len() + distance - 1, 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_come_back_without_the_empty_buckets_at_their_ends() {
        let mut writer = PackedStepsWriter::default();
        writer.add_step(16, &[0, 0, 0, 0, 0, 0, 0, 5, 0, 0, u64::MAX, 1, 0]);
        writer.add_step(16, &[0; 20]);
        writer.add_step(0, &[7]);
        let mut steps = Vec::new();
        writer.finish().each_step(|first, units| steps.push((first, units.to_vec())));
        assert_eq!(steps, [(23, vec![5, 0, 0, u64::MAX, 1]), (0, vec![]), (0, vec![7])]);
    }
}
