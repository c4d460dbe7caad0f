//! Decides whether an edge may have series that a selector reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Feed, FeedKind, JOB, LabelValues, METRIC_NAME, Naming, Tenant};
use tributary_selection::Matcher;

use super::{LE, Selector};

/// The series of one kind in an edge's feed, of which a selector may read some.
#[derive(Clone, Debug)]
pub struct FedSeries {
    pub kind: FeedKind,
    values: Arc<LabelValues>,
    /// The label that has the service.
    service: String,
    /// For old series, the labels that a query shows otherwise than they are stored.
    converted: Option<[String; 6]>,
}

impl FedSeries {
    /// Returns the series of a feed that a selector may read. There are none if the edge does not
    /// feed it.
    pub fn select(feed: &Feed, tenant: &Tenant, selector: &Selector) -> Vec<Self> {
        let Naming { service, span_name, kind, status, .. } = &selector.naming;
        let new = |kind, values: &Arc<LabelValues>, service: &str| FedSeries {
            kind,
            values: Arc::clone(values),
            service: service.into(),
            converted: None,
        };
        let mut selected = Vec::new();
        if selector.reads_spans() {
            let spans = feed.series(tenant, FeedKind::Spans);
            selected.extend(spans.map(|values| new(FeedKind::Spans, values, service)));
        }
        for values in feed.series(tenant, FeedKind::Samples) {
            if selector.delta_sources().otlp_deltas || values.get(METRIC_NAME).is_some() {
                selected.push(new(FeedKind::Samples, values, Feed::SERVICE));
            }
            let has_old = values.get(Feed::IS_OLD).is_some_and(|marks| marks.contains("true"));
            if has_old && selector.may_have_old_series() {
                let converted =
                    Some([METRIC_NAME, span_name, kind, status, LE, JOB].map(String::from));
                selected.push(FedSeries { converted, ..new(FeedKind::Samples, values, service) });
            }
        }
        selected.retain(|series| selector.matchers.iter().all(|one| series.may_match(one)));
        selected
    }

    /// Whether these are old series, which are the span metrics of another system.
    pub fn is_old(&self) -> bool {
        self.converted.is_some()
    }

    /// Whether one of the series may have this label.
    pub fn may_have(&self, label: &str, value: &str) -> bool {
        self.values_of(label).is_none_or(|values| values.contains(value))
    }

    fn may_match(&self, matcher: &Matcher) -> bool {
        let values = self.values_of(matcher.name());
        values.is_none_or(|values| values.iter().any(|value| matcher.matches(value)))
    }

    fn values_of(&self, label: &str) -> Option<&BTreeSet<String>> {
        match &self.converted {
            None if label == self.service => self.values.get(Feed::SERVICE),
            Some(_) if label == self.service => self.values.get(Feed::OLD_SERVICE),
            Some(converted) if converted.iter().any(|name| name == label) => None,
            _ => self.values.get(label),
        }
    }
}
