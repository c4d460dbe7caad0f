//! The samples that a rule should have in a chunk, and what has to be written for that. No IO.

use std::collections::BTreeMap;

use tributary_model::{Labels, SampleValue};
use tributary_query::{RangeSeries, Steps};
use tributary_time::{Millis, Timestamp};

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
        let labels = rule.recorded(&computed.labels);
        let series = samples.entry(labels.clone()).or_default();
        for (time, value) in points {
            if series.insert(time, value).is_some() {
                return Err(EvaluationError::SameLabels(labels));
            }
        }
    }
    Ok(samples)
}

/// Adds a stale marker after each end of a series, and removes all that is outside the chunk.
pub(super) fn finish(points: &mut Points, chunk: Steps) {
    for time in points.keys().copied().collect::<Vec<_>>() {
        points.entry(time + chunk.step).or_insert(SampleValue::STALE);
    }
    points.retain(|time, _| (chunk.start..=chunk.end).contains(time));
}

/// Reduces the samples that a series should have to those that have to be written. Returns whether
/// the `old` ones have to be deleted first. `may_vanish` tells whether the old value of a timestamp
/// is removed if there is no new one.
pub(super) fn reconcile(
    wanted: &mut Points,
    old: &Points,
    may_vanish: impl Fn(Timestamp) -> bool,
    interval: Millis,
) -> bool {
    // Samples between the timestamps are those of another writer, such as a Prometheus with the
    // same rule.
    let is_foreign = old
        .iter()
        .any(|(time, value)| time.offset_in(interval) != Millis::ZERO && !is_stale(value));
    for (time, value) in old.iter().filter(|(time, _)| !may_vanish(**time)) {
        if wanted.get(time).is_none_or(is_stale) {
            wanted.insert(*time, value.clone());
        }
    }
    let is_right = |(time, old): (&Timestamp, &SampleValue)| match wanted
        .get(time)
        .filter(|new| !is_stale(new))
    {
        Some(new) => !is_stale(old) && is_close(old, new),
        None => is_stale(old),
    };
    let is_replaced = !is_foreign && !old.iter().all(is_right);
    wanted.retain(|time, _| is_replaced || !old.contains_key(time));
    is_replaced
}
