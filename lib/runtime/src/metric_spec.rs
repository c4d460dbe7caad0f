//! The declarations of the metrics that components report about themselves.
//!
//! A metric is declared once, next to the code that it measures: with [`metrics!`](crate::metrics)
//! if a field holds its value, and with [`metric_specs!`](crate::metric_specs) if the value is
//! computed when it is collected. Each crate lists its declarations in a constant `METRICS`, from
//! which a test generates `docs/reference/metrics.md`.
//!
//! The doc comment of a metric is its description on that page, to which links are relative, and
//! its help text. It may end with "In the Collector: " and the Collector's equivalent.

use crate::metric::{Counter, Instrument, Metric, MetricValue};

/// Declares a struct whose fields are metrics, with the constant `SPECS` and the method `read`.
///
/// ```
/// tributary_runtime::metrics! {
///     #[derive(Default)]
///     struct QueueMetrics ["queue"] {
///         /// Size of the queue.
///         Gauge "queue_bytes" => bytes;
///         /// Messages that were dropped.
///         Counter "queue_dropped_total" by "reason" {
///             too_large = "too_large",
///             too_old = "age",
///         };
///     } and {
///         is_closed: bool,
///     }
/// }
///
/// let metrics = QueueMetrics::default();
/// metrics.too_old.add(1);
/// assert_eq!(metrics.read(&["outbox"]).len(), 3);
/// ```
///
/// The optional list after the struct's name has the labels of all its metrics. The optional block
/// after `and` has ordinary fields.
#[macro_export]
macro_rules! metrics {
    (
        $(#[$attribute:meta])*
        $vis:vis struct $struct:ident $([$($label:literal),+])? {$(
            $(#[doc = $doc:literal])+
            $kind:ident $name:literal
            $(=> $field_vis:vis $field:ident)?
            $(by $by:literal { $($part_vis:vis $part:ident = $value:literal,)+ })?;
        )+}
        $(and { $($other_fields:tt)+ })?
    ) => {
        $(#[$attribute])*
        $vis struct $struct {
            $(
                $($field_vis $field: $crate::$kind,)?
                $($($part_vis $part: $crate::$kind,)+)?
            )+
            $($($other_fields)+)?
        }

        impl $struct {
            const LABELS: &[&str] = &[$($($label),+)?];

            pub(crate) const SPECS: &[$crate::MetricSpec] = &[$(
                $crate::MetricSpec::new($crate::MetricKind::$kind, $name, concat!($($doc),+))
                    .with_labels(Self::LABELS)
                    $(.by($by, || [$($value),+].to_vec()))?
            ),+];

            /// The current values of the metrics in the fields, with these values of their labels.
            $vis fn read(&self, labels: &[&str]) -> Vec<$crate::Metric> {
                let fields: &[&dyn $crate::Instrument] =
                    &[$($(&self.$field,)? $($(&self.$part,)+)?)+];
                $crate::MetricSpec::read_all(Self::SPECS, labels, fields)
            }
        }
    };
}

/// Declares a [`MetricSpec`] constant for each metric, and `SPECS` with all of them.
///
/// ```
/// tributary_runtime::metric_specs! {
///     /// Age of the oldest message.
///     Gauge "queue_age_seconds" ["queue"] => AGE;
///     /// Messages that were sent.
///     Counter "queue_sent_total" ["queue"] by "signal" in ["traces", "logs"] => SENT;
/// }
///
/// assert_eq!(AGE.with_value(&["outbox"], 1.5).labels, [("queue", "outbox".to_owned())]);
/// ```
#[macro_export]
macro_rules! metric_specs {
    ($(
        $(#[doc = $doc:literal])+
        $kind:ident $name:literal $([$($label:literal),+])? $(by $by:literal in $values:expr)?
        => $constant:ident;
    )+) => {
        $(
            const $constant: $crate::MetricSpec =
                $crate::MetricSpec::new($crate::MetricKind::$kind, $name, concat!($($doc),+))
                    $(.with_labels(&[$($label),+]))?
                    $(.by($by, || $values.to_vec()))?;
        )+

        pub(crate) const SPECS: &[$crate::MetricSpec] = &[$($constant),+];
    };
}

/// The declaration of a metric.
#[derive(Clone, Copy, Debug)]
pub struct MetricSpec {
    pub kind: MetricKind,
    pub name: &'static str,
    doc: &'static str,
    /// The labels whose values are given when the metric is collected. The last ones may be left to
    /// the node, which adds those that tell its components apart, such as `edge`.
    pub labels: &'static [&'static str],
    pub breakdown: Option<Breakdown>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

/// A label whose values are known in advance. The metric has a series for each of them.
#[derive(Clone, Copy, Debug)]
pub struct Breakdown {
    pub label: &'static str,
    pub values: fn() -> Vec<&'static str>,
}

const COLLECTOR_PREFIX: &str = " In the Collector: ";

impl MetricSpec {
    pub const fn new(kind: MetricKind, name: &'static str, doc: &'static str) -> Self {
        MetricSpec { kind, name, doc, labels: &[], breakdown: None }
    }

    #[must_use]
    pub const fn with_labels(self, labels: &'static [&'static str]) -> Self {
        MetricSpec { labels, ..self }
    }

    #[must_use]
    pub const fn by(self, label: &'static str, values: fn() -> Vec<&'static str>) -> Self {
        MetricSpec { breakdown: Some(Breakdown { label, values }), ..self }
    }

    /// What the metric means, in Markdown.
    pub fn description(&self) -> &'static str {
        self.doc.split_once(COLLECTOR_PREFIX).map_or(self.doc, |(before, _)| before).trim()
    }

    /// The corresponding metric of the OpenTelemetry Collector, in Markdown.
    pub fn in_collector(&self) -> Option<&'static str> {
        self.doc.split_once(COLLECTOR_PREFIX).map(|(_, after)| after)
    }

    /// Creates a value of this counter or gauge from the values of its labels and a computed
    /// number.
    pub fn with_value(&self, labels: &[&str], value: f64) -> Metric {
        if self.kind == MetricKind::Counter {
            self.metric(labels, MetricValue::Counter(value))
        } else {
            self.metric(labels, MetricValue::Gauge(value))
        }
    }

    /// Reads the current value of `instrument` as this metric, with these values of its labels.
    pub fn read(&self, labels: &[&str], instrument: &dyn Instrument) -> Metric {
        self.metric(labels, instrument.value())
    }

    /// The series of this metric's breakdown, from one counter for each value of its label.
    pub fn read_each(&self, labels: &[&str], counters: &[Counter]) -> Vec<Metric> {
        self.series(labels, &mut counters.iter().map(Counter::value))
    }

    /// The series of several metrics, from one instrument for each series, in the same order.
    pub fn read_all(specs: &[Self], labels: &[&str], fields: &[&dyn Instrument]) -> Vec<Metric> {
        let mut values = fields.iter().map(|field| field.value());
        specs.iter().flat_map(|spec| spec.series(labels, &mut values)).collect()
    }

    /// Builds the series of this metric from the next items of `values`: one series, or one for
    /// each value of its breakdown label.
    fn series(
        &self,
        labels: &[&str],
        values: &mut dyn Iterator<Item = MetricValue>,
    ) -> Vec<Metric> {
        let mut metrics = values.map(|value| self.metric(labels, value));
        let Some(breakdown) = self.breakdown else { return metrics.next().into_iter().collect() };
        let parts = (breakdown.values)().into_iter().zip(metrics).map(|(part, mut metric)| {
            metric.labels.push((breakdown.label, part.to_owned()));
            metric
        });
        parts.collect()
    }

    fn metric(&self, labels: &[&str], value: MetricValue) -> Metric {
        let labels =
            self.labels.iter().zip(labels).map(|(name, value)| (*name, (*value).to_owned()));
        let help = without_links(self.description());
        Metric { name: self.name, help, labels: labels.collect(), value }
    }
}

/// Replaces each Markdown link with its text.
fn without_links(mut markdown: &str) -> String {
    let mut text = String::new();
    while let Some((before, link)) = markdown.split_once('[')
        && let Some((title, target)) = link.split_once("](")
        && let Some((_, after)) = target.split_once(')')
    {
        text.extend([before, title]);
        markdown = after;
    }
    text + markdown
}

#[cfg(test)]
mod tests {
    metrics! {
        #[derive(Default)]
        struct QueueMetrics ["queue"] {
            /// Messages that were [dropped](limits.md#queues) (by
            /// reason).
            /// In the Collector: `otelcol_dropped`.
            Counter "dropped_total" by "reason" {
                too_large = "size",
                too_old = "age",
            };
            /// Size of the queue.
            Gauge "queue_bytes" => bytes;
        }
    }

    #[test]
    fn each_field_is_one_series() {
        let metrics = QueueMetrics::default();
        metrics.too_large.add(1);
        metrics.too_old.add(2);
        metrics.bytes.set(3);
        let found = metrics.read(&["outbox"]);
        let found = found
            .iter()
            .map(|metric| format!("{} {:?} {:?}", metric.name, metric.labels, metric.value));
        let expected = [
            r#"dropped_total [("queue", "outbox"), ("reason", "size")] Counter(1.0)"#,
            r#"dropped_total [("queue", "outbox"), ("reason", "age")] Counter(2.0)"#,
            r#"queue_bytes [("queue", "outbox")] Gauge(3.0)"#,
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn help_is_the_description_without_links() {
        let found = QueueMetrics::default().read(&["outbox"]);
        assert_eq!(found[0].help, "Messages that were dropped (by reason).");
        assert_eq!(QueueMetrics::SPECS[0].in_collector(), Some("`otelcol_dropped`."));
    }
}
