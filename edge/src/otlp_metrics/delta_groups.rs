//! The groups to which one data point with delta temporality adds.

use tributary_model::codec::Writer;
use tributary_model::{
    Amount, Family, Group, GroupId, HistogramPart, Labels, Layout, METRIC_NAME, NativeHistogram,
    Weight,
};
use tributary_otlp::metrics::Measure;
use tributary_otlp::{BucketCount, GroupTable, Interned, Observation, RequestDeltas};

use crate::remote_write::{MAX_NAME_CHARS, SeriesChecks};

/// The groups to which one data point adds, with their increments. A counter has one group. A
/// histogram has one for each explicit bucket, or for each of its parts if it is exponential.
#[derive(Default)]
pub(super) struct DeltaGroups<'a> {
    /// The metric name of the last added series, for error messages.
    metric: &'a str,
    /// The id and the encoding of each group.
    wanted: Vec<(GroupId, Vec<u8>)>,
    increments: Vec<Increment>,
}

/// The value that a data point adds to one group. It consists of integers, so that sums do not
/// depend on their order.
enum Increment {
    Amount(Amount),
    /// One page, which is a range of the buckets of an exponential histogram. Each bucket is given
    /// by its index and its count, which is not zero.
    Page(Vec<(i32, u32)>),
}

impl<'a> DeltaGroups<'a> {
    /// Adds the groups of a series, and returns whether all of them are valid.
    pub(super) fn add(
        &mut self,
        labels: Vec<(&'a str, &'a str)>,
        value: &Measure,
        checks: &mut SeriesChecks<'_>,
    ) -> bool {
        let name = labels.iter().find(|(name, _)| *name == METRIC_NAME);
        self.metric = name.map_or("", |(_, value)| *value);
        let amount = match value {
            Measure::Integer(integer) => u64::try_from(*integer).ok().map(Amount::from_whole),
            Measure::Float(float) => Amount::from_float(*float),
            Measure::Histogram(histogram) => {
                return histogram.parts().into_iter().all(|(name, part)| {
                    let labels =
                        [&labels[..], &[(NativeHistogram::PART_LABEL, &name[..])]].concat();
                    self.add_group(&labels, Increment::from_part(part), checks)
                });
            }
        };
        self.add_group(&labels, amount.map(Increment::Amount), checks)
    }

    /// Finds the groups in the edge's table, or adds them if there is capacity for all.
    pub(super) fn intern(
        &self,
        table: &GroupTable,
        checks: &mut SeriesChecks<'_>,
    ) -> Option<Vec<Interned>> {
        let interned = table.intern_together(checks.tenant(), &self.wanted);
        if interned.is_none() {
            let problem = "the edge has no capacity for more series of deltas, so drop labels or \
                           raise the limits of label sets";
            self.reject("delta_series", problem, checks);
        }
        interned
    }

    /// Adds the data point's increments to `deltas`, as one cell for each group. `interned` is the
    /// result of `intern`, and `window` is an index into the windows of `deltas`.
    pub(super) fn write(
        self,
        interned: &[Interned],
        window: u32,
        layout: &Layout,
        deltas: &mut RequestDeltas,
    ) {
        for (&Interned { slot, number, .. }, increment) in interned.iter().zip(self.increments) {
            let mut first = Observation { weight: Weight::ONE, bucket: None, value: 0 };
            match increment {
                Increment::Amount(amount) => {
                    first.value = amount.0;
                    deltas.add_cell(slot, number, window, first);
                }
                Increment::Page(mut buckets) => {
                    // A cell begins with one observation.
                    let (index, count) = &mut buckets[0];
                    first.bucket = Some(layout.bucket_of_page(*index));
                    *count -= 1;
                    let cell = deltas.add_cell(slot, number, window, first);
                    deltas.bucket_counts.extend(buckets.into_iter().map(|(index, spans)| {
                        BucketCount { cell, bucket: layout.bucket_of_page(index), spans }
                    }));
                }
            }
        }
    }

    fn add_group(
        &mut self,
        labels: &[(&str, &str)],
        increment: Option<Increment>,
        checks: &mut SeriesChecks<'_>,
    ) -> bool {
        let Some(increment) = increment else {
            let problem = "a delta has to be between 0 and 2^64, and below 2^32 in an exponential \
                           bucket, so use cumulative temporality";
            self.reject("invalid_delta", problem, checks);
            return false;
        };
        let dimensions = Labels::from_pairs(labels.iter().copied());
        let group = Group { family: Family::Otlp, dimensions, ..Group::default() };
        let mut encoded = Writer::new();
        group.encode(&mut encoded);
        if !checks.allows(labels, encoded.len()) {
            return false;
        }
        self.wanted.push((group.id(checks.tenant()), encoded.into_bytes()));
        self.increments.push(increment);
        true
    }

    fn reject(&self, reason: &'static str, problem: &str, checks: &mut SeriesChecks<'_>) {
        checks.rejected.add(reason, 1, || {
            let metric: String = self.metric.chars().take(MAX_NAME_CHARS).collect();
            format!("{problem}, in the metric {metric:?}")
        });
    }
}

impl Increment {
    /// Converts a part of an exponential histogram. Returns `None` if one of its numbers is out of
    /// range.
    fn from_part(part: HistogramPart) -> Option<Self> {
        match part {
            HistogramPart::Total(total) => Amount::from_float(total).map(Increment::Amount),
            HistogramPart::Page(buckets) => buckets
                .into_iter()
                .map(|(index, count)| {
                    (1.0..=f64::from(u32::MAX)).contains(&count).then_some((index, count as u32))
                })
                .collect::<Option<_>>()
                .map(Increment::Page),
        }
    }
}
