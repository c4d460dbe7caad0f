//! The translation of one request: gives its data points their names and labels.
//!
//! A bucket of 16 bytes becomes a series with all labels, and 66 KB of gzip can hold 30 million
//! empty points. So each item is charged for the memory and the work that it causes, whether it is
//! stored or not. Once a request has used up its limit, its other points are only counted.

use std::collections::BTreeSet;

use tributary_model::{Limit, Metadata};
use tributary_time::NanoTimestamp;

use super::names::{LabelMap, labels_of, metric_name, unit_name};
use super::points::{DataPoint, Temporality};
use super::problem::{InvalidMetrics, Problem};
use super::reader::Metric;
use super::resource::Resource;
use super::sink::{PointSeries, SeriesSink};
use super::translator::Translator;
use crate::wire::each_message;

/// The metric that has the other attributes of a resource.
const TARGET_INFO: &str = "target_info";
/// The longest time between two samples of `target_info` while a request has points. It is half of
/// the time that queries look back.
const TARGET_INFO_EVERY_NS: u64 = 150_000_000_000;
/// What each resource, metric and data point is charged for the work of reading it, in bytes.
const ITEM_BYTES: usize = 256;
/// The minimum step in which the sink is asked for memory, in bytes.
const MEMORY_STEP_BYTES: usize = 256 << 10;

/// The outcome of translating an OTLP metrics request into Prometheus series.
#[derive(Clone, Copy, Debug, Default)]
pub struct Translated {
    pub rejected_points: u64,
    /// The bytes that the request was charged for the memory and the work that it caused.
    pub decoded_bytes: usize,
}

struct Translation<'a, S> {
    translator: &'a Translator,
    sink: &'a mut S,
    limit: Limit,
    outcome: Translated,
    /// The memory that the sink has granted so far, in bytes. Beyond it, the sink is asked again.
    granted_bytes: usize,
    /// The times of the current resource's stored points.
    times: BTreeSet<NanoTimestamp>,
}

type Result<T> = std::result::Result<T, InvalidMetrics>;

/// Passes the series of a request in protobuf to `sink`, until they have reached `limit`.
pub fn translate(
    translator: &Translator,
    request: &[u8],
    limit: Limit,
    sink: &mut impl SeriesSink,
) -> Result<Translated> {
    let mut translation = Translation {
        translator,
        sink,
        limit,
        outcome: Translated::default(),
        granted_bytes: 0,
        times: BTreeSet::new(),
    };
    translation.each_item(request, 1, Translation::add_resource)?;
    Ok(translation.outcome)
}

impl<S: SeriesSink> Translation<'_, S> {
    /// Calls `add` for each sub-message in the field `field`. A sub-message whose protobuf is
    /// malformed counts as one rejected point, and the next one is read.
    fn each_item(
        &mut self,
        message: &[u8],
        field: u32,
        mut add: impl FnMut(&mut Self, &[u8]) -> Result<()>,
    ) -> Result<()> {
        each_message(message, field, |item| match add(self, item) {
            Err(InvalidMetrics::Wire(broken)) => {
                self.reject(1, &broken.into(), "");
                Ok(())
            }
            other => other,
        })
    }

    fn add_resource(&mut self, block: &[u8]) -> Result<()> {
        self.times.clear();
        let resource = match self.check_limit() {
            Ok(()) => {
                self.charge(ITEM_BYTES)?;
                Resource::read(block, self.translator.promoted())
            }
            Err(problem) => Err(problem),
        };
        self.each_item(block, 2, |translation, scope| {
            translation.each_item(scope, 2, |translation, metric| {
                translation.add_metric(&Metric::read(metric)?, resource.as_ref())
            })
        })?;
        resource.map_or(Ok(()), |resource| self.add_target_info(resource))
    }

    fn add_metric(
        &mut self,
        metric: &Metric<'_>,
        resource: std::result::Result<&Resource, &Problem>,
    ) -> Result<()> {
        if metric.points == 0 {
            return Ok(());
        }
        if let Err(problem) = self.check_limit() {
            self.reject(metric.points, &problem, &metric.name);
            return Ok(());
        }
        let (kind, suffix) = metric.type_and_suffix();
        let name = metric_name(&metric.name, &metric.unit, suffix);
        self.charge(ITEM_BYTES + name.len())?;
        if self.translator.drops(&name) {
            return Ok(());
        }
        let checked = metric.check(&name).and_then(|()| resource.map_err(Problem::clone));
        let stored = match checked {
            Ok(resource) => self.add_points(metric, &name, resource)?,
            Err(problem) => {
                self.reject(metric.points, &problem, &metric.name);
                0
            }
        };
        if stored > 0 {
            self.sink.describe(Metadata {
                metric: name,
                kind: kind.into(),
                help: metric.description.to_string(),
                unit: unit_name(&metric.unit),
            });
        }
        Ok(())
    }

    /// Passes the data points of a metric to the sink, and returns how many were stored.
    fn add_points(&mut self, metric: &Metric<'_>, name: &str, resource: &Resource) -> Result<u64> {
        let temporality =
            if metric.is_delta() { Temporality::Delta } else { Temporality::Cumulative };
        let mut unread = 0;
        let mut stored = 0;
        each_message(metric.data, 1, |encoded| -> Result<()> {
            if self.outcome.decoded_bytes > self.limit.allowed {
                unread += 1;
                return Ok(());
            }
            self.charge(ITEM_BYTES)?;
            match DataPoint::read(metric.kind, temporality, encoded) {
                Ok(point) => {
                    if self.add_point(name, &point, &resource.promoted, &resource.identity)? {
                        self.times.insert(point.time);
                        stored += 1;
                    } else {
                        self.outcome.rejected_points += 1;
                    }
                }
                Err(problem) => self.reject(1, &problem, &metric.name),
            }
            Ok(())
        })?;
        if unread > 0
            && let Err(problem) = self.check_limit()
        {
            self.reject(unread, &problem, &metric.name);
        }
        Ok(stored)
    }

    /// Passes the series of one data point to the sink, and returns whether they were stored.
    fn add_point(
        &mut self,
        name: &str,
        point: &DataPoint,
        promoted: &LabelMap,
        identity: &LabelMap,
    ) -> Result<bool> {
        self.charge(point.reading_bytes())?;
        if point.time.as_ns() == 0 {
            let problem = Problem::Point("a data point has no time");
            self.sink.reject(problem.reason(), 1, &problem, name);
            return Ok(false);
        }
        if !self.sink.accepts_time(point.time, point.temporality, point.values.len()) {
            return Ok(false);
        }
        let mut labels = promoted.clone();
        labels.extend(labels_of(&point.attributes));
        labels.extend(identity.clone());
        let translator = self.translator;
        let mut shared: Vec<_> =
            labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let added = translator.external.add_to(&mut shared);
        let label_bytes: usize =
            shared.iter().map(|(name, value)| 2 + name.len() + value.len()).sum();
        if let Err(problem) = added {
            self.charge(label_bytes)?;
            self.sink.reject("invalid_point", 1, &problem, name);
            return Ok(false);
        }
        let bytes = point.series_bytes(name.len() + label_bytes);
        if let Err(over) = Limit::OTLP_POINT_SERIES_BYTES.check(bytes) {
            self.charge(label_bytes)?;
            self.sink.reject(over.limit.name, 1, &over, name);
            return Ok(false);
        }
        self.charge(bytes)?;

        shared.retain(|(name, value)| translator.keeps_label(name, value));
        let names: Vec<_> =
            point.values.iter().map(|value| [name, value.suffix].concat()).collect();
        let series = point.values.iter().zip(&names).map(|(value, name)| PointSeries {
            shared: &shared,
            name,
            own: value.label.as_ref().map(|(name, text)| (*name, text.as_str())),
            value: (!point.has_ended).then_some(&value.number),
            exemplars: &value.exemplars,
        });
        Ok(self.sink.add(point.time, point.temporality, &series.collect::<Vec<_>>(), bytes))
    }

    /// Adds `target_info`, with samples at the times of the resource's first and last points, and
    /// often enough between them.
    fn add_target_info(&mut self, Resource { identity, info, .. }: Resource) -> Result<()> {
        let times = std::mem::take(&mut self.times);
        if times.is_empty() || identity.is_empty() || self.translator.drops(TARGET_INFO) {
            return Ok(());
        }
        // The sender has not sent this series, so it is no rejected point.
        let mut point = match info {
            Ok(attributes) if attributes.is_empty() => return Ok(()),
            Ok(attributes) => DataPoint::info(attributes),
            Err(problem) => {
                self.sink.reject(problem.reason(), 1, &problem, TARGET_INFO);
                return Ok(());
            }
        };
        for time in &times {
            let gap_ns = time.as_ns() - point.time.as_ns();
            if gap_ns < TARGET_INFO_EVERY_NS && times.last() != Some(time) {
                continue;
            }
            if let Err(problem) = self.check_limit() {
                self.sink.reject(problem.reason(), 1, &problem, TARGET_INFO);
                break;
            }
            point.time = *time;
            self.add_point(TARGET_INFO, &point, &LabelMap::new(), &identity)?;
        }
        self.sink.describe(Metadata {
            metric: TARGET_INFO.into(),
            kind: "gauge".into(),
            help: "Target metadata".into(),
            unit: String::new(),
        });
        Ok(())
    }

    fn reject(&mut self, points: u64, problem: &Problem, metric: &str) {
        self.outcome.rejected_points += points;
        self.sink.reject(problem.reason(), points, problem, metric);
    }

    fn check_limit(&self) -> std::result::Result<(), Problem> {
        Ok(self.limit.check(self.outcome.decoded_bytes)?)
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.outcome.decoded_bytes += bytes;
        if self.outcome.decoded_bytes > self.granted_bytes {
            let more = (self.outcome.decoded_bytes - self.granted_bytes).max(MEMORY_STEP_BYTES);
            if !self.sink.has_memory(self.granted_bytes, more) {
                return Err(InvalidMetrics::NoMemory { decoded_bytes: self.granted_bytes });
            }
            self.granted_bytes += more;
        }
        Ok(())
    }
}
