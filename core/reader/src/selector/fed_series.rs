//! Decides whether an edge may have series that a selector reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Feed, FeedKind, LabelValues, METRIC_NAME, Tenant};
use tributary_selection::Matcher;

use super::Selector;

/// The series of one kind in an edge's feed, of which a selector may read some.
#[derive(Clone, Debug)]
pub struct FedSeries {
    pub kind: FeedKind,
    values: Arc<LabelValues>,
    /// The label that has the service.
    service: String,
}

impl FedSeries {
    /// Returns the series of a feed that a selector may read. There are none if the edge does not
    /// feed it.
    pub fn select(feed: &Feed, tenant: &Tenant, selector: &Selector) -> Vec<Self> {
        let mut selected = Vec::new();
        for (kind, service) in [
            (FeedKind::Spans, selector.naming.service.as_str()),
            (FeedKind::Samples, Feed::SERVICE),
        ] {
            for values in feed.series(tenant, kind) {
                let may_have_name = match kind {
                    FeedKind::Spans => selector.reads_spans(),
                    FeedKind::Samples => {
                        selector.delta_sources().otlp_deltas || values.get(METRIC_NAME).is_some()
                    }
                };
                let series = FedSeries { kind, values: values.clone(), service: service.into() };
                if may_have_name && selector.matchers.iter().all(|one| series.may_match(one)) {
                    selected.push(series);
                }
            }
        }
        selected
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
        self.values.get(if label == self.service { Feed::SERVICE } else { label })
    }
}
