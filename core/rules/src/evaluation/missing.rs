//! The data that a rule lacks, and what that means for its alerts (decision 0110).

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Labels, rfc3339};
use tributary_query::Source;
use tributary_reader::FedSeries;
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use super::alert::Alert;
use crate::definition::RuleGroup;

/// For how long after its watermark a late edge keeps alerts from firing and from being resolved.
const EDGE_HOLD: Millis = Millis::DAY;

#[derive(Clone, Debug, Default)]
pub(crate) struct MissingData {
    /// The late edges that feed the rule.
    pub(crate) edges: Vec<LateEdge>,
    /// Whether all alerts keep their state even if the rule's query no longer returns them, for
    /// example while some shards cannot be read.
    pub(crate) holds_alerts: bool,
    /// Set if the rule alerts on too little traffic, so that it lacks the series of silent services.
    pub(crate) low_test: Option<Arc<LowTest>>,
}

/// The part of an alerting rule that tests rates for being low.
#[derive(Debug)]
pub(crate) struct LowTest {
    /// The selectors whose rates are tested, directly or through recording rules.
    pub(crate) sources: Vec<Source>,
    /// The selectors of the rule's own query that lead to the `sources`.
    pub(crate) selectors: Vec<Vec<Matcher>>,
}

#[derive(Clone, Debug)]
pub(crate) struct LateEdge {
    pub(crate) name: String,
    /// Whether it stands for the Kafka sources of an edge.
    pub(crate) is_source: bool,
    /// The first time for which data is missing.
    pub(crate) watermark: Timestamp,
    /// The time from which on results no longer lack the edge, because others have taken over.
    pub(crate) until: Timestamp,
    /// How far beyond the watermark the rule's results may still reflect the edge's last data: the
    /// edge's usual lag, plus the delay of the rules in between.
    pub(crate) reach: Millis,
    /// The selectors behind the rule that may match data of this edge, each with the edge's
    /// matching series.
    pub(crate) fed: Vec<(Source, FedSeries)>,
}

impl MissingData {
    /// The names of the edges whose data is missing at a timestamp. With `alert`, only the edges
    /// that feed an alert with these labels are named.
    pub(crate) fn edge_names(&self, time: Timestamp, alert: Option<&Labels>) -> Vec<String> {
        let edges = self
            .edges
            .iter()
            .filter(|edge| (edge.watermark..edge.until).contains(&time))
            .filter(|edge| alert.is_none_or(|alert| edge.sources(alert).next().is_some()));
        edges.map(|edge| edge.name.clone()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Whether the rule's query may return this alert only because the data of a late edge is
    /// missing.
    pub(super) fn may_cause(&self, alert: &Labels, time: Timestamp) -> bool {
        self.holding(time).any(|edge| edge.sources(alert).any(|source| source.can_mislead))
    }

    /// Whether an alert that the rule no longer finds stays as it is, because data is missing. An
    /// alert that began later than the first evaluation after an edge's last data has not come from
    /// that edge.
    pub(crate) fn holds(&self, alert: &Alert, time: Timestamp, group: &RuleGroup) -> bool {
        let margin = group.interval + group.query_offset;
        let may_come_from = |edge: &LateEdge| {
            alert.active_at < edge.watermark.saturating_add(edge.reach + margin)
                && edge.sources(&alert.labels).next().is_some()
        };
        self.holds_alerts || (alert.is_firing() && self.holding(time).any(may_come_from))
    }

    /// The warning for an alerting rule that says which edge holds its alerts, and how that ends.
    pub(super) fn warning(&self, time: Timestamp) -> Option<String> {
        let LateEdge { name, is_source, watermark, .. } =
            self.holding(time).min_by_key(|edge| edge.watermark)?;
        let (kind, end) = if *is_source {
            (
                "source",
                "when it has read what its topics have, or when it is removed from the configuration of its edge",
            )
        } else {
            (
                "edge",
                "when it is back, when other edges have taken over its traffic, or when an operator runs 'tributary ctl edge remove'",
            )
        };
        Some(format!(
            "the data of the {kind} {name} is missing since {}, so the alerts that it feeds do not resolve, and do not fire for too little traffic: this ends {end}",
            rfc3339::format(*watermark)
        ))
    }

    fn holding(&self, time: Timestamp) -> impl Iterator<Item = &LateEdge> {
        let period = time - EDGE_HOLD..=time;
        self.edges.iter().filter(move |edge| period.contains(&edge.watermark) && time < edge.until)
    }
}

impl LateEdge {
    /// The selectors behind the rule through which this edge's data may contribute to an alert with
    /// these labels.
    fn sources<'a>(&'a self, alert: &'a Labels) -> impl Iterator<Item = &'a Source> {
        let fed = self.fed.iter().filter(|(source, series)| {
            source.shared_labels(alert).all(|(name, value)| series.may_have(name, value))
        });
        fed.map(|(source, _)| source)
    }
}
