//! Computes up to which time an answer is complete, and which edges it lacks.
//!
//! | the edge's watermark is behind the clock by | an answer that it may feed | any other answer |
//! |---|---|---|
//! | up to 15 s | waits for it | waits for it |
//! | up to a minute | waits for it | ignores it |
//! | more | has a warning | ignores it |
//!
//! All answers wait for an edge that is on time, since its feed may not yet list a new service.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use tributary_model::rfc3339;
use tributary_proto::EdgeId;
use tributary_store::Completeness;
use tributary_time::{Millis, Timestamp};

use super::Options;
use super::fed_series::FedSeries;
use crate::source::{MAX_HOLD, Selection};

/// With the default window and grace period, a watermark is up to 12 s behind the clock.
const ON_TIME: Millis = Millis::from_secs(15);

#[derive(Debug)]
pub(super) struct Lag {
    /// The time up to which the answer is complete. `None` if a shard has no watermark yet.
    pub(super) complete_to: Option<Timestamp>,
    pub(super) warnings: Vec<String>,
}

/// The data for which an answer waits.
#[derive(Clone, Debug)]
pub(super) struct AwaitedData {
    /// The latest time in the answer.
    pub(super) requested_to: Timestamp,
    /// The core that runs the query decides whether it waits for an earlier watermark.
    pub(super) overdue_before: Timestamp,
    pub(super) not_awaited: BTreeSet<EdgeId>,
}

impl AwaitedData {
    /// Every watermark is relevant to this.
    pub(super) const ALL: Self = AwaitedData {
        requested_to: Timestamp::MAX,
        overdue_before: Timestamp::MIN,
        not_awaited: BTreeSet::new(),
    };

    pub(super) fn new(end: Timestamp, now: Timestamp, not_awaited: BTreeSet<EdgeId>) -> Self {
        let overdue_before = end.min(now - ON_TIME);
        AwaitedData { requested_to: end.min(now), overdue_before, not_awaited }
    }

    /// Returns the time up to which a shard has the data of the edges that are on time, with only
    /// the watermarks that lag. So what a core sends about a shard does not grow with the number of
    /// edges.
    pub(super) fn relevant(&self, shard: &Completeness) -> Completeness {
        let before = |time: Timestamp| {
            shard.live.iter().filter(move |(producer, watermark)| {
                *watermark < time && !self.not_awaited.contains(&producer.edge)
            })
        };
        let overdue =
            BTreeSet::from_iter(before(self.overdue_before).map(|(producer, _)| producer.edge));
        let is_awaited = |edge| !self.not_awaited.contains(&edge) && !overdue.contains(&edge);
        // Release 0.1.0 sends no `overdue_before`, and expects the watermarks of its warnings.
        let lagging_before = self.overdue_before.max(self.requested_to.saturating_sub(MAX_HOLD));
        let lagging = Vec::from_iter(before(lagging_before).copied());
        // Mostly none lags, and the default allocates nothing.
        let live = if lagging.is_empty() { Default::default() } else { lagging.into() };
        Completeness { complete_to: shard.for_awaited_edges(is_awaited), live }
    }
}

impl Lag {
    /// `shards` have only what is [relevant](AwaitedData::relevant).
    pub(super) fn of(
        shards: impl Iterator<Item = Completeness>,
        selection: &Selection,
        now: Timestamp,
        options: &Options,
    ) -> Self {
        let mut complete_to = Some(Timestamp::MAX);
        let mut overdue = BTreeMap::<EdgeId, Timestamp>::new();
        for completeness in shards {
            // `None` is less than any time.
            complete_to = complete_to.min(completeness.complete_to);
            for (producer, watermark) in completeness.live.iter() {
                let slowest = overdue.entry(producer.edge).or_insert(*watermark);
                *slowest = (*slowest).min(*watermark);
            }
        }
        let mut warnings = Vec::new();
        let Selection { tenant, matchers, end, .. } = selection;
        let recorded_from = LazyCell::new(|| (options.recorded_from)(tenant, matchers));
        let feeds = |edge, selectors: &[Vec<_>]| {
            let feed = (options.feed)(edge);
            let views = options.views_of(tenant);
            let selected =
                |matchers| FedSeries::select(&feed, tenant, matchers, &views.naming_for(matchers));
            selectors.iter().any(|matchers| !selected(matchers).is_empty())
        };
        let own = std::slice::from_ref(matchers);
        let mut unhealed = (options.unhealed)(tenant);
        for (edge, watermark) in overdue {
            if watermark < now - MAX_HOLD {
                unhealed.remove(&edge);
                if feeds(edge, recorded_from.as_deref().unwrap_or(own)) {
                    warnings.push(warning(&(options.edge_name)(edge), watermark, now.min(*end)));
                }
            } else if feeds(edge, own) {
                complete_to = complete_to.min(Some(watermark));
            }
        }
        for (edge, from) in unhealed {
            if from <= *end && feeds(edge, recorded_from.as_deref().unwrap_or_default()) {
                warnings.push(format!(
                    "edge {} was late: its data since {} is missing from this answer until the rules are evaluated again",
                    (options.edge_name)(edge),
                    rfc3339::format(from),
                ));
            }
        }
        Lag { complete_to, warnings }
    }
}

fn warning(edge: &str, watermark: Timestamp, requested_to: Timestamp) -> String {
    if watermark == Timestamp::MIN {
        return format!(
            "edge {edge} has not sent a watermark yet: its latest data may be missing from this answer"
        );
    }
    let behind_s = requested_to.saturating_since(watermark).as_secs();
    format!("edge {edge} is {behind_s} s behind: its data since then is missing from this answer")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_model::{Feed, FeedKind, Tenant};
    use tributary_proto::{BootId, ProducerId};

    use super::*;
    use crate::parse_selector;

    const NOW: Timestamp = Timestamp::from_secs(1000);
    const CALLS: &str = "llm_traces_span_metrics_calls_total";

    fn producer(edge: u8) -> ProducerId {
        ProducerId { edge: EdgeId([edge; 16]), boot: BootId([0; 8]) }
    }

    /// By how many seconds an answer for the present is moved back, and whether it has a warning,
    /// if one edge is 5 s behind, and the edge of the region `far` as much as given.
    fn lag_of(tenant: &str, selector: &str, behind_s: i64) -> (i64, bool) {
        let mut feed = Feed::default();
        let shop = Tenant::new("shop").unwrap();
        feed.add(&shop, FeedKind::Spans, &[("region", "far"), (Feed::SERVICE, "pay")]);
        feed.add(&shop, FeedKind::Samples, &[("__name__", "up"), ("job", "node")]);
        let feed = Arc::new(feed);
        let options = Options { feed: Arc::new(move |_| feed.clone()), ..Options::default() };
        let live = [
            (producer(1), NOW - Millis::from_secs(5)),
            (producer(2), NOW - Millis::from_secs(behind_s)),
        ];
        let shard = Completeness { complete_to: Some(live[1].1), live: live.into() };
        let tenant = Tenant::new(tenant).unwrap();
        let matchers = parse_selector(selector).unwrap();
        let selection = Selection { tenant, matchers, start: Timestamp::EPOCH, end: NOW };
        let relevant = AwaitedData::new(NOW, NOW, BTreeSet::new()).relevant(&shard);
        let lag = Lag::of([relevant].into_iter(), &selection, NOW, &options);
        ((NOW - lag.complete_to.unwrap()).as_secs(), !lag.warnings.is_empty())
    }

    #[test]
    fn late_edge_delays_and_warns_only_the_answers_that_it_feeds() {
        let fed = [(10, false), (40, false), (5, true)];
        let other = [(10, false), (5, false), (5, false)];
        for (tenant, selector, expected) in [
            ("shop", CALLS.to_owned(), fed),
            ("shop", format!("{CALLS}{{region=~'f.*', span_name='any'}}"), fed),
            ("shop", "up{region='any'}".into(), fed),
            ("bank", CALLS.into(), other),
            ("shop", format!("{CALLS}{{region='near'}}"), other),
            ("shop", format!("{CALLS}{{service_name!='pay'}}"), other),
            ("shop", "up{job='api'}".into(), other),
            ("shop", "down".into(), other),
        ] {
            let found = [10, 40, 70].map(|behind_s| lag_of(tenant, &selector, behind_s));
            assert_eq!(found, expected, "{tenant} {selector}");
        }
    }

    #[test]
    fn core_of_the_first_release_gets_the_watermarks_that_it_expects() {
        let at = Timestamp::from_ms;
        let live = [(producer(1), at(10)), (producer(2), at(20)), (producer(3), at(30))];
        let shard = Completeness { complete_to: Some(at(10)), live: live.into() };
        for (requested_to, lagging) in [(at(30), &[][..]), (at(30) + MAX_HOLD, &live[1..2])] {
            let not_awaited = [producer(1).edge].into();
            let awaited = AwaitedData { requested_to, not_awaited, ..AwaitedData::ALL };
            let expected = Completeness { complete_to: Some(at(20)), live: lagging.into() };
            assert_eq!(awaited.relevant(&shard), expected);
        }
        assert_eq!(AwaitedData::ALL.relevant(&shard), shard);
    }
}
