//! The samples of one request, from the receiver through the journal to the batches of a flush.
//!
//! Labels are encoded once, as batches have them, and are only copied from then on. A series costs
//! a hash, and no allocation.

use std::convert::Infallible;
use std::ops::Range;

use tributary_time::Timestamp;

use crate::codec::{DecodeError, Reader, Writer};
use crate::id_hasher::IdHasher;
use crate::labels::Labels;
use crate::sample::{Point, SeriesId, points_bytes};
use crate::sample_value::SampleValue;
use crate::tenant::Tenant;

/// The series of one request with their samples, in the order of the request. A series may occur
/// several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSamples {
    tenant: Tenant,
    /// The encoded labels of all series.
    labels: Vec<u8>,
    points: Vec<Point>,
    series: Vec<SeriesEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SeriesEntry {
    id: SeriesId,
    labels: Range<usize>,
    points: Range<usize>,
}

/// One series of a request with its encoded labels and its samples. A flush sorts these rows into
/// batches.
#[derive(Clone, Copy)]
pub struct SampleRow<'a> {
    pub tenant: &'a Tenant,
    pub id: SeriesId,
    pub labels: &'a [u8],
    pub points: &'a [Point],
    /// True if the shard already has the series' labels for the days of these points, so that a
    /// batch can omit them.
    pub is_known: bool,
}

pub struct RequestSamplesBuilder {
    samples: RequestSamples,
    ids: IdHasher,
}

impl RequestSamplesBuilder {
    pub fn new(tenant: &Tenant) -> Self {
        let samples = RequestSamples {
            tenant: tenant.clone(),
            labels: Vec::new(),
            points: Vec::new(),
            series: Vec::new(),
        };
        RequestSamplesBuilder { samples, ids: SeriesId::hasher(tenant) }
    }

    /// Reserves capacity for series whose encoded labels have this size. Growing would copy them.
    pub fn reserve_labels(&mut self, bytes: usize) {
        self.samples.labels.reserve_exact(bytes);
    }

    /// Adds a series. Its labels become what [`Labels::from_pairs`] would make of them.
    pub fn add(&mut self, labels: &mut Vec<(&str, &str)>, points: &[Point]) {
        let Ok(()) = self.add_if(labels, points, |_, _, _| Ok::<_, Infallible>(()));
    }

    /// Adds a series unless `check` fails. It gets the series' id, its labels as they would be
    /// stored, and their size in bytes. A series without points is left out, and is not checked.
    pub fn add_if<E>(
        &mut self,
        labels: &mut Vec<(&str, &str)>,
        points: &[Point],
        check: impl FnOnce(SeriesId, &[(&str, &str)], usize) -> Result<(), E>,
    ) -> Result<(), E> {
        if !labels.is_sorted_by(|a, b| a.0 < b.0) {
            // The sort is stable, and the last value of a name counts.
            labels.reverse();
            labels.sort_by_key(|(name, _)| *name);
            labels.dedup_by_key(|(name, _)| *name);
        }
        labels.retain(|(_, value)| !value.is_empty());
        let begin = self.samples.labels.len();
        let mut w = Writer::onto(std::mem::take(&mut self.samples.labels));
        Labels::encode_pairs(labels.iter().copied(), &mut w);
        self.samples.labels = w.into_bytes();
        self.end_series(begin, points, |id, bytes| check(id, labels, bytes))
    }

    pub fn finish(mut self) -> RequestSamples {
        let labels = &mut self.samples.labels;
        // Reserved memory must not stay unused while the samples wait for their flush.
        if labels.len() < labels.capacity() / 2 {
            labels.shrink_to_fit();
        }
        self.samples
    }

    /// Finishes the series whose encoded labels were just appended to the label buffer, from
    /// `begin` on, and gives it the points `new`. If there are none, or `check` fails, the labels
    /// are removed again.
    fn end_series<E>(
        &mut self,
        begin: usize,
        new: &[Point],
        check: impl FnOnce(SeriesId, usize) -> Result<(), E>,
    ) -> Result<(), E> {
        let RequestSamples { labels, points, series, .. } = &mut self.samples;
        if new.is_empty() {
            labels.truncate(begin);
            return Ok(());
        }
        let id = SeriesId::from_encoded(&mut self.ids, &labels[begin..]);
        check(id, labels.len() - begin).inspect_err(|_| labels.truncate(begin))?;
        series.push(SeriesEntry {
            id,
            labels: begin..labels.len(),
            points: points.len()..points.len() + new.len(),
        });
        points.extend_from_slice(new);
        Ok(())
    }
}

impl RequestSamples {
    pub fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    /// The number of samples.
    pub fn len(&self) -> usize {
        self.points.len()
    }

    pub fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    pub fn bytes(&self) -> usize {
        self.labels.len() + points_bytes(&self.points) + size_of_val(&self.series[..])
    }

    pub fn encode(&self, w: &mut Writer) {
        w.str(self.tenant.as_str());
        w.varint_u64(self.series.len() as u64);
        for row in self.rows() {
            write_series(row.labels, row.points, w);
        }
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let mut builder = RequestSamplesBuilder::new(&tenant);
        let mut points = Vec::new();
        for _ in 0..r.varint()? {
            let begin = builder.samples.labels.len();
            builder.samples.labels.extend_from_slice(read_series(r, &mut points)?);
            builder.end_series(begin, &points, |_, _| Ok::<_, DecodeError>(()))?;
        }
        Ok(builder.finish())
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = SampleRow<'_>> {
        self.series.iter().map(|SeriesEntry { id, labels, points }| SampleRow {
            tenant: &self.tenant,
            id: *id,
            labels: &self.labels[labels.clone()],
            points: &self.points[points.clone()],
            is_known: false,
        })
    }
}

fn write_series(labels: &[u8], points: &[Point], w: &mut Writer) {
    w.raw(labels);
    w.varint_u64(points.len() as u64);
    for (time, value) in points {
        w.signed(time.as_ms());
        value.encode(w);
    }
}

/// Reads and validates one series. Returns its encoded labels, and replaces `points` by its
/// samples.
pub(crate) fn read_series<'a>(
    r: &mut Reader<'a>,
    points: &mut Vec<Point>,
) -> Result<&'a [u8], DecodeError> {
    let mut ahead = r.clone();
    Labels::read(&mut ahead, |_, _| {})?;
    let labels = r.raw(r.left() - ahead.left())?;
    points.clear();
    for _ in 0..r.varint()? {
        points.push((Timestamp::from_ms(r.signed()?), SampleValue::decode(r)?));
    }
    Ok(labels)
}
