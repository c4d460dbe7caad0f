//! `sum` and `avg` of a vector that has native histograms.

use tributary_model::{Labels, NativeHistogram};

use crate::annotations::Annotations;
use crate::error::Error;
use crate::eval::frame::{Cell, Columns, Frame};
use crate::eval::key::rows_by_group;
use crate::eval::meter::Meter;
use crate::eval::operator::{Operand, Operator};
use crate::eval::statistics::{RunningMean, compensated_add};
use crate::source::Grouping;

pub(crate) struct NativeSum {
    input: Columns,
    /// The labels of each group with its rows.
    groups: Vec<(Labels, Vec<usize>)>,
    is_mean: bool,
    out: Columns,
    meter: Meter,
    notes: Annotations,
}

impl NativeSum {
    pub(crate) fn new(
        input: Frame,
        grouping: &Grouping,
        is_mean: bool,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let groups = rows_by_group(&input.labels, grouping);
        let out = Columns::absent(groups.len(), input.columns.width(), meter)?;
        Ok(NativeSum {
            input: input.columns,
            groups,
            is_mean,
            out,
            meter: meter.clone(),
            notes: Annotations::default(),
        })
    }
}

impl Operator for NativeSum {
    fn units(&self) -> usize {
        self.out.cells()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let group = unit / self.out.width();
        let step = unit % self.out.width();
        let rows = &self.groups[group].1;
        let cells: Vec<_> =
            rows.iter().filter_map(|row| self.input.float_or_histogram(*row, step)).collect();
        let sum = add_cells(&cells, self.is_mean, None, &self.meter, &mut self.notes)?;
        self.out.set(group, step, sum);
        Ok(rows.len() + cells.iter().map(Cell::size).sum::<usize>())
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        notes.merge(self.notes);
        let labels = self.groups.into_iter().map(|(labels, _)| labels).collect();
        Ok(Operand::Vector(Frame { labels, columns: self.out }))
    }
}

/// The sum or the mean of cells, if they are all floats or all histograms that can be added.
/// Warnings name the `metric`.
pub(super) fn add_cells(
    cells: &[Cell],
    is_mean: bool,
    metric: Option<&str>,
    meter: &Meter,
    notes: &mut Annotations,
) -> Result<Option<Cell>, Error> {
    let mut terms = Vec::new();
    let mut mean = RunningMean::default();
    let mut sum = (-0.0, 0.0);
    let mut has_floats = false;
    for same in cells.chunk_by(Cell::is_same_histogram) {
        match &same[0] {
            Cell::Histogram(histogram) => terms.push((&**histogram, same.len() as f64)),
            Cell::Float(value) => {
                has_floats = true;
                mean.add(*value);
                sum = compensated_add(*value, sum.0, sum.1);
            }
        }
    }
    if terms.is_empty() {
        return Ok((!cells.is_empty())
            .then(|| Cell::Float(if is_mean { mean.mean() } else { sum.0 + sum.1 })));
    }
    if has_floats {
        notes.mixed_floats_and_histograms(metric);
        return Ok(None);
    }
    // Scaling by a power of two rounds nothing, and keeps the sum from overflowing where the mean
    // does not.
    let scale = if is_mean { (cells.len().next_power_of_two() as f64).recip() } else { 1.0 };
    for (_, factor) in &mut terms {
        *factor *= scale;
    }
    let Ok(sum) = NativeHistogram::weighted_sum(&terms) else {
        notes.mixed_schemas(metric);
        return Ok(None);
    };
    if terms.iter().any(|(term, _)| term.custom_bounds != sum.custom_bounds) {
        notes.reconciled_bounds("aggregation");
    }
    let divisor = cells.len() as f64 * scale;
    Cell::computed(if is_mean { sum.map(|number| number / divisor) } else { sum }, meter).map(Some)
}
