//! Computes up to which time the result of a selector is complete, and which edges it lacks.
//!
//! | the edge's watermark is behind the clock by | a result that it may feed | any other result |
//! |---|---|---|
//! | up to 15 s | waits for it | waits for it |
//! | up to a minute | waits for it | ignores it |
//! | more | has a warning | ignores it |
//!
//! All results wait for an edge that is on time, since its feed may not yet list a new service.

use std::cell::LazyCell;

use tributary_model::{Feed, Tenant, rfc3339};
use tributary_proto::EdgeId;
use tributary_query::source::MAX_HOLD;
use tributary_query::{Warning, WarningKind};
use tributary_time::Timestamp;

use super::watermarks::Watermarks;
use crate::facts::ClusterFacts;
use crate::selector::Selector;
use crate::selector::fed_series::FedSeries;
use crate::selector::views::Views;

/// The edges that are late for one selector.
pub(super) struct Lag<'a> {
    pub(super) watermarks: &'a Watermarks,
    /// When the watermarks were read.
    pub(super) now: Timestamp,
    pub(super) facts: &'a dyn ClusterFacts,
    pub(super) tenant: &'a Tenant,
    pub(super) selector: &'a Selector,
    /// The latest time in the result.
    pub(super) end: Timestamp,
}

impl Lag<'_> {
    /// The time up to which the result is complete. `None` if a shard has no watermark yet.
    pub(super) fn complete_to(&self) -> Option<Timestamp> {
        let mut complete_to = self.watermarks.complete_to;
        for (&edge, &watermark) in &self.watermarks.overdue {
            let is_awaited = watermark >= self.end
                || (watermark >= self.now - MAX_HOLD
                    && self.feeds(&self.facts.feed(edge), self.selector));
            if is_awaited {
                complete_to = complete_to.min(Some(watermark));
            }
        }
        complete_to
    }

    /// The warnings about the edges whose data the result lacks, directly or through the rules that
    /// have recorded its series. The result reads the data after `start`.
    pub(super) fn warnings(&self, start: Timestamp, views: &Views) -> Vec<Warning> {
        let recorded_from = LazyCell::new(|| {
            let sources = self.facts.recorded_from(self.tenant, &self.selector.matchers)?;
            Some(sources.iter().map(|matchers| Selector::new(matchers, views)).collect::<Vec<_>>())
        });
        let feeds_rules = |feed: &Feed| {
            let sources = recorded_from.as_ref()?;
            Some(sources.iter().any(|source| self.feeds(feed, source)))
        };
        let mut warnings = Vec::new();
        let mut unhealed = self.facts.unhealed_outages(self.tenant);
        for (&edge, &watermark) in &self.watermarks.overdue {
            if watermark < self.end.min(self.now - MAX_HOLD) {
                unhealed.remove(&edge);
                let feed = self.facts.missing_feed(self.tenant, edge, watermark, start);
                if feeds_rules(&feed).unwrap_or_else(|| self.feeds(&feed, self.selector)) {
                    warnings.push(self.late_edge(edge, watermark));
                }
            }
        }
        for (edge, from) in unhealed {
            let feed = || self.facts.missing_feed(self.tenant, edge, Timestamp::MIN, start);
            if from <= self.end && feeds_rules(&feed()) == Some(true) {
                let text = format!(
                    "edge {} was late: its data since {} is missing from this answer until the rules are evaluated again",
                    self.facts.edge_name(edge),
                    rfc3339::format(from),
                );
                warnings.push(Warning::new(WarningKind::Unhealed, text));
            }
        }
        warnings
    }

    fn feeds(&self, feed: &Feed, selector: &Selector) -> bool {
        !FedSeries::select(feed, self.tenant, selector).is_empty()
    }

    fn late_edge(&self, edge: EdgeId, watermark: Timestamp) -> Warning {
        let edge = self.facts.edge_name(edge);
        if watermark == Timestamp::MIN {
            return Warning::incomplete(format!(
                "edge {edge} has not sent a watermark yet: its latest data may be missing from this answer"
            ));
        }
        let behind_s = self.now.min(self.end).saturating_since(watermark).as_secs();
        Warning::incomplete(format!(
            "edge {edge} is {behind_s} s behind: its data since then is missing from this answer"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use tributary_model::{FeedKind, MetricNames};
    use tributary_proto::{BootId, ProducerId};
    use tributary_query::parse_selector;
    use tributary_store::Completeness;
    use tributary_time::Millis;

    use super::*;
    use crate::shards::watermarks::AwaitedData;
    use crate::testing::FixedFacts;

    const NOW: Timestamp = Timestamp::from_secs(1000);
    const CALLS: &str = "llm_traces_span_metrics_calls_total";

    /// By how many seconds the completeness time of a result up to `end` is behind the clock, and
    /// whether it has a warning, if one edge is 5 s behind, and that of the region `far` as given.
    fn lag_of(tenant: &str, selector: &str, behind_s: i64, end: Timestamp) -> (i64, bool) {
        let mut feed = Feed::default();
        let shop = Tenant::new("shop").unwrap();
        feed.add(&shop, FeedKind::Spans, &[("region", "far"), (Feed::SERVICE, "pay")]);
        feed.add(&shop, FeedKind::Samples, &[("__name__", "up"), ("job", "node")]);
        let old = [(Feed::IS_OLD, "true"), (Feed::OLD_SERVICE, "pay"), ("region", "far")];
        feed.add(&Tenant::new("moving").unwrap(), FeedKind::Samples, &old);
        let producer = |edge| ProducerId { edge: EdgeId([edge; 16]), boot: BootId([0; 8]) };
        let live = [
            (producer(1), NOW - Millis::from_secs(5)),
            (producer(2), NOW - Millis::from_secs(behind_s)),
        ];
        let shard = Completeness { complete_to: Some(live[1].1), live: live.into() };
        let relevant = AwaitedData::new(NOW, BTreeSet::new()).relevant(&shard);
        let mut views = Views::default();
        views.tenant.names = MetricNames { listed: vec!["otel".into()], ..MetricNames::default() };
        let lag = Lag {
            watermarks: &Watermarks::from_shards([relevant].into_iter()),
            now: NOW,
            facts: &FixedFacts { feed: Arc::new(feed), ..FixedFacts::default() },
            tenant: &Tenant::new(tenant).unwrap(),
            selector: &Selector::new(&parse_selector(selector).unwrap(), &views),
            end,
        };
        (
            (NOW - lag.complete_to().unwrap()).as_secs(),
            !lag.warnings(Timestamp::EPOCH, &views).is_empty(),
        )
    }

    #[test]
    fn late_edge_delays_and_warns_only_the_results_that_it_feeds() {
        let fed = [(10, false), (40, false), (5, true)];
        let other = [(10, false), (5, false), (5, false)];
        for (tenant, selector, expected) in [
            ("shop", CALLS.to_owned(), fed),
            ("shop", format!("{CALLS}{{region=~'f.*', span_name='any'}}"), fed),
            ("shop", "up{region='any'}".into(), fed),
            ("shop", "traces_service_graph_request_total{client='pay'}".into(), fed),
            ("shop", "DEPLOYMENTS".into(), fed),
            ("moving", format!("{CALLS}{{service_name='pay', span_name='any'}}"), fed),
            ("moving", format!("{CALLS}{{service_name='cart'}}"), other),
            ("moving", format!("{CALLS}{{region='near'}}"), other),
            ("bank", CALLS.into(), other),
            ("shop", format!("{CALLS}{{region='near'}}"), other),
            ("shop", format!("{CALLS}{{service_name!='pay'}}"), other),
            ("shop", "up{job='api'}".into(), other),
            ("shop", "down".into(), other),
        ] {
            let found = [10, 40, 70].map(|behind_s| lag_of(tenant, &selector, behind_s, NOW));
            assert_eq!(found, expected, "{tenant} {selector}");
        }
    }

    #[test]
    fn result_that_ends_before_an_outage_has_no_warning() {
        assert_eq!(lag_of("shop", CALLS, 70, NOW - Millis::from_secs(70)), (70, false));
    }
}
