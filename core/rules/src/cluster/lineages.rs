//! From which selectors the results of a tenant's rules come, also through other rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Feed, FeedKind, METRIC_NAME, Tenant};
use tributary_query::{Lineage, Source};
use tributary_reader::{FedSeries, Selector, Views};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;

use super::incidents::INCIDENTS;
use super::scheduled_group::ScheduledGroup;
use crate::definition::{ALERT_NAME, ALERT_STATE, Rule};
use crate::slo::THRESHOLD_METRIC;

pub(crate) struct Lineages {
    tenant: Tenant,
    /// The lineage of each rule, by [`ScheduledGroup::id_of`].
    rules: BTreeMap<u64, RuleLineage>,
    /// The rules that write each metric, as their rule group and their index in it.
    writers: BTreeMap<String, Vec<(Arc<ScheduledGroup>, usize)>>,
}

struct RuleLineage {
    /// The selectors from which the rule's series or alerts come, directly or through other rules.
    lineage: Lineage,
    /// How far the results of other rules that this rule reads can lag behind the raw data, because
    /// of those rules' intervals. `None` if it reads no results of rules.
    input_delay: Option<Millis>,
}

impl Lineages {
    /// Works out from which selectors the results of each of a tenant's rules come. Each of the
    /// `groups` has to come after those whose results it waits for.
    pub(super) fn new(tenant: &Tenant, groups: &[&Arc<ScheduledGroup>]) -> Self {
        let mut lineages =
            Lineages { tenant: tenant.clone(), rules: BTreeMap::new(), writers: BTreeMap::new() };
        // The cluster's own alerts are about late edges, among other things.
        if tenant.is_system() {
            return lineages;
        }
        for &scheduled in groups {
            for (index, rule) in scheduled.group.rules.iter().enumerate() {
                for metric in rule.metrics() {
                    lineages
                        .writers
                        .entry(metric.into())
                        .or_default()
                        .push((Arc::clone(scheduled), index));
                }
            }
        }
        // The second round is for rules that read the results of later ones.
        for scheduled in groups.iter().chain(groups) {
            for rule in &scheduled.group.rules {
                lineages.rules.insert(scheduled.id_of(rule), lineages.analyse(scheduled, rule));
            }
        }
        lineages
    }

    /// If `selector` reads series that the evaluator provides, such as the results of rules,
    /// returns the selectors from which those are computed. `None` for any other series.
    pub(crate) fn for_selector(&self, selector: &[Matcher]) -> Option<Lineage> {
        if metric_of(selector).is_some_and(|metric| [THRESHOLD_METRIC, INCIDENTS].contains(&metric))
        {
            return Some(Lineage::default());
        }
        let lineages = self.writers_of(selector).map(|(writer, rule)| {
            let known = self.rules.get(&writer.id_of(rule));
            known.map(|known| known.lineage.clone().selected_by(selector)).unwrap_or_default()
        });
        lineages.reduce(Lineage::union)
    }

    /// Returns the selectors behind the rule `id` that may match data of an edge, each with the
    /// matching series from the edge's `feed`.
    pub(crate) fn fed(&self, id: u64, feed: &Feed, views: &Views) -> Vec<(Source, FedSeries)> {
        let mut fed = Vec::new();
        for source in self.rules.get(&id).into_iter().flat_map(|rule| &rule.lineage.sources) {
            let selector = Selector::new(&source.matchers, views);
            let series = FedSeries::select(feed, &self.tenant, &selector);
            // Otherwise an edge of release 0.1.0 would hold every alert on samples of every tenant.
            let is_known =
                |series: &FedSeries| series.kind == FeedKind::Spans || feed.max_lag.is_some();
            fed.extend(series.into_iter().filter(is_known).map(|series| (source.clone(), series)));
        }
        fed
    }

    /// How far the results of other rules that the rule `id` reads can lag behind the raw data,
    /// because of those rules' intervals. `None` if it reads no results of rules.
    pub(crate) fn input_delay(&self, id: u64) -> Option<Millis> {
        self.rules.get(&id)?.input_delay
    }

    fn writers_of<'a>(
        &'a self,
        selector: &'a [Matcher],
    ) -> impl Iterator<Item = (&'a ScheduledGroup, &'a Rule)> {
        let writers = metric_of(selector).and_then(|metric| self.writers.get(metric));
        let writers = writers.into_iter().flatten();
        let rules = writers.map(|(writer, index)| (&**writer, &writer.group.rules[*index]));
        rules.filter(|(_, rule)| rule.may_match(selector))
    }

    fn analyse(&self, scheduled: &ScheduledGroup, rule: &Rule) -> RuleLineage {
        let mut input_delay = None;
        let lineage = Lineage::from_query(&rule.query, &mut |selector| {
            let delays = self.writers_of(selector).map(|(writer, input)| {
                let own =
                    if writer.key == scheduled.key { Millis::ZERO } else { writer.group.interval };
                own + self.input_delay(writer.id_of(input)).unwrap_or(Millis::ZERO)
            });
            input_delay = input_delay.max(delays.max());
            self.for_selector(selector)
        });
        // Such a rule fails whenever it is evaluated.
        let lineage = lineage.unwrap_or_default();
        let own_labels = rule.labels.keys().map(String::as_str).chain([ALERT_NAME, ALERT_STATE]);
        RuleLineage { lineage: lineage.without_labels(own_labels), input_delay }
    }
}

fn metric_of(selector: &[Matcher]) -> Option<&str> {
    let is_name =
        |matcher: &&Matcher| matcher.name() == METRIC_NAME && matcher.op() == MatchOp::Equal;
    selector.iter().find(is_name).map(Matcher::value)
}
