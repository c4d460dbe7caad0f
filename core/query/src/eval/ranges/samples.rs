//! The series of a selector, prepared for the operators.

use std::collections::HashMap;
use std::sync::Arc;

use tributary_model::{Labels, SampleValue};
use tributary_time::Timestamp;

use crate::annotations::Annotations;
use crate::error::Error;
use crate::native_column::NativeColumn;
use crate::source::{MAX_HOLD, Series};

#[derive(Clone, Debug)]
pub(crate) struct Samples {
    pub(crate) labels: Labels,
    pub(crate) times: Arc<[Timestamp]>,
    pub(crate) values: Vec<f64>,
    pub(crate) natives: NativeColumn,
    pub(crate) complete_to: Option<Timestamp>,
}

/// Checks the series that a source returned, and sorts them by labels, so that results do not
/// depend on the source's order. If a span metric and a series of stored samples have the same
/// labels, only the span metric is kept.
pub(crate) fn prepare(
    series: Vec<Series>,
    ignore_completeness: bool,
    notes: &mut Annotations,
) -> Result<Vec<Samples>, Error> {
    let mut prepared = Vec::with_capacity(series.len());
    for Series { labels, times, values, natives, complete_to } in series {
        if values.len() != times.len() {
            return Err(Error::Internal(format!(
                "series {labels} has {} times and {} values",
                times.len(),
                values.len()
            )));
        }
        prepared.push(Samples { labels, times, values, natives, complete_to });
    }
    let is_stored = |series: &Samples| series.complete_to.is_none();
    prepared.sort_by(|a, b| a.labels.cmp(&b.labels).then_with(|| is_stored(a).cmp(&is_stored(b))));
    prepared.dedup_by(|next, first| {
        let is_hidden = next.labels == first.labels && is_stored(next) && !is_stored(first);
        if is_hidden {
            notes.hidden_series(&next.labels);
        }
        is_hidden
    });
    if ignore_completeness {
        for series in &mut prepared {
            if series.complete_to.is_some() {
                series.complete_to = Some(Timestamp::MAX);
            }
        }
    }
    match prepared.windows(2).find(|pair| pair[0].labels == pair[1].labels) {
        Some(pair) => {
            Err(Error::Internal(format!("the source returned series {} twice", pair[0].labels)))
        }
        None => Ok(prepared),
    }
}

impl Samples {
    /// The time at which to evaluate the series for `time`. If the series is not complete up to
    /// `time`, this is the time up to which it is, but at most [`MAX_HOLD`] earlier.
    pub(crate) fn as_of(complete_to: Option<Timestamp>, time: Timestamp) -> Timestamp {
        match complete_to {
            Some(complete) if time > complete => complete.max(time - MAX_HOLD),
            _ => time,
        }
    }

    pub(crate) fn has_stale_markers(&self) -> bool {
        self.values.iter().any(|&value| is_stale(value))
    }

    pub(crate) fn without_stale_markers(&self) -> Samples {
        let kept = self.times.iter().zip(&self.values).filter(|&(_, &value)| !is_stale(value));
        let (times, values): (Vec<_>, Vec<_>) = kept.map(|(&t, &v)| (t, v)).unzip();
        let natives =
            self.natives.select((0..self.values.len()).filter(|at| !is_stale(self.values[*at])));
        Samples { labels: self.labels.clone(), times: times.into(), values, natives, ..*self }
    }
}

pub fn is_stale(value: f64) -> bool {
    value.to_bits() == SampleValue::STALE_BITS
}

/// The indexes of the series, ordered so that those with the same timestamps are adjacent. What
/// depends only on timestamps is then computed once for all of them.
pub(crate) fn by_shared_times(series: &[Samples]) -> Vec<usize> {
    let mut seen = HashMap::new();
    let first_sharing = |(index, series): (usize, &Samples)| {
        // Most stored series have timestamps of their own.
        if Arc::strong_count(&series.times) == 1 {
            return index;
        }
        *seen.entry((series.times.as_ptr(), series.complete_to)).or_insert(index)
    };
    let classes: Vec<_> = series.iter().enumerate().map(first_sharing).collect();
    let mut indexes: Vec<usize> = (0..series.len()).collect();
    indexes.sort_by_key(|&index| classes[index]);
    indexes
}

/// Whether two series have the same timestamps and the same complete time.
pub(crate) fn shares_times(a: &Samples, b: &Samples) -> bool {
    Arc::ptr_eq(&a.times, &b.times) && a.complete_to == b.complete_to
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn series(job: &str, times: Arc<[Timestamp]>, values: Vec<f64>) -> Series {
        let labels = Labels::from_pairs([("job", job)]);
        Series { labels, times, values, natives: NativeColumn::default(), complete_to: Some(at(7)) }
    }

    #[test]
    fn an_incomplete_series_only_complete_for_a_minute_at_most() {
        assert_eq!(Samples::as_of(None, at(100_000)), at(100_000));
        assert_eq!(Samples::as_of(Some(at(90_000)), at(80_000)), at(80_000));
        assert_eq!(Samples::as_of(Some(at(90_000)), at(100_000)), at(90_000));
        assert_eq!(Samples::as_of(Some(at(10_000)), at(100_000)), at(40_000));
    }

    #[test]
    fn series_are_sorted_and_duplicates_are_rejected() {
        let times: Arc<[Timestamp]> = vec![at(1)].into();
        let for_job = |job| series(job, times.clone(), vec![1.0]);
        let mut notes = Annotations::default();
        let prepared =
            prepare(vec![for_job("b"), for_job("a")], true, &mut notes).expect("distinct");
        assert_eq!(prepared[0].labels.get("job"), Some("a"));
        assert_eq!(prepared[0].complete_to, Some(Timestamp::MAX));
        assert!(matches!(
            prepare(vec![for_job("a"), for_job("a")], false, &mut notes),
            Err(Error::Internal(_))
        ));
        assert!(prepare(vec![series("a", times, vec![])], false, &mut notes).is_err());
    }

    #[test]
    fn span_metric_hides_stored_samples_with_its_labels() {
        let times: Arc<[Timestamp]> = vec![at(1)].into();
        let span_metric = series("a", times.clone(), vec![1.0]);
        let stored = Series { complete_to: None, ..series("a", times, vec![2.0]) };
        let mut notes = Annotations::default();
        let prepared = prepare(vec![stored, span_metric], true, &mut notes).expect("allowed");
        assert_eq!((prepared.len(), &prepared[0].values), (1, &vec![1.0]));
        assert_eq!(notes.into_parts().0.len(), 1);
    }

    #[test]
    fn series_with_the_same_times_are_adjacent() {
        let x: Arc<[Timestamp]> = vec![at(1)].into();
        let y: Arc<[Timestamp]> = vec![at(1)].into();
        let input = [("a", &x), ("b", &y), ("c", &x), ("d", &y)];
        let input = input.map(|(job, times)| series(job, times.clone(), vec![0.0]));
        let prepared = prepare(input.into(), false, &mut Annotations::default()).expect("distinct");
        assert_eq!(by_shared_times(&prepared), [0, 2, 1, 3]);
    }
}
