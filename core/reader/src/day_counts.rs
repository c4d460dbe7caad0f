//! Counts a shard's label sets of one day by service, metric and label. It reads only the index.

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Family, Field, Group, Labels, LimitedLabel, METRIC_NAME, OVERFLOW, Tenant};
use tributary_proto::link::{CountRow, LabelSetCount, TenantCounts};
use tributary_query::source::SourceError;
use tributary_store::{DayBytes, View};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::environment::Environment;
use crate::limits::store_error;
use crate::reading::{present_bounds, used_bounds};

/// The label that is used as the service of a series which lacks the service label.
const JOB: &str = "job";

/// Adds a day's groups that count against the limit `label_sets` to `counts`, in total and by
/// service.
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

/// Adds all groups and stored series of a day to `counts`. The index does not know their sizes, so
/// the day's bytes of groups are divided equally among the groups, and those of samples among the
/// series.
pub(crate) async fn count_all(
    environment: &Environment,
    view: &View,
    tenant: &Tenant,
    day: Timestamp,
    counts: &mut TenantCounts,
) -> Result<(), SourceError> {
    let naming = &environment.options.naming;
    let bounds = environment.configured_bounds_ns(tenant);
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

/// A group or a stored series, decoded as far as is needed to count it.
struct LabelSet<'a> {
    service: &'a str,
    /// The metric name. It is empty for span metrics.
    metric: &'a str,
    /// Each label with the hash of its value.
    labels: Vec<(&'a str, u32)>,
    /// The amounts that this label set adds to each count.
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
            _ => {
                if let Some(label) = LimitedLabel::for_field(field) {
                    set.labels.push((label.0, hash(value)));
                }
            }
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

    /// Adds this label set to the total, to its service and to its metric. The service's row counts
    /// only the labels of span metrics, since only these have a limit.
    fn add_to(&self, counts: &mut TenantCounts, span_metric: Option<&str>) {
        let LabelSet { service, metric, labels, one } = self;
        counts.add_one(CountRow::Total, one, labels);
        let mut service_labels = if span_metric.is_some() { labels.clone() } else { Vec::new() };
        // The limit `label_values` is checked against the limited groups alone.
        service_labels.retain(|(name, _)| one.limited > 0 || !LimitedLabel(name).has_value_limit());
        counts.add_one(CountRow::Service(service), one, &service_labels);
        counts.add_one(CountRow::Metric(span_metric.unwrap_or(metric)), one, labels);
    }
}

fn hash(value: &str) -> u32 {
    xxh3_64(value.as_bytes()) as u32
}
