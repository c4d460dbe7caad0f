//! The set operators `and`, `or` and `unless`.

use super::matches::{MatchGroup, match_groups};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::Frame;
use crate::eval::operator::{Operand, Operator};
use crate::plan::{Matching, SetOp};

pub(crate) struct Set {
    left: Frame,
    right: Frame,
    op: SetOp,
    groups: Vec<MatchGroup>,
    /// For each step, whether the operand that filters the other has a value in the current match
    /// group. That is the right one for `and` and `unless`, and the left one for `or`.
    has_match: Vec<bool>,
}

impl Set {
    pub(crate) fn new(left: Frame, right: Frame, op: SetOp, matching: &Matching) -> Self {
        let groups = match_groups(&left.labels, &right.labels, matching);
        let has_match = vec![false; left.columns.width()];
        Set { left, right, op, groups, has_match }
    }
}

impl Operator for Set {
    fn units(&self) -> usize {
        self.groups.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let MatchGroup { left, right } = &self.groups[unit];
        let cells = (left.len() + right.len()) * self.has_match.len();
        // The values of the deciding side determine which values of the filtered side are kept.
        let (deciding, filtered) = match self.op {
            SetOp::And | SetOp::Unless => ((&self.right, right), (&mut self.left, left)),
            SetOp::Or => ((&self.left, left), (&mut self.right, right)),
        };
        let (deciding, deciding_rows) = deciding;
        let (filtered, filtered_rows) = filtered;
        let keep_matched = self.op == SetOp::And;
        self.has_match.fill(false);
        for &row in deciding_rows {
            let (_, present) = deciding.columns.row(row);
            for (has_match, present) in self.has_match.iter_mut().zip(present) {
                *has_match |= present;
            }
        }
        for &row in filtered_rows {
            let (_, present) = filtered.columns.row_mut(row);
            for (present, &has_match) in present.iter_mut().zip(&self.has_match) {
                *present &= has_match == keep_matched;
            }
        }
        Ok(cells)
    }

    fn finish(self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        let Set { mut left, right, op, .. } = *self;
        if op != SetOp::Or {
            return Ok(Operand::Vector(left));
        }
        left.append(right);
        Ok(Operand::Vector(left.merge_equal_rows()?))
    }
}
