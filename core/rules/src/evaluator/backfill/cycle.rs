//! Computes rules that read their own earlier results, such as an alert with a hysteresis on
//! `ALERTS`. No range query can do that, so they run at one timestamp after the other.

use tributary_query::source::SourceError;
use tributary_query::{Error, RangeSeries, Sample, Steps};

use super::failure::Failure;
use super::rule_fill::{Draft, RuleFill, with_previous};
use crate::evaluation::{Results, is_stale};
use crate::evaluator::context::Context;

/// Computes one chunk of each rule. They have to be in the order in which they are evaluated.
pub(super) async fn compute(rules: &mut [(&mut RuleFill<'_>, Draft)]) -> Result<(), Failure> {
    let Some(start) = rules.iter().map(|(_, draft)| draft.chunk.start).min() else { return Ok(()) };
    let mut evaluations = Vec::new();
    let mut replaced = Vec::new();
    for (index, (fill, Draft { chunk, stored, wanted, .. })) in rules.iter_mut().enumerate() {
        evaluations.extend(chunk.iter().map(|time| (time, index)));
        let before = chunk.start - chunk.step;
        for (labels, points) in stored.iter().filter(|(labels, _)| !fill.is_shared(labels)) {
            replaced.push(labels);
            // Such a series needs a stale marker if it does not go on.
            if let Some(value) = points.get(&before).filter(|value| !is_stale(value)) {
                wanted.insert(labels.clone(), [(before, value.clone())].into());
            }
        }
    }
    let mut results = Results::replacing(start, replaced.into_iter());
    let mut points = 0;
    evaluations.sort_unstable();
    for (time, index) in evaluations {
        let (fill, draft) = &mut rules[index];
        let step = draft.chunk.step;
        let found = draft.querier.instant(&results, &fill.rule.query, time).await?;
        points += found.len();
        check_size(fill.context, points)?;
        let as_series = |Sample { labels, value, histogram, .. }| match histogram {
            Some(histogram) => {
                RangeSeries { labels, points: Vec::new(), histograms: vec![(time, histogram)] }
            }
            None => RangeSeries { labels, points: vec![(time, value)], histograms: Vec::new() },
        };
        let steps = with_previous(Steps { start: time, end: time, step });
        fill.add(draft, steps, found.into_iter().map(as_series).collect()).await?;
        for (labels, points) in &draft.wanted {
            match points.get(&time) {
                Some(value) => results.add(labels, time, value.clone()),
                None if points.contains_key(&(time - step)) => results.end(labels, time),
                None => {}
            }
        }
    }
    Ok(())
}

/// All rules of a cycle together may hold as many points as one query.
pub(super) fn check_size(context: &Context, points: usize) -> Result<(), Failure> {
    let limit = context.rules.options.max_points;
    if points <= limit {
        return Ok(());
    }
    let reason = format!("the rules that read each other's results have more than {limit} points");
    Err(Error::Source(SourceError::TooMuch(reason)).into())
}
