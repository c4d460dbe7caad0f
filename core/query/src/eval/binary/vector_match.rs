//! Binary operators between two vectors with one-to-one matching.
//!
//! The result overwrites the left side. The labels determine which rows may match. Whether the
//! match is one-to-one has to be checked for each step, since one series can end where another
//! begins.

use tributary_model::Labels;

use super::matches::{MatchGroup, match_groups};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Frame, drop_metadata};
use crate::eval::key::KeyOf;
use crate::eval::native::binary::CellOperation;
use crate::eval::operator::{Operand, Operator};
use crate::plan::Matching;

pub(crate) struct VectorMatch {
    left: Frame,
    right: Frame,
    matching: Matching,
    op: CellOperation,
    groups: Vec<MatchGroup>,
    /// Whether the left side has any value, for each step. This is computed only if several rows on
    /// the right may match, which is no error while the left side is empty.
    left_has_value: Vec<bool>,
    /// The error that Prometheus would find first, as it evaluates step by step.
    failure: Option<Failure>,
}

struct Failure {
    step: usize,
    /// True if the error is on the left side. At the same step, Prometheus reports an error on the
    /// right side first.
    on_the_left: bool,
    row: usize,
    error: Error,
}

impl VectorMatch {
    pub(crate) fn new(left: Frame, right: Frame, op: CellOperation, matching: Matching) -> Self {
        let groups = match_groups(&left.labels, &right.labels, &matching);
        let mut left_has_value = Vec::new();
        if groups.iter().any(|group| group.right.len() > 1) {
            left_has_value = left.columns.steps_with_values();
        }
        VectorMatch { left, right, matching, op, groups, left_has_value, failure: None }
    }

    /// Applies the operation to two rows of floats, in the common case that a match group has
    /// exactly one row on each side.
    fn one_to_one(&mut self, left: usize, right: usize) {
        let (values, present) = self.left.columns.row_mut(left);
        let (others, others_present) = self.right.columns.row(right);
        let cells = values.iter_mut().zip(present);
        for ((value, present), (&other, &other_present)) in
            cells.zip(others.iter().zip(others_present))
        {
            let result = self.op.elementwise.apply(*value, other, *value);
            *present &= other_present && result.is_some();
            *value = result.unwrap_or_default();
        }
    }

    fn step_by_step(&mut self, group: &MatchGroup) -> Result<(), Error> {
        for step in 0..self.left.columns.width() {
            let right = &self.right.columns;
            let mut candidates = group.right.iter().filter(|&&row| right.cell(row, step).is_some());
            let first = candidates.next();
            if let (Some(&first), Some(&other)) = (first, candidates.next()) {
                if !self.left_has_value[step] {
                    continue;
                }
                let error = self.many_to_many(first, other);
                self.fail(Failure { step, on_the_left: false, row: other, error });
                return Ok(());
            }
            let other = first.and_then(|&row| right.float_or_histogram(row, step));
            let mut matched = false;
            for &row in &group.left {
                let result = match (self.left.columns.float_or_histogram(row, step), &other) {
                    (Some(value), Some(other)) => self.op.apply(&value, other, false)?,
                    _ => None,
                };
                if matched && result.is_some() {
                    self.fail(Failure { step, on_the_left: true, row, error: Error::ManyToOne });
                    return Ok(());
                }
                matched |= result.is_some();
                self.left.columns.set(row, step, result);
            }
        }
        Ok(())
    }

    fn many_to_many(&self, first: usize, other: usize) -> Error {
        let labels = &self.right.labels;
        duplicates(&self.matching, "right", &labels[first], &labels[other])
    }

    fn fail(&mut self, failure: Failure) {
        let rank = |f: &Failure| (f.step, f.on_the_left, f.row);
        if self.failure.as_ref().is_none_or(|known| rank(&failure) < rank(known)) {
            self.failure = Some(failure);
        }
    }
}

/// The error for two series of one side that match the same series of the other.
pub(crate) fn duplicates(
    matching: &Matching,
    side: &'static str,
    first: &Labels,
    second: &Labels,
) -> Error {
    Error::ManyToMany {
        group: format_labels(KeyOf::from(matching).key(second)),
        side,
        one: format_labels(second.iter()),
        other: format_labels(first.iter()),
    }
}

/// Formats labels as in Prometheus's error messages.
fn format_labels<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let pairs = labels.into_iter().map(|(name, value)| format!("{name}={value:?}"));
    format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
}

impl Operator for VectorMatch {
    fn units(&self) -> usize {
        self.groups.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let group = std::mem::take(&mut self.groups[unit]);
        let is_plain =
            self.op.is_plain_for(&self.left.columns) && self.op.is_plain_for(&self.right.columns);
        match (group.left.as_slice(), group.right.as_slice()) {
            (&[left], &[right]) if is_plain => self.one_to_one(left, right),
            (_, &[]) => {
                for &row in &group.left {
                    self.left.columns.row_mut(row).1.fill(false);
                }
            }
            ([], [_]) => {}
            _ => self.step_by_step(&group)?,
        }
        Ok((group.left.len() + group.right.len()) * self.left.columns.width() + self.op.take_work())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        if let Some(failure) = self.failure {
            return Err(failure.error);
        }
        let mut frame = self.left;
        for labels in &mut frame.labels {
            if !self.op.elementwise.keeps_name() {
                drop_metadata(labels);
            }
            match &self.matching {
                Matching::On(names) => labels.retain(|name| names.iter().any(|n| n == name)),
                Matching::Ignoring(names) => labels.retain(|name| names.iter().all(|n| n != name)),
            }
        }
        self.op.finish(notes);
        let matched: Vec<bool> =
            (0..frame.rows()).map(|row| !frame.columns.is_empty_row(row)).collect();
        if matched.contains(&false) {
            frame.retain(&matched);
        }
        Ok(Operand::Vector(frame.merge_equal_rows()?))
    }
}
