//! The entries of a run of samples. An entry is a list of **parts**, and mostly has one. All
//! samples of a part are of one [`SampleKind`], and the parts of each kind are in the order in which
//! they were written.
//!
//! ```text
//! part:  length │ form │ decoded size, if it has histograms or exemplars │ samples
//! ```
//!
//! A few floats are [`plain`], and all other samples are in [`columns`]. An entry keeps several
//! parts of one kind only if their histograms are too large to be in memory together.

mod columns;
mod composite;
mod floats;
mod integers;
mod kinds;
mod plain;
mod rows;
mod special;
mod times;
mod values;

use std::ops::RangeInclusive;

use tributary_model::Point;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_time::Timestamp;

pub(crate) use self::kinds::{SampleKind, WrittenSamples};

/// An encoded list of samples. An entry of a run of samples consists of one or more of these.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Part<'a>(&'a [u8]);

const PLAIN: u8 = 1;
const COLUMNS: u8 = 2;
const WITH_COMPOSITES: u8 = 3;
/// The bit of the form that marks a part of corrections. It needs format level 3.
const CORRECTIONS: u8 = 0x80;

/// The minimum number of floats that are encoded in columns. For fewer, that is not worth the time.
/// The runs of checkpoints mostly have fewer, and are merged soon.
const MIN_COLUMN_POINTS: usize = 64;

/// Appends a part to an entry, unless there are no points. Their times must ascend.
pub(crate) fn encode(points: &[Point], kind: SampleKind, entry: &mut Writer) {
    if points.is_empty() {
        return;
    }
    let composite_bytes: usize = points.iter().map(|(_, value)| value.heap_bytes()).sum();
    let mark = if kind == SampleKind::Correction { CORRECTIONS } else { 0 };
    let mut w = Writer::onto(Vec::with_capacity(16 + 4 * points.len()));
    if composite_bytes > 0 {
        w.u8(WITH_COMPOSITES | mark);
        w.varint_u64(composite_bytes as u64);
        columns::write(points, true, &mut w);
    } else if points.len() >= MIN_COLUMN_POINTS {
        w.u8(COLUMNS | mark);
        columns::write(points, false, &mut w);
    } else {
        w.u8(PLAIN | mark);
        plain::write(points, &mut w);
    }
    entry.bytes(&w.into_bytes());
}

pub(crate) fn parts(entry: &[u8]) -> impl Iterator<Item = Result<Part<'_>, DecodeError>> {
    let mut r = Reader::new(entry);
    std::iter::from_fn(move || {
        if r.is_empty() {
            return None;
        }
        let part = r.bytes().map(Part);
        if part.is_err() {
            r = Reader::new(&[]);
        }
        Some(part)
    })
}

impl Part<'_> {
    pub(crate) fn kind(self) -> SampleKind {
        match self.0.first() {
            Some(form) if form & CORRECTIONS != 0 => SampleKind::Correction,
            _ => SampleKind::Original,
        }
    }

    /// Appends the points that have a `wanted` time, in the order of their times. A small part can
    /// have many large histograms, so `charge` gets the size in bytes of each histogram and
    /// exemplar as it is built, and can end the read.
    pub(crate) fn decode_into(
        self,
        wanted: &RangeInclusive<Timestamp>,
        points: &mut Vec<Point>,
        charge: impl FnMut(usize) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let mut r = Reader::new(self.0);
        match r.u8()? & !CORRECTIONS {
            PLAIN => plain::read(&mut r, wanted, points)?,
            COLUMNS => columns::read(&mut r, false, wanted, points, charge)?,
            WITH_COMPOSITES => {
                r.varint()?;
                columns::read(&mut r, true, wanted, points, charge)?;
            }
            _ => return Err(DecodeError::Bad("samples: form")),
        }
        r.finish()
    }

    /// The memory that the part's histograms and exemplars take when they are decoded, in bytes.
    pub(crate) fn composite_bytes(self) -> u64 {
        match self.0.split_first() {
            Some((form, rest)) if form & !CORRECTIONS == WITH_COMPOSITES => {
                Reader::new(rest).varint().unwrap_or(0)
            }
            _ => 0,
        }
    }

    /// Whether the part has so many histograms that the caller should yield to other tasks after
    /// decoding it.
    pub(crate) fn is_slow_to_decode(self) -> bool {
        self.composite_bytes() > 64 << 10
    }
}

#[cfg(test)]
#[path = "samples_test.rs"]
mod tests;
