//! Turns the series of a message into samples for the journal.

use std::collections::BTreeMap;

use tributary_model::{
    HaLabels, Limit, LimitExceeded, METRIC_NAME, Point, RequestSamples, RequestSamplesBuilder,
    day_of,
};
use tributary_otlp::ExternalLabels;
use tributary_receivers::{IngestError, Reservation, SampleCounts};
use tributary_time::Timestamp;

use super::checks::{MAX_NAME_CHARS, Rejected, SeriesChecks};
use super::message::{BadMessage, WriteMessage};
use super::series_reader::{BadSeries, Replica, SeriesReader};

/// The memory of a series without its labels and points, in bytes.
const SERIES_OVERHEAD_BYTES: usize = 48;
/// The maximum size of the buffer that is allocated in advance for a request's labels, in bytes.
const MAX_RESERVED_LABEL_BYTES: usize = 2 << 20;

/// Decodes the series of one request, and applies the tenant's limits, HA deduplication and the
/// external labels.
pub struct Decoder<'a> {
    pub checks: SeriesChecks<'a>,
    pub ha_labels: &'a HaLabels,
    pub verdicts: &'a Verdicts<'a>,
    pub external: &'a ExternalLabels,
}

/// What happens to the series of each HA replica that a request names.
#[derive(Debug, Default)]
pub struct Verdicts<'a>(pub BTreeMap<Replica<'a>, Verdict>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The series are stored without the replica's label.
    Store,
    /// The series are dropped, because another replica of the pair is elected.
    Deduplicate,
    /// The series are rejected, because the tenant has too many pairs.
    TooManyPairs,
}

/// A decoded request. Metadata is left out.
pub struct Decoded {
    pub samples: RequestSamples,
    /// An upper bound of the memory of `samples`, in bytes.
    pub memory_bytes: usize,
    /// The decoded size of the request in bytes, as it was checked against the limit
    /// `write_decoded_bytes`.
    pub decoded_bytes: usize,
    pub deduplicated: SampleCounts,
    pub rejected: Rejected,
}

/// The samples and sizes of the series that were decoded from a request so far.
struct Progress {
    samples: RequestSamplesBuilder,
    deduplicated: SampleCounts,
    /// The size that counts against `write_decoded_bytes`. Series that are not stored count too,
    /// since they take time.
    decoded_bytes: usize,
    memory_bytes: usize,
}

impl<'a> Verdicts<'a> {
    /// Returns verdicts that store the series of all these replicas, for a request that takes no
    /// part in elections.
    pub fn store_all(replicas: impl IntoIterator<Item = Replica<'a>>) -> Self {
        Verdicts(replicas.into_iter().map(|replica| (replica, Verdict::Store)).collect())
    }
}

impl<'a> Decoder<'a> {
    /// Decodes all series of a remote write message into samples, and enlarges the reservation
    /// `memory` as the result grows.
    pub fn decode(
        mut self,
        message: &WriteMessage<'a>,
        memory: &mut dyn Reservation,
    ) -> Result<Decoded, IngestError> {
        let mut reader = message.reader();
        // In version 1.0, the encoded labels are a little smaller than the message.
        let label_bytes = (message.bytes() - message.bytes() / 8).min(MAX_RESERVED_LABEL_BYTES);
        memory.raise_to(message.memory_bytes() + label_bytes)?;
        let mut samples = RequestSamplesBuilder::new(self.checks.tenant());
        samples.reserve_labels(label_bytes);
        let mut progress = Progress {
            samples,
            deduplicated: SampleCounts::default(),
            decoded_bytes: 0,
            memory_bytes: label_bytes,
        };
        message.each_series(|series| {
            let labelled = reader.read_labels(series);
            let histogram_bytes = *labelled.as_ref().unwrap_or(&0);
            let held = message.memory_bytes() + progress.memory_bytes + reader.memory_bytes();
            memory.raise_to(held + SeriesReader::histogram_memory_bytes(histogram_bytes))?;
            let mut invalid = Rejected::default();
            match labelled.and_then(|_| self.read_series(series, &mut reader, &mut invalid)) {
                Ok(true) => {
                    for (reason, count, problem) in invalid.iter() {
                        self.checks.rejected.add(reason, count, || problem.to_owned());
                    }
                    self.checks.keep_storable(&mut reader.points);
                    progress.measure(&reader)?;
                    let held = message.memory_bytes() + reader.memory_bytes();
                    memory.raise_to(held + progress.memory_bytes)?;
                    self.store(&mut reader, &mut progress.samples);
                }
                Ok(false) => {
                    progress.deduplicated.include(reader.count_samples(series));
                    progress.add_decoded(reader.label_bytes())?;
                }
                Err(error) => {
                    self.reject(series, &reader, &error);
                    progress.add_decoded(reader.bytes())?;
                }
            }
            Ok::<_, BadMessage>(())
        })?;
        let Progress { samples, deduplicated, decoded_bytes, memory_bytes } = progress;
        let rejected = self.checks.finish();
        let samples = samples.finish();
        Ok(Decoded { samples, memory_bytes, decoded_bytes, deduplicated, rejected })
    }

    /// Reads the rest of a series whose labels `reader` has, and gives it the labels with which it
    /// is stored. Returns `false` if it comes from an HA replica that is not elected.
    fn read_series(
        &self,
        series: &'a [u8],
        reader: &mut SeriesReader<'_, 'a>,
        invalid: &mut Rejected,
    ) -> Result<bool, BadSeries> {
        if let Some(replica) = reader.ha_replica(self.ha_labels)? {
            let exceeded = |limit: Limit| LimitExceeded { limit, found: limit.allowed + 1 };
            match self.verdicts.0.get(&replica) {
                Some(Verdict::Store) => {}
                Some(Verdict::Deduplicate) => return Ok(false),
                Some(Verdict::TooManyPairs) => return Err(exceeded(Limit::HA_CLUSTERS).into()),
                None => return Err(exceeded(Limit::WRITE_HA_REPLICAS).into()),
            }
            reader.labels.retain(|(name, _)| *name != self.ha_labels.replica_label);
        }
        self.external.add_to(&mut reader.labels)?;
        reader.read_samples(series, invalid)?;
        Ok(true)
    }

    fn store(&mut self, reader: &mut SeriesReader<'_, '_>, samples: &mut RequestSamplesBuilder) {
        let SeriesReader { labels, points, exemplars, .. } = reader;
        self.checks.add(samples, labels, points);
        self.checks.add_exemplars(samples, labels, exemplars);
    }

    fn reject(&mut self, series: &[u8], reader: &SeriesReader<'_, '_>, error: &BadSeries) {
        let count = reader.count_samples(series).total();
        if count == 0 {
            return;
        }
        let reason = match error {
            BadSeries::Limit(over) => over.limit.name,
            BadSeries::Wire(_) | BadSeries::Labels(_) | BadSeries::External(_) => "invalid_series",
        };
        self.checks.rejected.add(reason, count, || {
            let Some(metric) = reader.label(METRIC_NAME) else {
                return format!("a series is invalid: {error}");
            };
            let metric: String = metric.chars().take(MAX_NAME_CHARS).collect();
            format!("a series of the metric {metric:?} is invalid: {error}")
        });
    }
}

impl Progress {
    /// Adds the series in `reader` to the request's estimated memory and to its decoded size. Fails
    /// if that exceeds the limit `write_decoded_bytes`.
    fn measure(&mut self, reader: &SeriesReader<'_, '_>) -> Result<(), LimitExceeded> {
        let SeriesReader { points, exemplars, exemplar_bytes, .. } = reader;
        let series_bytes = SERIES_OVERHEAD_BYTES + reader.label_bytes();
        let histogram_bytes: usize = points.iter().map(|(_, value)| value.heap_bytes()).sum();
        // Exemplars are a second series. The vectors of the samples grow by doubling.
        let in_vectors = series_bytes * (1 + usize::from(!exemplars.is_empty()))
            + size_of::<Point>() * (points.len() + exemplars.len());
        self.memory_bytes += 2 * in_vectors + histogram_bytes + exemplar_bytes;
        // The index has the labels once for each day.
        let index_bytes = series_bytes * (days(points) + exemplars.len());
        let float_bytes = size_of::<(Timestamp, f64)>() * points.len();
        self.add_decoded(index_bytes + float_bytes + histogram_bytes + exemplar_bytes)
    }

    fn add_decoded(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        self.decoded_bytes += bytes;
        Limit::WRITE_DECODED_BYTES.check(self.decoded_bytes)
    }
}

/// The number of distinct days that have points. If the points are out of order, the result may be
/// too high.
fn days(points: &[Point]) -> usize {
    let day = |(time, _): &Point| day_of(*time);
    1 + points.windows(2).filter(|pair| day(&pair[0]) != day(&pair[1])).count()
}

#[cfg(test)]
#[path = "decode_test.rs"]
mod tests;
