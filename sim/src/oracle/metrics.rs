//! The samples and OTLP deltas that the clients have sent, and those that shards hold.
//!
//! An acknowledged sample is stored. If several values were sent for one series and time, any of
//! them may be the first to reach the shard. Deltas count like spans: a request counts once if it
//! was acknowledged, and otherwise as a whole or not at all, which its marker shows.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::{Amount, DeltaSet, Labels, Tenant};
use tributary_oracle::WindowEnd;
use tributary_prometheus::SeriesPoints;
use tributary_time::{NanoTimestamp, Timestamp};

pub(crate) const SAMPLE_METRIC: &str = "work_seconds_total";
pub(crate) const DELTA_METRIC: &str = "jobs_total";
/// The only attribute of the deltas.
pub(crate) const QUEUE: &str = "queue";

/// The tenant that gets samples and deltas, and no spans.
pub(crate) fn metrics_tenant() -> Tenant {
    Tenant::new("metrics").expect("a valid name")
}

/// Sums of deltas, by their queue and their window.
pub(crate) type DeltaSums = BTreeMap<(String, WindowEnd), u64>;

/// The samples and deltas of shards or of batches.
#[derive(Clone, Debug, Default)]
pub(crate) struct HeldMetrics {
    /// The bits of each value, by its series and its time.
    pub(crate) samples: BTreeMap<(Labels, Timestamp), u64>,
    pub(crate) deltas: DeltaSums,
}

#[derive(Default)]
pub(crate) struct MetricsOracle {
    pub(crate) samples: BTreeMap<(Labels, Timestamp), SentSample>,
    exports: Vec<Export>,
}

#[derive(Debug, Default)]
pub(crate) struct SentSample {
    /// The bits of the values that may be stored.
    pub(crate) values: BTreeSet<u64>,
    /// The regions of the edges that have acknowledged the sample.
    pub(crate) acked_by: BTreeSet<&'static str>,
}

#[derive(Clone, Debug)]
pub(crate) struct SentDelta {
    pub(crate) queue: String,
    pub(crate) time: Timestamp,
    pub(crate) amount: u64,
}

/// An OTLP request, whose first delta is its marker.
struct Export {
    deltas: Vec<SentDelta>,
    region: &'static str,
    /// The maximum number of times that the request may count.
    most_times: u64,
    is_acked: bool,
}

impl HeldMetrics {
    pub(crate) fn from_content(content: &DeltaSet) -> Self {
        let mut held = HeldMetrics::default();
        held.add(content);
        held
    }

    pub(crate) fn add(&mut self, content: &DeltaSet) {
        let Some(content) = content.tenants.get(&metrics_tenant()) else { return };
        for series in content.samples.values() {
            // The edge also stores the metadata of OTLP metrics as series.
            if series.labels.get("job").is_some() {
                for (time, value) in &series.points {
                    let key = (series.labels.clone(), *time);
                    self.samples.entry(key).or_insert(value.float().to_bits());
                }
            }
        }
        for content in content.layouts.values().flat_map(|layout| layout.groups.values()) {
            let queue = content.group.dimensions.get(QUEUE).unwrap_or_default();
            for (end, delta) in &content.windows {
                let sum = self.deltas.entry((queue.into(), WindowEnd(end.0))).or_default();
                *sum += Amount::total(delta.sum) as u64;
            }
        }
    }
}

impl MetricsOracle {
    /// Notes samples that are about to be sent. Within a request, only the first value of a series
    /// and time counts.
    pub(crate) fn note_samples(&mut self, request: &[SeriesPoints]) {
        let mut seen = BTreeSet::new();
        for (labels, points) in request {
            for (time, value) in points {
                if seen.insert((labels, time)) {
                    let sent = self.samples.entry((labels.clone(), *time)).or_default();
                    sent.values.insert(value.float().to_bits());
                }
            }
        }
    }

    pub(crate) fn samples_acked(&mut self, request: &[SeriesPoints], region: &'static str) {
        for (labels, points) in request {
            for (time, _) in points {
                self.samples.entry((labels.clone(), *time)).or_default().acked_by.insert(region);
            }
        }
    }

    /// The number that the next OTLP request gets.
    pub(crate) fn next_export(&self) -> usize {
        self.exports.len()
    }

    pub(crate) fn note_export(&mut self, deltas: Vec<SentDelta>, region: &'static str) {
        self.exports.push(Export { deltas, region, most_times: 0, is_acked: false });
    }

    /// Records an attempt to send the OTLP request `number`. An edge with a damaged journal may
    /// have forgotten the request, and count it again.
    pub(crate) fn sends_export(&mut self, number: usize, is_damaged: bool) {
        let most_times = &mut self.exports[number].most_times;
        if *most_times == 0 || is_damaged {
            *most_times += 1;
        }
    }

    pub(crate) fn export_acked(&mut self, number: usize) {
        self.exports[number].is_acked = true;
    }

    /// The sums that the shards may have at most.
    pub(crate) fn greatest_deltas(&self) -> DeltaSums {
        self.sums(|export| export.most_times)
    }

    /// The sums that the shards must have at least and at most, which differ only after a loss. The
    /// markers in `held` tell which of the requests with an unknown outcome were counted.
    pub(crate) fn bounds_of_deltas(
        &self,
        held: &DeltaSums,
        is_intact: impl Fn(&str) -> bool,
    ) -> [DeltaSums; 2] {
        let exact = |export: &Export| {
            let times = held.get(&export.deltas[0].key()).copied().unwrap_or(0);
            is_intact(export.region).then(|| times.clamp(export.is_acked.into(), export.most_times))
        };
        [
            self.sums(|export| exact(export).unwrap_or(0)),
            self.sums(|export| exact(export).unwrap_or(export.most_times)),
        ]
    }

    /// Adds up the deltas of all requests, counting each request as often as `times` returns.
    fn sums(&self, times: impl Fn(&Export) -> u64) -> DeltaSums {
        let mut sums = DeltaSums::new();
        for export in &self.exports {
            for delta in &export.deltas {
                *sums.entry(delta.key()).or_default() += times(export) * delta.amount;
            }
        }
        sums.retain(|_, sum| *sum > 0);
        sums
    }
}

impl SentDelta {
    fn key(&self) -> (String, WindowEnd) {
        (self.queue.clone(), WindowEnd::containing(NanoTimestamp::from(self.time).as_ns()))
    }
}
