//! Series that are computed from **episodes**: a label set has a value from one time to another.
//! Nothing is stored for them, so they follow every correction.

use std::collections::BTreeMap;
use std::fmt;

use async_trait::async_trait;
use tributary_model::{Labels, METRIC_NAME, SampleValue};
use tributary_query::source::{SelectorText, Series, SourceError};
use tributary_query::{NativeColumn, Steps};
use tributary_selection::{Listing, Matcher};
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::deltas::Deltas;
use super::deployments::{calls_of_versions, find_deployments};
use super::operator::{Comparison, Operator};
use crate::context::Context;
use crate::facts::{Episode, EvaluatorMetric};
use crate::listing::ListRequest;
use crate::selector::Selector;

pub(crate) struct Episodes {
    selector: Selector,
    origin: Origin,
}

enum Origin {
    Evaluator(EvaluatorMetric),
    /// The deployments that these calls show.
    Deployments(Box<Deltas>),
}

impl Episodes {
    pub(crate) fn from_evaluator(selector: Selector, metric: EvaluatorMetric) -> Self {
        Episodes { selector, origin: Origin::Evaluator(metric) }
    }

    pub(crate) fn deployments(selector: Selector) -> Self {
        Episodes { origin: Origin::Deployments(Box::new(calls_of_versions(&selector))), selector }
    }

    /// The selected episodes that overlap a range. Their labels have the name of the metric.
    async fn selected(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Episode>, SourceError> {
        let mut episodes = match &self.origin {
            Origin::Evaluator(metric) => {
                context.shards.environment.facts.episodes(context.tenant(), *metric)
            }
            Origin::Deployments(calls) => find_deployments(calls, context, range).await?,
        };
        episodes.retain_mut(|Episode { labels, start, end, .. }| {
            labels.set(METRIC_NAME, self.selector.exact_name().unwrap_or_default());
            *start <= range.to
                && end.is_none_or(|end| end > range.from)
                && Matcher::all_match(&self.selector.matchers, labels)
        });
        Ok(episodes)
    }
}

#[async_trait]
impl Operator for Episodes {
    fn children(&self) -> Vec<&dyn Operator> {
        match &self.origin {
            Origin::Evaluator(_) => Vec::new(),
            Origin::Deployments(calls) => vec![&**calls],
        }
    }

    /// An episode has a sample at its start and at each full minute, and a stale marker at its end.
    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        let mut episodes = self.selected(context, range).await?;
        episodes.sort_by_key(|episode| episode.start);
        let mut by_labels = BTreeMap::<Labels, (Vec<Timestamp>, Vec<f64>)>::new();
        let mut points = 0;
        for Episode { labels, value, start, end } in episodes {
            let first = start.max(range.from + Millis::ONE);
            let last = end.map_or(context.now(), |end| end - Millis::ONE).min(range.to);
            if first > last {
                continue;
            }
            points += ((last - first) / Millis::MINUTE) as usize + 2;
            context.limits().check_points(points)?;
            let (times, values) = by_labels.entry(labels).or_default();
            let minutes =
                Steps { start: first.floor(Millis::MINUTE), end: last, step: Millis::MINUTE };
            times.extend((first == start).then_some(start));
            times.extend(minutes.iter().filter(|time| *time >= first && *time != start));
            values.resize(times.len(), value);
            if let Some(end) = end.filter(|end| *end <= range.to) {
                times.push(end);
                values.push(f64::from_bits(SampleValue::STALE_BITS));
            }
        }
        let series = by_labels.into_iter().map(|(labels, (times, values))| Series {
            labels,
            times: times.into(),
            values,
            natives: NativeColumn::default(),
            complete_to: None,
        });
        Ok(series.filter(|series| !series.times.is_empty()).collect())
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let mut listing = request.empty_listing();
        for episode in self.selected(context, request.range).await? {
            listing.add(&episode.labels);
        }
        Ok(listing)
    }

    /// Episodes are no counters, whatever they are found in.
    async fn has_lasting_counters(
        &self,
        _: Context<'_>,
        _: Comparison,
    ) -> Result<bool, SourceError> {
        Ok(true)
    }
}

impl fmt::Display for Episodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "episodes: {}", SelectorText(&self.selector.matchers))
    }
}
