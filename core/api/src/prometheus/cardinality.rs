//! Counts series by metric name and by label, from the cardinality statistics of all shards. A
//! group with a histogram has series for its calls, its sum, its count and each bucket. The sum of
//! an attribute has one.
//!
//! For each label, a shard returns the most frequent values, and the number of all its values. The
//! counts are exact if the shards return all values of a label. Otherwise they are lower bounds,
//! and the label is in [`SeriesCounts::partial`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::Serialize;
use tributary_model::{Family, Field, METRIC_NAME, Metric, Naming};
use tributary_proto::query::{Cardinality, FieldValues};

pub(crate) struct SeriesCounts<'a> {
    naming: &'a Naming,
    /// Upper bounds of the buckets. `None` is the bucket +Inf.
    bounds: Vec<Option<u64>>,
    pub(crate) series: u64,
    labels: BTreeMap<String, LabelValues>,
}

#[derive(Debug, Default)]
struct LabelValues {
    /// The number of series with each value of the label.
    series: HashMap<String, u64>,
    /// The largest number of values that the label has in one shard, including those that the shard
    /// did not return.
    max_in_one_shard: u64,
    /// Whether some shard has returned only a part of the label's values.
    is_partial: bool,
}

/// A name and its count, as in Prometheus's response.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Stat {
    name: String,
    value: u64,
}

impl<'a> SeriesCounts<'a> {
    /// Creates empty counts. `bounds_ns` are the upper bounds of all buckets that groups have.
    pub(crate) fn new(naming: &'a Naming, bounds_ns: &BTreeSet<u64>) -> Self {
        let bounds = bounds_ns.iter().copied().map(Some).chain([None]).collect();
        SeriesCounts { naming, bounds, series: 0, labels: BTreeMap::new() }
    }

    /// Counts the Prometheus series that the groups of one shard appear as. The counts by label are
    /// estimates.
    pub(crate) fn add_groups(&mut self, groups: &Cardinality) {
        if groups.count == 0 {
            return;
        }
        let naming = self.naming;
        let series_before = self.series;
        let others: Vec<_> = groups
            .fields
            .iter()
            .filter(|field| Field::from_name(&field.name) == Some(Field::Family))
            .flat_map(|field| &field.largest)
            .filter_map(|(key, count)| Some((Family::from_key(key)?, *count)))
            .filter(|(family, _)| *family != Family::Spans)
            .collect();
        let counters = others
            .iter()
            .find(|(family, _)| *family == Family::Otlp)
            .map_or(0, |(_, count)| *count);
        let span_groups = groups.count.saturating_sub(others.iter().map(|(_, count)| count).sum());
        for (family, count) in
            others.into_iter().chain([(Family::Spans, span_groups)]).filter(|(_, count)| *count > 0)
        {
            for metric in family.metrics() {
                let bounds =
                    if *metric == Metric::Buckets { self.bounds.clone() } else { Vec::new() };
                for bound in &bounds {
                    self.add("le", &naming.le(*bound), count);
                }
                let series = count * bounds.len().max(1) as u64;
                self.add(METRIC_NAME, &naming.metric(&family, *metric), series);
                self.series += series;
            }
        }
        // The statistics do not say which family the groups with a label have.
        let series_per_group =
            (self.series - series_before).div_ceil(groups.count.saturating_sub(counters).max(1));
        self.series += counters;
        for field in &groups.fields {
            if let Some(name) = Field::from_name(&field.name).filter(|name| *name != Field::Family)
            {
                let series = if matches!(name, Field::Label(_)) { 1 } else { series_per_group };
                self.add_field(&naming.label(name), field, series);
            }
        }
    }

    /// Counts the series of ordinary samples in one shard.
    pub(crate) fn add_series(&mut self, series: &Cardinality) {
        self.series += series.count;
        for field in &series.fields {
            self.add_field(&field.name, field, 1);
        }
    }

    fn add_field(&mut self, label: &str, field: &FieldValues, series_per_member: u64) {
        // An empty value means that the label is missing.
        let mut returned = 0;
        for (value, members) in field.largest.iter().filter(|(value, _)| !value.is_empty()) {
            self.add(label, value, members * series_per_member);
            returned += 1;
        }
        if let Some(values) = self.labels.get_mut(label) {
            values.max_in_one_shard = values.max_in_one_shard.max(field.values);
            values.is_partial |= returned < field.values;
        }
    }

    fn add(&mut self, label: &str, value: &str, series: u64) {
        let values = self.labels.entry(label.to_owned()).or_default();
        *values.series.entry(value.to_owned()).or_default() += series;
    }

    /// Number of pairs of a label and a value.
    pub(crate) fn pairs(&self) -> u64 {
        self.labels.values().map(LabelValues::count).sum()
    }

    pub(crate) fn by_metric(&self, limit: usize) -> Vec<Stat> {
        let names = self.labels.get(METRIC_NAME).into_iter().flat_map(|names| &names.series);
        largest(names.map(|(name, series)| (*series, name)), limit, String::clone)
    }

    pub(crate) fn values_by_label(&self, limit: usize) -> Vec<Stat> {
        let labels = self.labels.iter().map(|(label, values)| (values.count(), label));
        largest(labels, limit, String::clone)
    }

    pub(crate) fn by_pair(&self, limit: usize) -> Vec<Stat> {
        let pairs = self.labels.iter().flat_map(|(label, values)| {
            values.series.iter().map(move |(value, series)| (*series, (label, value)))
        });
        largest(pairs, limit, |(label, value)| format!("{label}={value}"))
    }

    /// Returns the labels whose counts are only lower bounds, because a shard did not return all
    /// their values.
    pub(crate) fn partial(&self) -> impl Iterator<Item = &str> {
        let partial = self.labels.iter().filter(|(_, values)| values.is_partial);
        partial.map(|(label, _)| label.as_str())
    }
}

impl LabelValues {
    fn count(&self) -> u64 {
        self.max_in_one_shard.max(self.series.len() as u64)
    }
}

/// The `limit` largest values, in descending order. Equal ones are in the order of their names.
fn largest<T: Ord>(
    counts: impl Iterator<Item = (u64, T)>,
    limit: usize,
    name: impl Fn(T) -> String,
) -> Vec<Stat> {
    let mut counts: Vec<_> = counts.map(|(value, key)| (Reverse(value), key)).collect();
    counts.sort_unstable();
    counts.truncate(limit);
    counts.into_iter().map(|(Reverse(value), key)| Stat { name: name(key), value }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The name of a field, its number of values, and those that the shard returns.
    type TestField<'a> = (&'a str, u64, &'a [(&'a str, u64)]);

    fn members(count: u64, fields: &[TestField<'_>]) -> Cardinality {
        let fields = fields.iter().map(|(name, values, largest)| FieldValues {
            name: (*name).to_owned(),
            values: *values,
            largest: largest.iter().map(|(value, members)| ((*value).into(), *members)).collect(),
        });
        Cardinality { count, fields: fields.collect(), ..Cardinality::default() }
    }

    fn pairs(stats: Vec<Stat>) -> Vec<(String, u64)> {
        stats.into_iter().map(|stat| (stat.name, stat.value)).collect()
    }

    #[test]
    fn group_has_series_for_calls_sum_count_and_each_bucket() {
        let naming = Naming::default();
        let mut counts = SeriesCounts::new(&naming, &[2_000_000, 5_000_000].into());
        counts.add_groups(&members(3, &[("service", 2, &[("cart", 2), ("mail", 1)])]));
        counts.add_groups(&members(1, &[("service", 1, &[("cart", 1)])]));
        counts.add_series(&members(5, &[("__name__", 1, &[("up", 5)])]));
        assert_eq!(counts.series, 4 * 6 + 5);
        let latency = "llm_traces_span_metrics_latency";
        assert_eq!(
            pairs(counts.by_metric(3)),
            [
                (format!("{latency}_bucket"), 12),
                ("up".to_owned(), 5),
                ("llm_traces_span_metrics_calls_total".to_owned(), 4)
            ]
        );
        let labels = [("__name__", 5), ("le", 3), ("service_name", 2)];
        assert_eq!(pairs(counts.values_by_label(9)), labels.map(|(l, n)| (l.to_owned(), n)));
        assert_eq!(counts.pairs(), 10);
        let by_pair = pairs(counts.by_pair(20));
        assert_eq!(by_pair[0], ("service_name=cart".to_owned(), 18));
        assert!(by_pair.contains(&("le=+Inf".to_owned(), 4)), "{by_pair:?}");
        assert_eq!(counts.partial().count(), 0);
    }

    #[test]
    fn counts_are_lower_bounds_if_shards_do_not_return_all_values() {
        let naming = Naming::default();
        let mut counts = SeriesCounts::new(&naming, &BTreeSet::new());
        counts.add_series(&members(90, &[("pod", 70, &[("a", 2), ("b", 2)])]));
        counts.add_series(&members(90, &[("pod", 2, &[("b", 1), ("c", 1)])]));
        assert_eq!(pairs(counts.values_by_label(1)), [("pod".to_owned(), 70)]);
        assert_eq!(pairs(counts.by_pair(1)), [("pod=b".to_owned(), 3)]);
        assert_eq!(counts.partial().collect::<Vec<_>>(), ["pod"]);
    }
}
