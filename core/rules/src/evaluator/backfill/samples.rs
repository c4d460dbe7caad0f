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

/// Reduces the samples that a series should have to those that differ from the `old` ones. A value
/// that is removed gets a stale marker in its place. `may_vanish` tells whether the old value of a
/// timestamp is removed if there is no new one.
pub(super) fn reconcile(
    wanted: &mut Points,
    old: &Points,
    may_vanish: impl Fn(Timestamp) -> bool,
    interval: Millis,
) {
    // Samples between the timestamps are those of another writer, such as a Prometheus with the
    // same rule.
    let is_foreign = old
        .iter()
        .any(|(time, value)| time.offset_in(interval) != Millis::ZERO && !is_stale(value));
    for (&time, old) in old {
        let new = wanted.remove(&time).unwrap_or(SampleValue::STALE);
        let stays = if is_stale(&new) {
            is_stale(old) || !may_vanish(time)
        } else {
            !is_stale(old) && is_close(old, &new)
        };
        if !stays && !is_foreign {
            wanted.insert(time, new);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The points at 10, 20, 30 s and so on. A digit is a value, `x` a stale marker, and `.` nothing.
    fn points(text: &str) -> Points {
        let times = (1..).map(|step| Timestamp::from_secs(10 * step));
        let marked = times.zip(text.chars()).filter(|(_, mark)| *mark != '.');
        let value =
            |mark: char| mark.to_digit(10).map_or(SampleValue::STALE, |n| f64::from(n).into());
        marked.map(|(time, mark)| (time, value(mark))).collect()
    }

    #[test]
    fn only_what_differs_is_written() {
        for (old, wanted, may_vanish, interval_s, written) in [
            ("123", "123", true, 10, "..."),
            ("1.3", "12x", true, 10, ".2x"),
            ("1x.", "423", true, 10, "423"),
            ("123x", "1x..", true, 10, ".xx."),
            ("123x", "4x..", false, 10, "4..."),
            // The sample at 10 s is that of another writer.
            ("12..", ".4.5", true, 20, "...5"),
        ] {
            let mut found = points(wanted);
            reconcile(&mut found, &points(old), |_| may_vanish, Millis::from_secs(interval_s));
            assert_eq!(found, points(written), "{old} to {wanted}");
        }
    }
}
