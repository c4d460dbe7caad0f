//! Collects the samples and the deltas of one request, within the tenant's limits.

use std::collections::BTreeMap;

use tributary_model::{
    Layout, Limit, Metadata, RequestSamples, RequestSamplesBuilder, SampleValue, WindowEnd,
};
use tributary_otlp::metrics::{InvalidMetrics, PointSeries, SeriesSink, Temporality};
use tributary_otlp::{GroupTable, RequestDeltas};

use super::delta_groups::DeltaGroups;
use super::tenant_metrics::TenantMetrics;
use crate::remote_write::{MAX_NAME_CHARS, Rejected, SeriesChecks};

pub(crate) struct RequestSeries {
    pub(crate) samples: RequestSamples,
    pub(crate) deltas: RequestDeltas,
    pub(crate) rejected: Rejected,
    pub(crate) rejected_points: u64,
}

struct Collector<'a> {
    tenant: &'a TenantMetrics,
    checks: SeriesChecks<'a>,
    groups: &'a GroupTable,
    layout: &'a Layout,
    now_ms: i64,
    samples: RequestSamplesBuilder,
    deltas: RequestDeltas,
    /// The index of each window in `deltas`.
    windows: BTreeMap<WindowEnd, u32>,
}

impl RequestSeries {
    /// Reads a request in protobuf. The counters of its deltas are added to `groups`.
    pub(crate) fn read(
        request: &[u8],
        tenant: &TenantMetrics,
        checks: SeriesChecks<'_>,
        groups: &GroupTable,
        layout: &Layout,
        now_ms: i64,
    ) -> Result<Self, InvalidMetrics> {
        let samples = RequestSamplesBuilder::new(checks.tenant());
        let mut deltas = RequestDeltas::new(layout.id());
        deltas.generation = Some(groups.generation());
        let mut collector = Collector {
            tenant,
            checks,
            groups,
            layout,
            now_ms,
            samples,
            deltas,
            windows: BTreeMap::new(),
        };
        let rejected_points = tenant.translator.translate(request, &mut collector)?;
        let Collector { checks, samples, deltas, .. } = collector;
        Ok(RequestSeries {
            samples: samples.finish(),
            deltas,
            rejected: checks.finish(),
            rejected_points,
        })
    }
}

impl SeriesSink for Collector<'_> {
    fn add(
        &mut self,
        time_ns: u64,
        temporality: Temporality,
        series: Vec<PointSeries<'_>>,
    ) -> bool {
        let time_ms = (time_ns / 1_000_000) as i64;
        if !self.checks.is_storable(time_ms, series.len() as u64) {
            return false;
        }
        if temporality == Temporality::Delta {
            let window = self.layout.window(time_ns);
            let is_added = self.add_deltas(window, &series);
            if is_added {
                for PointSeries { labels, exemplars, .. } in &series {
                    self.checks.add_exemplars(&mut self.samples, labels, exemplars);
                }
            }
            return is_added;
        }
        let mut has_all = true;
        for PointSeries { mut labels, value, exemplars } in series {
            let sample = (time_ms, value.map_or(SampleValue::STALE, SampleValue::from));
            if self.checks.add(&mut self.samples, &mut labels, &[sample]) {
                self.checks.add_exemplars(&mut self.samples, &labels, exemplars);
            } else {
                has_all = false;
            }
        }
        has_all
    }

    fn describe(&mut self, mut metadata: Metadata) {
        if !self.tenant.is_due(&metadata.metric, self.now_ms) {
            return;
        }
        for text in [&mut metadata.metric, &mut metadata.help, &mut metadata.unit] {
            text.truncate(text.floor_char_boundary(Limit::LABEL_VALUE_LENGTH.allowed));
        }
        self.samples.add(&mut metadata.labels().iter().collect(), &[(self.now_ms, 1.0.into())]);
    }

    fn reject(&mut self, reason: &'static str, problem: &str, metric: &str) {
        self.checks.rejected.add(reason, 1, || {
            format!(
                "{problem}, in the metric {:?}",
                String::from_iter(metric.chars().take(MAX_NAME_CHARS))
            )
        });
    }
}

impl Collector<'_> {
    /// Adds all series of a point or none, because the buckets of a histogram would otherwise
    /// disagree for ever.
    fn add_deltas(&mut self, window: WindowEnd, series: &[PointSeries<'_>]) -> bool {
        let mut groups = DeltaGroups::default();
        for one in series {
            // Other senders may go on adding to the series.
            let Some(value) = one.value else { return true };
            if !groups.add(one.labels.clone(), value, &mut self.checks) {
                return false;
            }
        }
        let Some(interned) = groups.intern(self.groups, &mut self.checks) else { return false };
        let window = *self.windows.entry(window).or_insert_with(|| self.deltas.add_window(window));
        groups.write(&interned, window, self.layout, &mut self.deltas);
        true
    }
}
