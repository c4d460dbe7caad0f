//! From which selectors the results of a tenant's rules come, also through other rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Feed, FeedKind, Labels, METRIC_NAME, Tenant};
use tributary_query::{Lineage, Source};
use tributary_reader::{FedSeries, Selector, Views};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;

use super::incidents::INCIDENTS;
use super::scheduled_group::ScheduledGroup;
use crate::definition::{ALERT_NAME, ALERT_STATE, Rule};
use crate::evaluation::LowTest;
use crate::slo::THRESHOLD_METRIC;

/// The most bytes of lineages that are copied for a tenant's own rules. Along a chain of rules, they
/// grow with each link. Further rules count as reading all series of the tenant.
const MAX_COPIED_BYTES: usize = 32 << 20;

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
    low_test: Option<Arc<LowTest>>,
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
        let mut own_bytes = MAX_COPIED_BYTES;
        let mut built_in_bytes = usize::MAX;
        for scheduled in groups.iter().chain(groups) {
            let left = if scheduled.is_built_in() { &mut built_in_bytes } else { &mut own_bytes };
            for rule in &scheduled.group.rules {
                let lineage = lineages.analyse(scheduled, rule, left);
                lineages.rules.insert(scheduled.id_of(rule), lineage);
            }
        }
        lineages
    }

    /// If `selector` reads series that the evaluator provides, such as the results of rules,
    /// returns the selectors from which those are computed. `None` for any other series.
    pub(crate) fn for_selector(&self, selector: &[Matcher]) -> Option<Lineage> {
        let mut left_bytes = MAX_COPIED_BYTES;
        self.combined(selector, self.writers_of(selector), &mut left_bytes)
    }

    /// Combines the lineages of the `writers` whose results a selector reads, and subtracts the
    /// bytes that it copies from `left_bytes`.
    fn combined<'a>(
        &self,
        selector: &[Matcher],
        writers: impl Iterator<Item = (&'a ScheduledGroup, &'a Rule)>,
        left_bytes: &mut usize,
    ) -> Option<Lineage> {
        if metric_of(selector).is_some_and(|metric| [THRESHOLD_METRIC, INCIDENTS].contains(&metric))
        {
            return Some(Lineage::default());
        }
        let mut all = Vec::new();
        for (writer, rule) in writers {
            if *left_bytes == 0 {
                return Some(Lineage::unknown());
            }
            let known = self.rules.get(&writer.id_of(rule));
            let own = known.map(|known| known.lineage.clone().selected_by(selector));
            let mut own = own.unwrap_or_default();
            let label_bytes = rule.labels.iter().map(|(name, value)| name.len() + value.len());
            let copied_bytes = own.sources.len() * label_bytes.sum::<usize>();
            if rule.alerting.is_none() && copied_bytes <= *left_bytes {
                own = own.with_recorded_labels(&rule.labels);
            }
            *left_bytes = left_bytes.saturating_sub(own.bytes());
            all.push(own);
        }
        (!all.is_empty()).then(|| Lineage::union_of(all))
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

    /// Whether the results of the rule `id` may depend on samples that clients have sent. That is
    /// assumed of a rule that no longer exists.
    pub(crate) fn reads_samples(&self, id: u64, views: &Views) -> bool {
        let Some(rule) = self.rules.get(&id) else { return true };
        rule.lineage.sources.iter().any(|Source { matchers, .. }| {
            metric_of(matchers).is_none() || !Selector::new(matchers, views).reads_spans()
        })
    }

    /// How far the results of other rules that the rule `id` reads can lag behind the raw data,
    /// because of those rules' intervals. `None` if it reads no results of rules.
    pub(crate) fn input_delay(&self, id: u64) -> Option<Millis> {
        self.rules.get(&id)?.input_delay
    }

    /// The part of the rule `id` that alerts on too little traffic, if it has one.
    pub(crate) fn low_test(&self, id: u64) -> Option<Arc<LowTest>> {
        self.rules.get(&id)?.low_test.clone()
    }

    /// Whether a series of this metric may be the result of a rule.
    pub(crate) fn is_written_by_a_rule(&self, metric: &str, series: &Labels) -> bool {
        let mut writers = self.writers.get(metric).into_iter().flatten();
        writers.any(|(writer, index)| writer.group.rules[*index].may_write(series))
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

    fn analyse(
        &self,
        scheduled: &ScheduledGroup,
        rule: &Rule,
        left_bytes: &mut usize,
    ) -> RuleLineage {
        let mut input_delay = None;
        // Each selector of the query, with the lineage of the rules whose results it reads.
        let mut read = Vec::new();
        let lineage = Lineage::from_query(&rule.query, &mut |selector| {
            let writers = self.writers_of(selector);
            let writers =
                writers.filter(|(writer, _)| writer.is_built_in() || !scheduled.is_built_in());
            let writers: Vec<_> = writers.collect();
            let delays = writers.iter().map(|(writer, input)| {
                let own =
                    if writer.key == scheduled.key { Millis::ZERO } else { writer.group.interval };
                own + self.input_delay(writer.id_of(input)).unwrap_or(Millis::ZERO)
            });
            input_delay = input_delay.max(delays.max());
            let recorded = self.combined(selector, writers.into_iter(), left_bytes);
            read.push((selector.to_vec(), recorded.clone()));
            recorded
        });
        // Such a rule fails whenever it is evaluated.
        let lineage = lineage.unwrap_or_default();
        let is_copied = |name: &str, value: &str| {
            rule.alerting.is_some() && value.replace(' ', "") == format!("{{{{$labels.{name}}}}}")
        };
        let own_labels = rule.labels.iter().filter(|(name, value)| !is_copied(name, value));
        let own_labels = own_labels.map(|(name, _)| name.as_str()).chain([ALERT_NAME, ALERT_STATE]);
        let is_affordable = *left_bytes > 0 || input_delay.is_none();
        let lineage = if is_affordable { lineage } else { Lineage::unknown() };
        let lineage = lineage.without_labels(own_labels);
        let low_test = low_test(rule, &lineage, read).map(Arc::new);
        // Another rule cannot tell why a result of this one has ended.
        RuleLineage { lineage: lineage.untested(), input_delay, low_test }
    }
}

/// `read` has each selector of the rule's query, with the lineage of the results that it reads.
fn low_test(
    rule: &Rule,
    lineage: &Lineage,
    mut read: Vec<(Vec<Matcher>, Option<Lineage>)>,
) -> Option<LowTest> {
    let tested = lineage.sources.iter().filter(|source| source.is_tested_for_being_low);
    let sources: Vec<_> = tested.cloned().collect();
    if rule.alerting.is_none() || sources.is_empty() {
        return None;
    }
    let is_tested = |matchers: &[Matcher]| sources.iter().any(|source| source.matchers == matchers);
    read.retain(|(selector, recorded)| match recorded {
        Some(recorded) => recorded.sources.iter().any(|source| is_tested(&source.matchers)),
        None => is_tested(selector),
    });
    let selectors = read.into_iter().map(|(selector, _)| selector).collect();
    Some(LowTest { sources, selectors })
}

fn metric_of(selector: &[Matcher]) -> Option<&str> {
    let is_name =
        |matcher: &&Matcher| matcher.name() == METRIC_NAME && matcher.op() == MatchOp::Equal;
    selector.iter().find(is_name).map(Matcher::value)
}
