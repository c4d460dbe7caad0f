//! Binary operators between two vectors with `group_left` or `group_right`: several series of one
//! side match one of the other.

use super::matches::{MatchGroup, match_groups};
use super::vector_match::duplicates;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Columns, Frame, drop_metadata};
use crate::eval::meter::Meter;
use crate::eval::native::binary::CellOperation;
use crate::eval::operator::{Operand, Operator};
use crate::plan::{GroupSide, Matching};

pub(crate) struct ManyToOne {
    many: Frame,
    one: Frame,
    op: CellOperation,
    matching: Matching,
    /// The labels that the result gets from the side with one series.
    included: Vec<String>,
    /// Whether the side with many series is the left operand.
    many_is_left: bool,
    groups: Vec<MatchGroup>,
    /// For each step, whether the "many" side has any value. Without one, Prometheus does not check
    /// the "one" side for duplicates. This is computed only if several series of the "one" side may
    /// match.
    many_has_value: Vec<bool>,
    out: Frame,
    meter: Meter,
}

impl ManyToOne {
    pub(crate) fn new(
        left: Frame,
        right: Frame,
        op: CellOperation,
        matching: Matching,
        side: GroupSide,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let many_is_left = matches!(side, GroupSide::Left(_));
        let (many, one) = if many_is_left { (left, right) } else { (right, left) };
        let (GroupSide::Left(included) | GroupSide::Right(included)) = side;
        let groups = match_groups(&many.labels, &one.labels, &matching);
        let mut many_has_value = Vec::new();
        if groups.iter().any(|group| group.right.len() > 1) {
            many_has_value = many.columns.steps_with_values();
        }
        let columns = Columns::absent(0, many.columns.width(), meter)?;
        let out = Frame { labels: Vec::new(), columns };
        let meter = meter.clone();
        Ok(ManyToOne {
            many,
            one,
            op,
            matching,
            included,
            many_is_left,
            groups,
            many_has_value,
            out,
            meter,
        })
    }

    /// Applies the operation to one row of each side, and adds the result as a new row. It adds
    /// nothing if the rows never have values at the same time.
    fn pair(&mut self, many: usize, one: usize) -> Result<(), Error> {
        let (_, many_present) = self.many.columns.row(many);
        let (_, one_present) = self.one.columns.row(one);
        if !many_present.iter().zip(one_present).any(|(many, one)| *many && *one) {
            return Ok(());
        }
        let mut row = Columns::absent(1, self.many.columns.width(), &self.meter)?;
        for step in 0..row.width() {
            let cells = (
                self.many.columns.float_or_histogram(many, step),
                self.one.columns.float_or_histogram(one, step),
            );
            let (Some(many), Some(one)) = &cells else { continue };
            let (left, right) = if self.many_is_left { (many, one) } else { (one, many) };
            row.set(0, step, self.op.apply(left, right, false)?);
        }
        let mut labels = self.many.labels[many].clone();
        if !self.op.elementwise.keeps_name() {
            drop_metadata(&mut labels);
        }
        for name in &self.included {
            match self.one.labels[one].get(name).filter(|value| !value.is_empty()) {
                Some(value) => labels.set(name.as_str(), value),
                None => drop(labels.remove(name)),
            }
        }
        self.out.labels.push(labels);
        self.out.columns.append(row);
        Ok(())
    }

    /// Returns an error if several series of a match group's "one" side have values at the same
    /// time.
    fn check(&self, group: &MatchGroup) -> Result<(), Error> {
        let steps = self.many_has_value.iter().enumerate();
        for step in steps.filter(|(_, has_value)| **has_value).map(|(step, _)| step) {
            let mut found =
                group.right.iter().filter(|row| self.one.columns.cell(**row, step).is_some());
            if let (Some(first), Some(second)) = (found.next(), found.next()) {
                let side = if self.many_is_left { "right" } else { "left" };
                let labels = &self.one.labels;
                return Err(duplicates(&self.matching, side, &labels[*first], &labels[*second]));
            }
        }
        Ok(())
    }
}

impl Operator for ManyToOne {
    fn units(&self) -> usize {
        self.groups.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let group = std::mem::take(&mut self.groups[unit]);
        if group.right.len() > 1 {
            self.check(&group)?;
        }
        for many in &group.left {
            for one in &group.right {
                self.pair(*many, *one)?;
            }
        }
        Ok(group.left.len() * group.right.len() * self.many.columns.width() + self.op.take_work())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        self.op.finish(notes);
        let merged = self.out.merge_equal_rows();
        Ok(Operand::Vector(merged.map_err(|_| Error::Ambiguous)?))
    }
}
