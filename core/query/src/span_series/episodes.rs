//! Series that are computed from **episodes**: a label set has a value from one time to another.
//! Nothing is stored for them, so they follow every correction. Only a selector that has their exact
//! name gets them.
//!
//! The deployments are found here, and the core provides the other episodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Family, Labels, METRIC_NAME, Metric, SampleValue, Tenant};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use super::SpanSeries;
use super::sums::exact_name;
use crate::native_column::NativeColumn;
use crate::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, Selection, Series,
    SourceError,
};
use crate::steps::Steps;

/// It is 1 in the minute in which a version of a service has its first spans.
const DEPLOYMENTS: &str = "DEPLOYMENTS";
/// The label with the version of a service.
pub const VERSION: &str = "service_version";
/// The label with the environment of a service, by its present name and by its older one.
pub const ENVIRONMENTS: [&str; 2] = ["deployment_environment_name", "deployment_environment"];
/// A version is new if it had no spans in this time before, and another version had.
const NEW_AFTER: Millis = Millis::HOUR;
/// In a range of more steps, deployments are found to the hour.
const MAX_STEPS: i64 = 2000;

#[derive(Clone, Debug, PartialEq)]
pub struct Episode {
    /// They lack the name of the metric.
    pub labels: Labels,
    pub value: f64,
    pub start: Timestamp,
    /// `None` while it goes on.
    pub end: Option<Timestamp>,
}

/// For the name of each metric, the function that returns a tenant's episodes. No two of them have
/// the same labels.
pub type EpisodeSources =
    BTreeMap<&'static str, Arc<dyn Fn(&Tenant) -> Vec<Episode> + Send + Sync>>;

impl SpanSeries {
    pub(super) fn selects_episodes(&self, matchers: &[Matcher]) -> bool {
        exact_name(matchers)
            .is_some_and(|name| name == DEPLOYMENTS || self.options.episodes.contains_key(name))
    }

    /// The episodes that overlap the range. Their labels have the name of the metric.
    pub(super) async fn selected_episodes(
        &self,
        selection: &Selection,
    ) -> Result<Vec<Episode>, SourceError> {
        let Some(name) = exact_name(&selection.matchers) else { return Ok(Vec::new()) };
        let mut episodes = match self.options.episodes.get(name) {
            Some(source) => source(&selection.tenant),
            None if name == DEPLOYMENTS => Box::pin(self.deployments(selection)).await?,
            None => return Ok(Vec::new()),
        };
        episodes.retain_mut(|Episode { labels, start, end, .. }| {
            labels.set(METRIC_NAME, name);
            *start <= selection.end
                && end.is_none_or(|end| end > selection.start)
                && Matcher::all_match(&selection.matchers, labels)
        });
        Ok(episodes)
    }

    /// An episode has a sample at its start and at each full minute, and a stale marker at its end.
    pub(super) async fn read_episodes(
        &self,
        selection: &Selection,
    ) -> Result<Vec<Series>, SourceError> {
        let mut episodes = self.selected_episodes(selection).await?;
        episodes.sort_by_key(|episode| episode.start);
        let mut by_labels = BTreeMap::<Labels, (Vec<Timestamp>, Vec<f64>)>::new();
        let mut points = 0;
        for Episode { labels, value, start, end } in episodes {
            let first = start.max(selection.start + Millis::ONE);
            let last = end.map_or(self.clock.now(), |end| end - Millis::ONE).min(selection.end);
            if first > last {
                continue;
            }
            points += ((last - first) / Millis::MINUTE) as usize + 2;
            self.options.check_points(points)?;
            let (times, values) = by_labels.entry(labels).or_default();
            let minutes =
                Steps { start: first.floor(Millis::MINUTE), end: last, step: Millis::MINUTE };
            times.extend((first == start).then_some(start));
            times.extend(minutes.iter().filter(|time| *time >= first && *time != start));
            values.resize(times.len(), value);
            if let Some(end) = end.filter(|end| *end <= selection.end) {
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

    /// Reads the label sets of the selected services. Matchers on other labels, such as `region`,
    /// select the spans.
    async fn deployments(&self, selection: &Selection) -> Result<Vec<Episode>, SourceError> {
        let naming = &self.options.naming;
        let end = selection.end.min(self.clock.now());
        let start = selection
            .start
            .max(Timestamp::EPOCH)
            .saturating_sub(NEW_AFTER + Millis::MINUTE)
            .min(end);
        let step =
            if end - start > MAX_STEPS * Millis::MINUTE { NEW_AFTER } else { Millis::MINUTE };
        let steps = Steps { start: start.floor(step), end: end + step - Millis::ONE, step };
        self.options.check_points(steps.count())?;
        let is_of_spans = |matcher: &&Matcher| ![METRIC_NAME, VERSION].contains(&matcher.name());
        let mut matchers = Vec::from_iter(selection.matchers.iter().filter(is_of_spans).cloned());
        let selected = matchers.iter().map(|matcher| matcher.name().to_owned());
        let mut by = Vec::from_iter(
            selected
                .chain([&*naming.service, VERSION].into_iter().chain(ENVIRONMENTS).map(Into::into)),
        );
        by.sort();
        by.dedup();
        matchers.extend(Matcher::new(
            METRIC_NAME,
            MatchOp::Equal,
            naming.metric(&Family::Spans, Metric::Calls),
        ));
        let request = AggregateRequest {
            tenant: selection.tenant.clone(),
            matchers,
            steps,
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range: step },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(by) }),
            only_complete: false,
        };
        let found = self.read_aggregate(&request, None).await?;
        let mut by_place = BTreeMap::<Labels, Vec<_>>::new();
        for version @ (labels, _) in found.labels.iter().zip(found.values.chunks(steps.count())) {
            let mut place = labels.clone();
            place.remove(VERSION);
            by_place.entry(place).or_default().push(version);
        }
        let before = (NEW_AFTER / step) as usize;
        let mut episodes = Vec::new();
        for versions in by_place.values() {
            for (labels, calls) in
                versions.iter().filter(|(labels, _)| labels.get(VERSION).is_some())
            {
                for at in (before..calls.len()).filter(|at| calls[*at] > 0.0) {
                    let had_spans = |calls: &[f64]| {
                        calls[at - before..at].iter().rev().any(|calls| *calls > 0.0)
                    };
                    if !had_spans(calls) && versions.iter().any(|(_, other)| had_spans(other)) {
                        let start = steps.at(at) - step;
                        let end = Some(start + Millis::MINUTE);
                        episodes.push(Episode {
                            labels: (*labels).clone(),
                            value: 1.0,
                            start,
                            end,
                        });
                    }
                }
            }
        }
        Ok(episodes)
    }
}
