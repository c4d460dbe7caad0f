//! The samples that a rule should have in a chunk, and what has to be written for that. No IO.

use std::collections::BTreeMap;

use tributary_model::{Labels, SampleValue};
use tributary_query::{RangeSeries, Steps};

use crate::definition::Rule;
use crate::evaluation::{EvaluationError, Points, is_close, is_stale};

pub(super) type Samples = BTreeMap<Labels, Points>;

/// The samples that a recording rule has computed.
pub(super) fn recorded(
    rule: &Rule,
    computed: Vec<RangeSeries>,
) -> Result<Samples, EvaluationError> {
    let mut samples = Samples::new();
    for computed in computed {
        let points = computed.stored_points();
        let labels = rule.recorded(computed.labels);
        let series = samples.entry(labels.clone()).or_default();
        for (time_ms, value) in points {
            if series.insert(time_ms, value).is_some() {
                return Err(EvaluationError::SameLabels(labels));
            }
        }
    }
    Ok(samples)
}

/// Adds a stale marker after each end of a series, and removes all that is outside the chunk.
pub(super) fn finish(points: &mut Points, chunk: Steps) {
    for time_ms in points.keys().copied().collect::<Vec<_>>() {
        points.entry(time_ms + chunk.step).or_insert(SampleValue::STALE);
    }
    points.retain(|time_ms, _| (chunk.start..=chunk.end).contains(time_ms));
}

/// Reduces the samples that a series should have to those that have to be written. Returns whether
/// the `old` ones have to be deleted first. `may_vanish` tells whether the old value of a timestamp
/// is removed if there is no new one.
pub(super) fn reconcile(
    wanted: &mut Points,
    old: &Points,
    may_vanish: impl Fn(i64) -> bool,
    interval_ms: i64,
) -> bool {
    // Samples between the timestamps are those of another writer, such as a Prometheus with the
    // same rule.
    let is_foreign =
        old.iter().any(|(time_ms, value)| time_ms % interval_ms != 0 && !is_stale(value));
    for (time_ms, value) in old.iter().filter(|(time_ms, _)| !may_vanish(**time_ms)) {
        if wanted.get(time_ms).is_none_or(is_stale) {
            wanted.insert(*time_ms, value.clone());
        }
    }
    let is_right = |(time_ms, old): (&i64, &SampleValue)| match wanted
        .get(time_ms)
        .filter(|new| !is_stale(new))
    {
        Some(new) => !is_stale(old) && is_close(old, new),
        None => is_stale(old),
    };
    let is_replaced = !is_foreign && !old.iter().all(is_right);
    wanted.retain(|time_ms, _| is_replaced || !old.contains_key(time_ms));
    is_replaced
}
