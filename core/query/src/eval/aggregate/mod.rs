//! Aggregations combine the rows of each group into one.

mod deviation;
mod exact_sum;
mod fixed_point;
mod row;

use std::collections::HashMap;

use tributary_model::Labels;

use self::deviation::Deviation;
pub use self::row::AggregateRow;
use super::frame::{Columns, Frame};
use super::key::KeyOf;
use super::meter::Meter;
use super::operator::{Operand, Operator};
use crate::annotations::Annotations;
use crate::error::Error;
use crate::memory::POINT_BYTES;
use crate::source::{AggregateOp, Aggregation, Grouping};

/// The aggregated values of all groups, one row for each. Input rows are added in the order of
/// their labels, so that rounding is reproducible.
trait Accumulator: Send {
    fn add(&mut self, group: usize, values: &[f64], present: &[bool]);

    fn finish(self: Box<Self>) -> Columns;
}

pub(crate) struct Aggregate {
    input: Frame,
    /// The group of each input row.
    row_groups: Vec<usize>,
    /// The labels of each group.
    labels: Vec<Labels>,
    accumulator: Box<dyn Accumulator>,
}

impl Aggregate {
    pub(crate) fn new(
        input: Frame,
        Aggregation { op, grouping }: &Aggregation,
        meter: &Meter,
    ) -> Result<Self, Error> {
        Self::with(input, grouping, |groups, width| {
            Ok(Box::new(Rows::new(*op, groups, width, meter)?))
        })
    }

    /// Creates the operator for `stddev` if `is_root` is true, and for `stdvar` otherwise.
    pub(crate) fn deviation(
        input: Frame,
        grouping: &Grouping,
        is_root: bool,
        meter: &Meter,
    ) -> Result<Self, Error> {
        Self::with(input, grouping, |groups, width| {
            Ok(Box::new(Deviation::new(groups, width, is_root, meter)?))
        })
    }

    fn with(
        input: Frame,
        grouping: &Grouping,
        accumulator: impl FnOnce(usize, usize) -> Result<Box<dyn Accumulator>, Error>,
    ) -> Result<Self, Error> {
        let rule = KeyOf::from(grouping);
        let mut known = HashMap::new();
        let mut labels = Vec::new();
        let mut row_groups = Vec::with_capacity(input.rows());
        for row in &input.labels {
            let key = rule.key(row);
            let group = *known.entry(key).or_insert_with_key(|key| {
                labels.push(Labels::from_pairs(key.iter().copied()));
                labels.len() - 1
            });
            row_groups.push(group);
        }
        let accumulator = accumulator(labels.len(), input.columns.width())?;
        Ok(Aggregate { input, row_groups, labels, accumulator })
    }
}

impl Operator for Aggregate {
    fn units(&self) -> usize {
        self.input.rows()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let (values, present) = self.input.columns.row(unit);
        self.accumulator.add(self.row_groups[unit], values, present);
        Ok(values.len())
    }

    fn finish(self: Box<Self>, _: &mut Annotations) -> Result<Operand, Error> {
        Ok(Operand::Vector(Frame { labels: self.labels, columns: self.accumulator.finish() }))
    }
}

/// The accumulator of `sum`, `avg`, `min`, `max` and `count`, with one row for each group.
struct Rows {
    rows: Vec<AggregateRow>,
    out: Columns,
}

impl Rows {
    fn new(op: AggregateOp, groups: usize, width: usize, meter: &Meter) -> Result<Self, Error> {
        let out = Columns::absent(groups, width, meter)?;
        let points = groups * AggregateRow::points(op, width);
        meter.take(points)?;
        meter.memory().check_more(points * POINT_BYTES)?;
        Ok(Rows { rows: vec![AggregateRow::new(op, width); groups], out })
    }
}

impl Accumulator for Rows {
    fn add(&mut self, group: usize, values: &[f64], present: &[bool]) {
        self.rows[group].add(values, present);
    }

    fn finish(mut self: Box<Self>) -> Columns {
        for (group, row) in self.rows.iter().enumerate() {
            let (values, present) = self.out.row_mut(group);
            row.finish(values, present);
        }
        self.out
    }
}
