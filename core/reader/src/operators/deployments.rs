//! Finds the minutes in which the versions of services have their first spans.

use std::collections::BTreeMap;

use tributary_model::{Family, Labels, METRIC_NAME, Metric};
use tributary_query::Steps;
use tributary_query::source::{Aggregation, SourceError};
use tributary_selection::Matcher;
use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::deltas::Deltas;
use crate::context::Context;
use crate::facts::Episode;
use crate::selector::Selector;

/// The label with the version of a service.
pub const VERSION: &str = "service_version";
/// The label with the environment of a service, by its present name and by its older one.
pub const ENVIRONMENTS: [&str; 2] = ["deployment_environment_name", "deployment_environment"];
/// A version is new if it had no spans in this time before, and another version had.
const NEW_AFTER: Millis = Millis::HOUR;
/// In a range of more steps, deployments are found to the hour.
const MAX_STEPS: i64 = 2000;

/// The calls of all versions that a selector of deployments needs. Its matchers on other labels,
/// such as `region`, select the spans.
pub(super) fn calls_of_versions(selector: &Selector) -> Deltas {
    let matchers = selector.matchers_without(&[METRIC_NAME, VERSION]);
    Deltas::new(Selector::for_span_metric(&selector.naming, Family::Spans, Metric::Calls, matchers))
}

/// Returns an episode of one minute for each deployment in a time range.
pub(super) async fn find_deployments(
    calls: &Deltas,
    context: Context<'_>,
    range: TimeRange,
) -> Result<Vec<Episode>, SourceError> {
    let end = range.to.min(context.now());
    let start =
        range.from.max(Timestamp::EPOCH).saturating_sub(NEW_AFTER + Millis::MINUTE).min(end);
    let step = if end - start > MAX_STEPS * Millis::MINUTE { NEW_AFTER } else { Millis::MINUTE };
    let steps = Steps { start: start.floor(step), end: end + step - Millis::ONE, step };
    context.limits().check_points(steps.count())?;
    let selector = &calls.selector;
    let selected = selector.matchers.iter().map(Matcher::name).filter(|name| *name != METRIC_NAME);
    let labels = selected.chain([&*selector.naming.service, VERSION]).chain(ENVIRONMENTS);
    let found = calls.increases(context, steps, step, Aggregation::sum_by(labels)).await?;
    let mut by_place = BTreeMap::<Labels, Vec<_>>::new();
    for version @ (labels, _) in found.labels.iter().zip(found.values.chunks(steps.count())) {
        let mut place = labels.clone();
        place.remove(VERSION);
        by_place.entry(place).or_default().push(version);
    }
    let before = (NEW_AFTER / step) as usize;
    let mut episodes = Vec::new();
    for versions in by_place.values() {
        for (labels, calls) in versions.iter().filter(|(labels, _)| labels.get(VERSION).is_some()) {
            for at in (before..calls.len()).filter(|at| calls[*at] > 0.0) {
                let had_spans =
                    |calls: &[f64]| calls[at - before..at].iter().rev().any(|calls| *calls > 0.0);
                if !had_spans(calls) && versions.iter().any(|(_, other)| had_spans(other)) {
                    let start = steps.at(at) - step;
                    let end = Some(start + Millis::MINUTE);
                    episodes.push(Episode { labels: (*labels).clone(), value: 1.0, start, end });
                }
            }
        }
    }
    Ok(episodes)
}
