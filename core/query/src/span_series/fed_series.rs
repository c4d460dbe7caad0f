//! Decides whether an edge may have series that a selector reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Feed, FeedKind, LabelValues, METRIC_NAME, Naming, Tenant};
use tributary_selection::Matcher;

use super::requested_series::RequestedSeries;

/// The series of one kind in an edge's feed, of which a selector may read some.
#[derive(Clone, Debug)]
pub struct FedSeries {
    pub kind: FeedKind,
    values: Arc<LabelValues>,
    /// The label that has the service.
    service: String,
}

impl FedSeries {
    /// The result is empty if the edge has none of the selector's series.
    pub fn select(
        feed: &Feed,
        tenant: &Tenant,
        matchers: &[Matcher],
        naming: &Naming,
    ) -> Vec<Self> {
        let requested = RequestedSeries::of(matchers, naming);
        let mut selected = Vec::new();
        for (kind, service) in
            [(FeedKind::Spans, naming.service.as_str()), (FeedKind::Samples, Feed::SERVICE)]
        {
            for values in feed.series(tenant, kind) {
                let may_have_name = match kind {
                    FeedKind::Spans => requested.any_span_metric(),
                    FeedKind::Samples => {
                        !requested.names_built_in_metric() || values.get(METRIC_NAME).is_some()
                    }
                };
                let series = FedSeries { kind, values: values.clone(), service: service.into() };
                if may_have_name && matchers.iter().all(|matcher| series.may_match(matcher)) {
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
