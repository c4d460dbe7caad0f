//! `topk` and `bottomk`. At each evaluation time, only the series with the highest or lowest values
//! keep theirs.

use std::cmp::Ordering;
use std::collections::HashMap;

use super::frame::Frame;
use super::key::KeyOf;
use super::operator::{Operand, Operator};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::plan::KeptFirst;
use crate::source::Grouping;

pub(crate) struct Top {
    input: Frame,
    /// The number of series to keep, for each evaluation time.
    counts: Vec<usize>,
    kept_first: KeptFirst,
    /// The rows of each group, sorted by labels.
    groups: Vec<Vec<usize>>,
    /// The values of the current group at the current evaluation time.
    present: Vec<Candidate>,
}

/// The value of one series at one step, which `topk` or `bottomk` may keep.
struct Candidate {
    value: f64,
    /// The position of the series in its group, which is sorted by labels.
    position: usize,
    row: usize,
}

impl Top {
    pub(crate) fn new(
        input: Frame,
        counts: Vec<f64>,
        kept_first: KeptFirst,
        grouping: &Grouping,
    ) -> Result<Self, Error> {
        let invalid = counts.iter().find(|count| count.is_nan() || **count >= i64::MAX as f64);
        if invalid.is_some_and(|count| count.is_nan()) {
            return Err(Error::Function("Parameter value is NaN".into()));
        }
        if let Some(count) = invalid {
            return Err(Error::CountOverflows(*count));
        }
        let rule = KeyOf::from(grouping);
        let mut groups = HashMap::<_, Vec<usize>>::new();
        for (row, labels) in input.labels.iter().enumerate() {
            groups.entry(rule.key(labels)).or_default().push(row);
        }
        let mut groups: Vec<_> = groups.into_values().collect();
        for rows in &mut groups {
            rows.sort_by_key(|row| &input.labels[*row]);
        }
        let counts = counts.into_iter().map(|count| count as usize).collect();
        Ok(Top { input, counts, kept_first, groups, present: Vec::new() })
    }
}

impl Operator for Top {
    fn units(&self) -> usize {
        self.groups.len() * self.counts.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let rows = &self.groups[unit / self.counts.len()];
        let step = unit % self.counts.len();
        let columns = &mut self.input.columns;
        self.present.clear();
        for (position, &row) in rows.iter().enumerate() {
            if let Some(value) = columns.cell(row, step) {
                self.present.push(Candidate { value, position, row });
            }
        }
        let kept = self.counts[step];
        if kept < self.present.len() {
            // Among equal values, the series whose labels sort first are kept.
            self.present.select_nth_unstable_by(kept, |a, b| {
                order(self.kept_first, a.value, b.value).then(a.position.cmp(&b.position))
            });
            for dropped in &self.present[kept..] {
                columns.remove(dropped.row, step);
            }
        }
        Ok(rows.len())
    }

    fn finish(mut self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        let columns = &self.input.columns;
        let keep: Vec<_> = (0..self.input.rows()).map(|row| !columns.is_empty_row(row)).collect();
        self.input.retain(&keep);
        Ok(Operand::Vector(self.input))
    }
}

/// Compares two values so that the one that `topk` or `bottomk` prefers comes first. NaN comes
/// last.
pub fn order(kept_first: KeptFirst, a: f64, b: f64) -> Ordering {
    let by_value = match kept_first {
        KeptFirst::Highest => b.partial_cmp(&a),
        KeptFirst::Lowest => a.partial_cmp(&b),
    };
    by_value.unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highest_values_come_first_and_nan_last() {
        let sorted = |kept_first| {
            let mut values = [2.0, f64::NAN, 3.0, 1.0];
            values.sort_by(|a, b| order(kept_first, *a, *b));
            values.map(|value| if value.is_nan() { 0 } else { value as u8 })
        };
        assert_eq!(sorted(KeptFirst::Highest), [3, 2, 1, 0]);
        assert_eq!(sorted(KeptFirst::Lowest), [1, 2, 3, 0]);
    }
}
