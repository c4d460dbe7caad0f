//! Gives old series the name, the unit and the labels of the view in which they are selected.

use std::collections::BTreeSet;

use tributary_model::{JOB, Labels, METRIC_NAME, Metric, NESTED, SpanKind};
use tributary_selection::Matcher;

use crate::migration::service::Spelling;
use crate::migration::subject::{OldMetric, Subject};
use crate::selector::{LE, Selector};

/// The labels that the span's name has had.
pub(crate) const SPAN_NAME_LABELS: [&str; 2] = ["span_name", "operation"];

#[derive(Clone)]
pub(crate) struct Conversion {
    pub(crate) subject: Subject,
    /// It has the exact name and the view that the old series get.
    pub(crate) selector: Selector,
    pub(crate) metric: Metric,
}

impl Conversion {
    pub(crate) fn name(&self) -> &str {
        self.selector.exact_name().unwrap_or_default()
    }

    /// Whether the old series may have this label of the view in another form. The service graph has
    /// the same labels everywhere.
    pub(super) fn is_converted(&self, label: &str) -> bool {
        let naming = &self.selector.naming;
        [METRIC_NAME, LE].contains(&label)
            || (self.subject == Subject::SpanMetrics
                && [NESTED, &naming.service, &naming.span_name].contains(&label))
    }

    /// The matchers that apply to old series as they are stored.
    pub(super) fn unconverted_matchers(&self) -> Vec<Matcher> {
        let matchers = self.selector.matchers.iter();
        matchers.filter(|matcher| !self.is_converted(matcher.name())).cloned().collect()
    }

    /// The labels on which matchers can only be tested after the conversion.
    pub(super) fn matched_labels(&self) -> impl Iterator<Item = &str> {
        let matchers = self.selector.matchers.iter().filter(|matcher| !matcher.matches_all());
        matchers.map(Matcher::name).filter(|label| self.is_converted(label))
    }

    /// The labels by which old series have to be kept apart, so that they can be converted, selected,
    /// and then added up by `kept`.
    pub(super) fn labels_for(&self, kept: &[String]) -> Vec<String> {
        let naming = &self.selector.naming;
        let mut labels: BTreeSet<_> =
            kept.iter().map(String::as_str).chain(self.matched_labels()).collect();
        if labels.contains(&*naming.span_name) {
            labels.extend(SPAN_NAME_LABELS);
        }
        labels.extend([LE, &naming.kind]);
        labels.into_iter().filter(|label| *label != METRIC_NAME).map(String::from).collect()
    }

    /// The labels that an old series has in the view. `None` unless the matchers select it, apart
    /// from those on `le`.
    pub(super) fn labels(&self, old: &OldMetric, labels: Labels) -> Option<Labels> {
        let naming = &self.selector.naming;
        let labels = self.renamed(old, labels)?;
        // Whether a span had a parent is not known, so only its kind tells whether it is a request.
        let requests = [SpanKind::Server, SpanKind::Consumer].map(SpanKind::name);
        let is_nested = labels.get(&naming.kind).is_some_and(|kind| !requests.contains(&kind));
        let passes = |matcher: &Matcher| match matcher.name() {
            label if label == LE || !self.is_converted(label) => true,
            NESTED => matcher.matches(if is_nested { "true" } else { "" }),
            label => matcher.matches(labels.get(label).unwrap_or_default()),
        };
        self.selector.matchers.iter().all(passes).then_some(labels)
    }

    /// The labels that an old series has in the view. `None` if they name no service.
    pub(super) fn renamed(&self, old: &OldMetric, mut labels: Labels) -> Option<Labels> {
        let naming = &self.selector.naming;
        labels.set(METRIC_NAME, self.name());
        if let Some(le) = labels.get(LE).and_then(|le| self.le(old, le)) {
            labels.set(LE, le);
        }
        if self.subject == Subject::SpanMetrics {
            let spelling = Spelling::from_labels(&labels, self.subject)?;
            if spelling.label != JOB {
                labels.remove(spelling.label);
            }
            labels.set(&naming.service, spelling.name());
            if labels.get(&naming.span_name).is_none()
                && let Some(name) =
                    SPAN_NAME_LABELS.into_iter().find_map(|label| labels.remove(label))
            {
                labels.set(&naming.span_name, name);
            }
        }
        Some(labels)
    }

    /// Converts the bound of an old bucket to the unit of the view. `None` if it is no number.
    pub(super) fn le(&self, old: &OldMetric, le: &str) -> Option<String> {
        let bound = le.parse::<f64>().ok()?;
        let bound_ns = bound.is_finite().then(|| (bound * old.unit_ns as f64).round() as u64);
        Some(self.selector.naming.le(bound_ns))
    }

    /// The factor that converts the values of an old metric to the unit of the view.
    pub(super) fn scale(&self, old: &OldMetric) -> f64 {
        let unit_ns = self.selector.naming.unit_ns;
        if self.metric == Metric::Sum { old.unit_ns as f64 / unit_ns as f64 } else { 1.0 }
    }
}
