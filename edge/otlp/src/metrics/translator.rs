//! Gives the data points of a request their names and labels.

use std::collections::{BTreeMap, BTreeSet};

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;
use regex::Regex;
use tributary_model::{
    Labels, Limit, LimitExceeded, METRIC_NAME, Metadata, OtlpMetrics, SpanProcessing,
};

use super::names::{label_name, metric_name, unit_name};
use super::points::{DataPoint, Measure, PointSeries, PointValue, Temporality};
use super::reader::{InvalidMetrics, Kind, Metric, decode};
use crate::text::text;
use crate::wire::each_message;

/// The metric that has the other attributes of a resource.
const TARGET_INFO: &str = "target_info";
/// The attributes that become the labels `job` and `instance`.
const IDENTIFYING: [&str; 3] = ["service.namespace", "service.name", "service.instance.id"];
/// The longest time between two samples of `target_info` while a request has points. It is half of
/// the time that queries look back.
const TARGET_INFO_EVERY_NS: u64 = 150_000_000_000;
/// The memory of a series without its labels.
const SERIES_BYTES: usize = 80;
/// The overhead in bytes that each attribute is charged. Attributes that yield no label take time
/// too.
const ATTRIBUTE_BYTES: usize = 32;
/// The series of a request may take this many times its size. A bucket of 16 bytes becomes a series
/// with all labels.
const MAX_GROWTH: usize = 64;

const DELTA: u64 = 1;
const CUMULATIVE: u64 = 2;

/// Takes the series of a request.
pub trait SeriesSink {
    /// Takes the series of one data point. Returns whether all of them are stored.
    fn add(&mut self, time_ns: u64, temporality: Temporality, series: Vec<PointSeries<'_>>)
    -> bool;

    /// Takes the metadata of a metric of which a point was stored.
    fn describe(&mut self, metadata: Metadata);

    /// Notes a data point that cannot be translated.
    fn reject(&mut self, reason: &'static str, problem: &str, metric: &str);
}

/// The settings of one tenant on one edge.
pub struct Translator {
    rules: OtlpMetrics,
    dropped: Vec<Regex>,
    external: Labels,
}

type LabelMap = BTreeMap<String, String>;

/// The translation of one request.
struct Translation<'a, S> {
    translator: &'a Translator,
    sink: &'a mut S,
    limit: Limit,
    decoded_bytes: usize,
    rejected_points: u64,
    /// The current resource's `job` and `instance`, its promoted attributes, and the times of its
    /// stored points.
    identity: LabelMap,
    promoted: LabelMap,
    times_ns: BTreeSet<u64>,
}

impl Translator {
    pub fn new(rules: OtlpMetrics, external: &Labels) -> Self {
        let dropped = rules
            .drop_metrics
            .iter()
            .filter_map(|pattern| SpanProcessing::compile(pattern).ok())
            .collect();
        let external =
            Labels::from_pairs(external.iter().map(|(name, value)| (label_name(name), value)));
        Translator { rules, dropped, external }
    }

    /// Passes the series of a request in protobuf to `sink`, and returns the number of data points
    /// that were rejected.
    pub fn translate(
        &self,
        request: &[u8],
        sink: &mut impl SeriesSink,
    ) -> Result<u64, InvalidMetrics> {
        let allowed = Limit::OTLP_DECODED_BYTES.allowed.min((1 << 20) + MAX_GROWTH * request.len());
        let limit = Limit::OTLP_DECODED_BYTES.set_to(Some(allowed as u64));
        let mut translation = Translation {
            translator: self,
            sink,
            limit,
            decoded_bytes: 0,
            rejected_points: 0,
            identity: Default::default(),
            promoted: Default::default(),
            times_ns: Default::default(),
        };
        each_message(request, 1, |block| translation.add_resource(block))?;
        Ok(translation.rejected_points)
    }

    fn drops(&self, metric: &str) -> bool {
        self.dropped.iter().any(|pattern| pattern.is_match(metric))
    }
}

impl<S: SeriesSink> Translation<'_, S> {
    fn add_resource(&mut self, block: &[u8]) -> Result<(), InvalidMetrics> {
        let mut attributes = Vec::new();
        each_message(block, 1, |resource| {
            decode(resource).map(|resource: Resource| attributes = resource.attributes)
        })?;
        let [namespace, name, instance] =
            IDENTIFYING.map(|key| attributes.iter().find(|one| one.key == key).map(text_of));
        let job = name
            .map(|name| namespace.map_or(name.clone(), |namespace| format!("{namespace}/{name}")));
        self.identity = [("job", job), ("instance", instance)]
            .into_iter()
            .filter_map(|(label, value)| Some((label.into(), value?)))
            .collect();
        let promoted = &self.translator.rules.promote_resource_attributes;
        self.promoted = labels_of(attributes.iter().filter(|one| promoted.contains(&one.key)));
        each_message(block, 2, |scope| {
            each_message(scope, 2, |metric| self.add_metric(Metric::read(metric)?))
        })?;
        attributes.retain(|one| !IDENTIFYING.contains(&one.key.as_str()));
        self.add_target_info(attributes)
    }

    fn add_metric(&mut self, metric: Metric<'_>) -> Result<(), InvalidMetrics> {
        let (kind, suffix) = match metric.kind {
            Kind::Sum if metric.is_monotonic => ("counter", Some("total")),
            Kind::Gauge if metric.unit == "1" => ("gauge", Some("ratio")),
            Kind::Gauge | Kind::Sum => ("gauge", None),
            Kind::Histogram | Kind::ExponentialHistogram => ("histogram", None),
            Kind::Summary => ("summary", None),
        };
        let name = metric_name(&metric.name, &metric.unit, suffix);
        self.charge(SERIES_BYTES + name.len())?;
        if self.translator.drops(&name) {
            return Ok(());
        }
        let refusal = refusal(&metric, &name);
        let mut has_points = false;
        let is_delta = metric.temporality == DELTA && matches!(kind, "counter" | "histogram");
        each_message(metric.data, 1, |point| {
            if let Some((reason, problem)) = refusal {
                self.sink.reject(reason, problem, &metric.name);
                self.rejected_points += 1;
                return Ok(());
            }
            let point = DataPoint::read(metric.kind, point)?;
            let temporality = if is_delta { Temporality::Delta } else { Temporality::Cumulative };
            if let Some(invalid) = point.invalid {
                self.sink.reject("invalid_histogram", &invalid.to_string(), &metric.name);
                self.rejected_points += 1;
            } else if is_delta && !point.is_consistent {
                let problem = "bounds have to ascend, and buckets must not exceed the count";
                self.sink.reject("invalid_delta", problem, &metric.name);
                self.rejected_points += 1;
            } else if self.add_point(&name, temporality, &point)? {
                self.times_ns.insert(point.time_ns);
                has_points = true;
            } else {
                self.rejected_points += 1;
            }
            Ok::<_, InvalidMetrics>(())
        })?;
        if has_points {
            self.sink.describe(Metadata {
                metric: name,
                kind: kind.into(),
                help: metric.description,
                unit: unit_name(&metric.unit),
            });
        }
        Ok(())
    }

    /// Returns whether the point is stored.
    fn add_point(
        &mut self,
        name: &str,
        temporality: Temporality,
        point: &DataPoint,
    ) -> Result<bool, LimitExceeded> {
        self.charge(point.attributes.iter().map(|one| ATTRIBUTE_BYTES + one.encoded_len()).sum())?;
        let mut labels = self.promoted.clone();
        labels.extend(labels_of(&point.attributes).into_iter().chain(self.identity.clone()));
        let Translator { rules, external, .. } = self.translator;
        let bytes: usize = labels.iter().map(|(name, value)| 2 + name.len() + value.len()).sum();
        let own_bytes = |value: &PointValue| value.label.as_ref().map_or(0, |(_, text)| text.len());
        self.charge(
            point
                .values
                .iter()
                .map(|value| {
                    let series_bytes =
                        SERIES_BYTES + name.len() + bytes + external.bytes() + own_bytes(value);
                    // Each bucket of a delta becomes a series, and the index has the labels for the
                    // day of each exemplar.
                    let (series, histogram_bytes) = match (&value.number, temporality) {
                        (Measure::Histogram(histogram), Temporality::Delta) => {
                            (histogram.parts().len(), 0)
                        }
                        (Measure::Histogram(histogram), _) => (1, histogram.bytes()),
                        _ => (1, 0),
                    };
                    (series + value.exemplars.len()) * series_bytes + histogram_bytes
                })
                .sum(),
        )?;
        for (name, value) in external.iter() {
            let mut name = name.to_owned();
            let mut value = value.to_owned();
            while let Some(own) = labels.insert(name.clone(), value) {
                name = format!("exported_{name}");
                value = own;
            }
        }
        labels.retain(|name, value| {
            !name.is_empty() && !value.is_empty() && !rules.drop_labels.contains(name)
        });
        let names =
            Vec::from_iter(point.values.iter().map(|value| format!("{name}{}", value.suffix)));
        let series = point.values.iter().zip(&names).map(|(value, name)| {
            let mut labels =
                Vec::from_iter(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())));
            for own in value
                .label
                .iter()
                .map(|(name, text)| (*name, text.as_str()))
                .chain([(METRIC_NAME, name.as_str())])
            {
                match labels.binary_search_by_key(&own.0, |(name, _)| name) {
                    Ok(at) => labels[at] = own,
                    Err(at) => labels.insert(at, own),
                }
            }
            PointSeries {
                labels,
                value: (!point.has_ended).then_some(&value.number),
                exemplars: &value.exemplars,
            }
        });
        Ok(self.sink.add(point.time_ns, temporality, series.collect()))
    }

    /// Adds `target_info`, with samples at the times of the resource's first and last points, and
    /// often enough between them.
    fn add_target_info(&mut self, attributes: Vec<KeyValue>) -> Result<(), InvalidMetrics> {
        let times_ns = std::mem::take(&mut self.times_ns);
        if times_ns.is_empty()
            || attributes.is_empty()
            || self.identity.is_empty()
            || self.translator.drops(TARGET_INFO)
        {
            return Ok(());
        }
        self.promoted.clear();
        let values = vec![PointValue::plain("", Measure::Integer(1))];
        let mut point = DataPoint {
            attributes,
            time_ns: 0,
            has_ended: false,
            is_consistent: true,
            invalid: None,
            values,
        };
        for time_ns in &times_ns {
            if time_ns - point.time_ns >= TARGET_INFO_EVERY_NS || times_ns.last() == Some(time_ns) {
                point.time_ns = *time_ns;
                self.add_point(TARGET_INFO, Temporality::Cumulative, &point)?;
            }
        }
        self.sink.describe(Metadata {
            metric: TARGET_INFO.into(),
            kind: "gauge".into(),
            help: "Target metadata".into(),
            unit: String::new(),
        });
        Ok(())
    }

    fn charge(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        self.decoded_bytes += bytes;
        self.limit.check(self.decoded_bytes)
    }
}

/// The reason and the advice, if no point of a metric can be stored.
fn refusal(metric: &Metric<'_>, name: &str) -> Option<(&'static str, &'static str)> {
    match (metric.kind, metric.temporality) {
        _ if name.is_empty() => Some(("invalid_metric", "a name needs a letter or a digit")),
        (Kind::Sum, DELTA) if !metric.is_monotonic => {
            Some(("invalid_delta", "a sum that can fall needs cumulative temporality"))
        }
        (Kind::Gauge | Kind::Summary, _) | (_, DELTA | CUMULATIVE) => None,
        _ => Some(("invalid_metric", "the aggregation temporality is missing")),
    }
}

/// The values of keys that give the same label are joined with semicolons, in the order of the
/// keys.
fn labels_of<'a>(attributes: impl IntoIterator<Item = &'a KeyValue>) -> LabelMap {
    let mut attributes = Vec::from_iter(attributes);
    let mut labels = LabelMap::new();
    attributes.sort_by_key(|attribute| &attribute.key);
    for attribute in attributes {
        let value = labels.entry(label_name(&attribute.key)).or_default();
        value.extend((!value.is_empty()).then_some(';'));
        value.push_str(&text_of(attribute));
    }
    labels
}

fn text_of(attribute: &KeyValue) -> String {
    attribute.value.as_ref().map(text).unwrap_or_default()
}
