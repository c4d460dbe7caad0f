//! Rule files in the format of Prometheus 3.

mod file;
mod ruler;
mod yaml;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};
use tributary_model::{Labels, METRIC_NAME};
use tributary_query::ParsedQuery;
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

pub use self::file::{InvalidFile, parse_file};
pub(crate) use self::file::{is_plain_file, parse_within};
pub use self::ruler::RulerGroup;
pub use self::yaml::YamlError;
pub(crate) use self::yaml::read_yaml;
use crate::template::Template;

/// The name of the metric that alerting rules write for each pending or firing alert.
pub(crate) const ALERTS: &str = "ALERTS";
pub(crate) const ALERTS_FOR_STATE: &str = "ALERTS_FOR_STATE";
pub(crate) const ALERT_NAME: &str = "alertname";
pub(crate) const ALERT_STATE: &str = "alertstate";

/// Rules that are evaluated in order, at each multiple of an interval.
pub struct RuleGroup {
    pub name: String,
    pub interval: Millis,
    /// How long after each timestamp the rule group is evaluated for it.
    pub query_offset: Millis,
    /// The number of series or alerts above which a rule fails. Zero means no limit.
    pub limit: usize,
    /// Whether the edges that keep a local copy evaluate the rule group too.
    pub on_edges: bool,
    pub rules: Vec<Rule>,
    /// Whether the rule group's alerts only show in the API, and are not sent.
    pub is_silent: bool,
}

pub struct Rule {
    /// The name of the recorded metric, or of the alert.
    pub name: String,
    pub query: String,
    /// The rule's labels, merged with those of its rule group. An empty value removes a label.
    pub labels: BTreeMap<String, String>,
    /// The settings of an alerting rule. `None` for a recording rule.
    pub alerting: Option<Alerting>,
    /// Identifies the rule within its rule group, also after its query or its position has changed.
    pub(crate) id: u64,
    pub(crate) selectors: Vec<Vec<Matcher>>,
    /// The parsed query, which is cached only for the built-in SLO rules, since many tenants share
    /// them.
    pub(crate) parsed: Option<ParsedQuery>,
}

pub struct Alerting {
    /// How long an alert stays pending before it fires: the rule's field `for`.
    pub pending: Millis,
    pub keep_firing: Millis,
    pub annotations: Vec<(String, Arc<Template>)>,
    pub(crate) labels: Vec<(String, Arc<Template>)>,
}

impl RuleGroup {
    /// The latest timestamp of the rule group, a multiple of its interval, at or before `time`.
    pub(crate) fn timestamp_at(&self, time: Timestamp) -> Timestamp {
        time.floor(self.interval)
    }

    pub(crate) fn has_recording_rules(&self) -> bool {
        self.rules.iter().any(|rule| rule.alerting.is_none())
    }

    /// The rule group as a rule file has it, with only these of its rules.
    pub(crate) fn to_json<'a>(&self, rules: impl IntoIterator<Item = &'a Rule>) -> Value {
        json!({
            "name": self.name,
            "interval": format!("{}ms", self.interval.as_ms()),
            "query_offset": format!("{}ms", self.query_offset.as_ms()),
            "limit": self.limit,
            "rules": rules.into_iter().map(Rule::to_json).collect::<Vec<_>>(),
        })
    }
}

impl Rule {
    /// The names of the metrics that the rule writes.
    pub(crate) fn metrics(&self) -> Vec<&str> {
        if self.alerting.is_some() { vec![ALERTS, ALERTS_FOR_STATE] } else { vec![&self.name] }
    }

    /// Whether a selector may select series that the rule writes.
    pub(crate) fn may_match(&self, selector: &[Matcher]) -> bool {
        selector.iter().all(|matcher| match (matcher.name(), &self.alerting) {
            (METRIC_NAME, _) => self.metrics().iter().any(|metric| matcher.matches(metric)),
            (ALERT_NAME, Some(_)) => matcher.matches(&self.name),
            (name, None) => self.labels.get(name).is_none_or(|value| matcher.matches(value)),
            (_, Some(_)) => true,
        })
    }

    /// The selectors of the rule's query that have a matcher on the name of the metric.
    pub(crate) fn selectors_with_name(&self) -> impl Iterator<Item = &[Matcher]> {
        let selectors = self.selectors.iter().map(Vec::as_slice);
        selectors.filter(|selector| selector.iter().any(|matcher| matcher.name() == METRIC_NAME))
    }

    /// Whether the rule's templates may call `query`, which can read any series.
    pub(crate) fn may_query_in_templates(&self) -> bool {
        let alerting = self.alerting.iter();
        let mut all = alerting.flat_map(|rule| rule.labels.iter().chain(&rule.annotations));
        all.any(|(_, template)| template.has_actions() && template.text().contains("query"))
    }

    /// Whether the rule may write a series.
    pub(crate) fn may_write(&self, series: &Labels) -> bool {
        let has = |(name, value): (&str, &str)| series.get(name).unwrap_or_default() == value;
        self.metrics().iter().any(|metric| has((METRIC_NAME, metric)))
            && self.fixed_labels().all(has)
    }

    /// The labels that all series of the rule have besides their name.
    pub(crate) fn fixed_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let alert_name = self.alerting.as_ref().map(|_| (ALERT_NAME, &*self.name));
        let is_fixed = move |(name, value): &(&str, &str)| {
            alert_name.is_none()
                || !(value.contains("{{") || [ALERT_NAME, ALERT_STATE].contains(name))
        };
        let labels = self.labels.iter().map(|(name, value)| (&**name, &**value));
        labels.filter(is_fixed).chain(alert_name)
    }

    /// The labels under which a recording rule writes a series of its result.
    pub(crate) fn recorded(&self, labels: &Labels) -> Labels {
        let own = self.labels.iter().map(|(name, value)| (&**name, &**value));
        with_labels(labels, own.chain([(METRIC_NAME, &*self.name)]))
    }

    fn to_json(&self) -> Value {
        let Rule { name, query, labels, alerting, .. } = self;
        let Some(alerting) = alerting else {
            return json!({ "record": name, "expr": query, "labels": labels });
        };
        let annotations = alerting.annotations.iter().map(|(name, text)| (name, text.text()));
        json!({
            "alert": name,
            "expr": query,
            "for": format!("{}ms", alerting.pending.as_ms()),
            "keep_firing_for": format!("{}ms", alerting.keep_firing.as_ms()),
            "labels": labels,
            "annotations": annotations.collect::<BTreeMap<_, _>>(),
        })
    }
}

/// Returns `labels` after `changes` were set, of which an empty value removes a label. Setting
/// thousands of them one by one would take quadratic time.
pub(crate) fn with_labels<'a>(
    labels: &'a Labels,
    changes: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Labels {
    let mut all: BTreeMap<_, _> = labels.iter().collect();
    all.extend(changes);
    Labels::from_pairs(all)
}
