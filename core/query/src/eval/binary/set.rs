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
    /// For each step, whether the deciding side has a value in the current match group.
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
        // The deciding side with its rows, the side that is filtered with its rows, and whether its
        // values need a match.
        let (deciding, rows, cut, cut_rows, keep_matched) = match self.op {
            SetOp::And => (&self.right, right, &mut self.left, left, true),
            SetOp::Unless => (&self.right, right, &mut self.left, left, false),
            SetOp::Or => (&self.left, left, &mut self.right, right, false),
        };
        self.has_match.fill(false);
        for &row in rows {
            let (_, present) = deciding.columns.row(row);
            self.has_match
                .iter_mut()
                .zip(present)
                .for_each(|(has_match, present)| *has_match |= present);
        }
        for &row in cut_rows {
            let (_, present) = cut.columns.row_mut(row);
            let cells = present.iter_mut().zip(&self.has_match);
            cells.for_each(|(present, &has_match)| *present &= has_match == keep_matched);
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
