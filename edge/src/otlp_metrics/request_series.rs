//! Collects the samples and the deltas of one request, within the tenant's limits.

use std::collections::BTreeMap;
use std::fmt::Display;

use tributary_model::{
    Layout, Limit, Metadata, RequestSamples, RequestSamplesBuilder, SampleValue, WindowEnd,
};
use tributary_otlp::metrics::{
    InvalidMetrics, PointSeries, SeriesSink, Temporality, Translated, translate,
};
use tributary_otlp::{GroupTable, RequestDeltas};
use tributary_receivers::IngestError;
use tributary_time::{NanoTimestamp, Timestamp};

use super::delta_groups::DeltaGroups;
use super::tenant_metrics::TenantMetrics;
use crate::input::rate_charge::RateCharge;
use crate::remote_write::{MAX_NAME_CHARS, Rejected, SeriesChecks};

/// The samples of a request are divided into journal records of about this many bytes. So they fit
/// into the journal's queue beside other requests, and only one part is in memory twice.
const PART_BYTES: usize = 8 << 20;

pub(crate) struct RequestSeries {
    /// The request's samples, divided into parts that each get their own journal record.
    pub(crate) samples: Vec<RequestSamples>,
    pub(crate) deltas: RequestDeltas,
    pub(crate) rejected: Rejected,
    pub(crate) rejected_points: u64,
}

struct Collector<'a> {
    tenant: &'a TenantMetrics,
    checks: SeriesChecks<'a>,
    groups: &'a GroupTable,
    layout: &'a Layout,
    now: Timestamp,
    full_parts: Vec<RequestSamples>,
    /// The builder for the samples of the current part. Each part of a request becomes one journal
    /// record.
    samples: RequestSamplesBuilder,
    /// The size of the points that were added since the current part began, in bytes.
    part_bytes: usize,
    deltas: RequestDeltas,
    /// The index of each window in `deltas`.
    windows: BTreeMap<WindowEnd, u32>,
}

impl RequestSeries {
    /// Translates an OTLP metrics request in protobuf into samples and deltas. The series with
    /// delta temporality are added to `groups`. The decoding work and the rejected samples are
    /// added to `charge`.
    pub(crate) fn read(
        request: &[u8],
        tenant: &TenantMetrics,
        checks: SeriesChecks<'_>,
        groups: &GroupTable,
        layout: &Layout,
        now: Timestamp,
        charge: &mut RateCharge,
    ) -> Result<Self, IngestError> {
        let samples = RequestSamplesBuilder::new(checks.tenant());
        let mut deltas = RequestDeltas::new(layout.id());
        deltas.generation = Some(groups.generation());
        let mut collector = Collector {
            tenant,
            checks,
            groups,
            layout,
            now,
            full_parts: Vec::new(),
            samples,
            part_bytes: 0,
            deltas,
            windows: BTreeMap::new(),
        };
        let translated =
            translate(&tenant.translator, request, tenant.decoded_limit(), &mut collector);
        let Translated { rejected_points, decoded_bytes } = match translated {
            Ok(translated) => translated,
            Err(InvalidMetrics::NoMemory { decoded_bytes }) => {
                charge.raise_work_to(request.len() + decoded_bytes);
                return Err(tenant.memory_error());
            }
            Err(broken @ InvalidMetrics::Wire(_)) => {
                return Err(IngestError::BadData(broken.to_string()));
            }
        };
        collector.end_part();
        let Collector { checks, full_parts: samples, deltas, .. } = collector;
        let rejected = checks.finish();
        charge.raise_work_to(request.len() + decoded_bytes);
        charge.add_rejected(rejected.total());
        Ok(RequestSeries { samples, deltas, rejected, rejected_points })
    }

    /// The number of samples and deltas.
    pub(crate) fn stored(&self) -> u64 {
        let samples: usize = self.samples.iter().map(RequestSamples::len).sum();
        (samples + self.deltas.cells.len()) as u64
    }
}

impl SeriesSink for Collector<'_> {
    fn has_memory(&self, held: usize, more: usize) -> bool {
        self.tenant.memory_limits.allows(held, more)
    }

    fn accepts_time(
        &mut self,
        time: NanoTimestamp,
        temporality: Temporality,
        series: usize,
    ) -> bool {
        self.checks.is_storable(time.to_timestamp(), temporality, series as u64)
    }

    fn add(
        &mut self,
        time: NanoTimestamp,
        temporality: Temporality,
        series: &[PointSeries<'_>],
        bytes: usize,
    ) -> bool {
        if self.part_bytes + bytes > PART_BYTES {
            self.end_part();
        }
        self.part_bytes += bytes;
        match temporality {
            Temporality::Cumulative => self.add_samples(time.to_timestamp(), series),
            Temporality::Delta => self.add_deltas(self.layout.window(time), series),
        }
    }

    fn describe(&mut self, mut metadata: Metadata) {
        if !self.tenant.is_due(&metadata.metric, self.now) {
            return;
        }
        for text in [&mut metadata.metric, &mut metadata.help, &mut metadata.unit] {
            text.truncate(text.floor_char_boundary(Limit::LABEL_VALUE_LENGTH.allowed));
            self.part_bytes += text.len();
        }
        self.samples.add(&mut metadata.labels().iter().collect(), &[(self.now, 1.0.into())]);
    }

    fn reject(&mut self, reason: &'static str, points: u64, problem: &dyn Display, metric: &str) {
        self.checks.rejected.add(reason, points, || {
            let advice = self.tenant.advice(reason);
            if metric.is_empty() {
                return format!("{problem}{advice}");
            }
            let metric: String = metric.chars().take(MAX_NAME_CHARS).collect();
            format!("{problem}, in the metric {metric:?}{advice}")
        });
    }
}

impl Collector<'_> {
    fn add_samples(&mut self, time: Timestamp, point_series: &[PointSeries<'_>]) -> bool {
        let mut has_all = true;
        for series in point_series {
            let mut labels = series.labels();
            let sample = (time, series.value.map_or(SampleValue::STALE, SampleValue::from));
            if self.checks.add(&mut self.samples, &mut labels, &[sample]) {
                self.checks.add_exemplars(&mut self.samples, &labels, series.exemplars);
            } else {
                has_all = false;
            }
        }
        has_all
    }

    /// Adds a data point with delta temporality to a window, and returns `false` if it is rejected.
    /// It adds all series of the point or none, because the buckets of a histogram would otherwise
    /// disagree for ever.
    fn add_deltas(&mut self, window: WindowEnd, point_series: &[PointSeries<'_>]) -> bool {
        let mut groups = DeltaGroups::default();
        for series in point_series {
            // Other senders may go on adding to the series.
            let Some(value) = series.value else { return true };
            if !groups.add(series.labels(), value, &mut self.checks) {
                return false;
            }
        }
        let Some(interned) = groups.intern(self.groups, &mut self.checks) else { return false };
        let window = *self.windows.entry(window).or_insert_with(|| self.deltas.add_window(window));
        groups.write(&interned, window, self.layout, &mut self.deltas);
        for series in point_series.iter().filter(|series| !series.exemplars.is_empty()) {
            self.checks.add_exemplars(&mut self.samples, &series.labels(), series.exemplars);
        }
        true
    }

    fn end_part(&mut self) {
        let next = RequestSamplesBuilder::new(self.checks.tenant());
        let part = std::mem::replace(&mut self.samples, next).finish();
        if !part.is_empty() {
            self.full_parts.push(part);
        }
        self.part_bytes = 0;
    }
}
