//! Counts a shard's label sets of one day by service, metric and label. It reads only the index.

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{
    Family, Field, Group, Labels, LimitedLabel, METRIC_NAME, Naming, OVERFLOW, Tenant,
};
use tributary_proto::link::{CountRow, LabelSetCount, TenantCounts};
use tributary_store::{DayBytes, View};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use super::reading::{present_bounds, used_bounds};
use super::{SpanSeries, store_error};
use crate::source::SourceError;

/// This label names the service of a series that has no label for that.
const JOB: &str = "job";

impl SpanSeries {
    /// Adds the groups to which the limit `label_sets` applies to `counts`, only by service.
    pub async fn count_limited(
        view: &View,
        tenant: &Tenant,
        day: Timestamp,
        counts: &mut TenantCounts,
    ) -> Result<(), SourceError> {
        let visit = &mut |_, encoded: &[u8]| {
            if Family::from_encoded(encoded).is_some_and(|family| !family.is_volatile()) {
                let (_, LabelSet { service, labels, one, .. }) = LabelSet::from_group(encoded, "")?;
                counts.add_one(CountRow::Total, &one, &[]);
                counts.add_one(CountRow::Service(service), &one, &labels);
            }
            Ok(())
        };
        view.visit_groups_of_day(tenant, day, visit).await.map_err(store_error)
    }

    /// Adds all groups and stored series to `counts`. The index does not know their sizes, so all
    /// groups of the shard get an equal share of their bytes, and so do all series.
    pub async fn count_all(
        &self,
        view: &View,
        tenant: &Tenant,
        day: Timestamp,
        counts: &mut TenantCounts,
    ) -> Result<(), SourceError> {
        let naming = self.naming();
        let bounds = (self.options.bounds_ns)(tenant);
        let bounds = bounds.unwrap_or_else(|| present_bounds(used_bounds(view, tenant))).len();
        let mut groups = TenantCounts::default();
        let visit = &mut |_, encoded: &[u8]| {
            let (family, mut set) = LabelSet::from_group(encoded, &naming.service)?;
            let more_buckets = if family.has_histogram() { bounds } else { 0 };
            set.one.series = (family.metrics().len().max(1) + more_buckets) as u64;
            let first = family.metrics().first().map(|first| naming.metric(&family, *first));
            set.add_to(&mut groups, first.as_deref());
            Ok(())
        };
        view.visit_groups_of_day(tenant, day, visit).await.map_err(store_error)?;
        let mut series = TenantCounts::default();
        let visit = &mut |_, encoded: &[u8]| {
            LabelSet::from_series(encoded, &naming.service).map(|set| set.add_to(&mut series, None))
        };
        view.visit_series_of_day(tenant, day, visit).await.map_err(store_error)?;

        let mut days =
            view.daily_bytes().await.map_err(store_error)?.remove(tenant).unwrap_or_default();
        let DayBytes { raw, minutes, hours, exemplars, samples } =
            days.remove(&((day - Timestamp::EPOCH) / Millis::DAY)).unwrap_or_default();
        for (part, bytes) in [(groups, raw + minutes + hours + exemplars), (series, samples)] {
            let label_sets = part.total.as_ref().map_or(1, |total| total.label_sets);
            counts.add(&part, bytes as f64 / label_sets as f64);
        }
        Ok(())
    }

    pub fn naming(&self) -> &Naming {
        &self.options.naming
    }
}

struct LabelSet<'a> {
    service: &'a str,
    /// It is empty for span metrics.
    metric: &'a str,
    /// Each label with the hash of its value.
    labels: Vec<(&'a str, u32)>,
    one: LabelSetCount,
}

impl<'a> LabelSet<'a> {
    fn new() -> Self {
        let one = LabelSetCount { label_sets: 1, series: 1, bytes: 1.0, ..Default::default() };
        LabelSet { service: "", metric: "", labels: Vec::with_capacity(16), one }
    }

    fn from_group(encoded: &'a [u8], service_label: &str) -> Result<(Family, Self), DecodeError> {
        let mut set = LabelSet::new();
        let family = Group::read_fields(encoded, |field, value| match field {
            Field::Service => set.service = value,
            Field::Dimension(OVERFLOW) => set.one.overflowed = 1,
            Field::Label(name) => set.add_label(name, value, service_label),
            _ => set
                .labels
                .extend(LimitedLabel::for_field(field).map(|label| (label.0, hash(value)))),
        })?;
        set.one.limited = (!family.is_volatile()).into();
        Ok((family, set))
    }

    fn from_series(encoded: &'a [u8], service_label: &str) -> Result<Self, DecodeError> {
        let mut set = LabelSet::new();
        set.one.stored_series = 1;
        Labels::read(&mut Reader::new(encoded), |name, value| {
            set.add_label(name, value, service_label);
        })?;
        Ok(set)
    }

    fn add_label(&mut self, name: &'a str, value: &'a str, service_label: &str) {
        if name == service_label || (name == JOB && self.service.is_empty()) {
            self.service = value;
        }
        if name == METRIC_NAME {
            self.metric = value;
        } else {
            self.labels.push((name, hash(value)));
        }
    }

    /// A service gets only the labels of its span metrics, since only these have a limit.
    fn add_to(&self, counts: &mut TenantCounts, span_metric: Option<&str>) {
        let LabelSet { service, metric, labels, one } = self;
        counts.add_one(CountRow::Total, one, labels);
        let mut of_service = span_metric.map_or_else(Vec::new, |_| labels.clone());
        // The limit `label_values` is checked against the limited groups alone.
        of_service.retain(|(name, _)| one.limited > 0 || !LimitedLabel(name).has_value_limit());
        counts.add_one(CountRow::Service(service), one, &of_service);
        counts.add_one(CountRow::Metric(span_metric.unwrap_or(metric)), one, labels);
    }
}

fn hash(value: &str) -> u32 {
    xxh3_64(value.as_bytes()) as u32
}
