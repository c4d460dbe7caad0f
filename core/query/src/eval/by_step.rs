//! Aggregations that need all values of a group at one evaluation time: `quantile` and
//! `count_values`.

use std::collections::HashMap;

use tributary_model::Labels;

use super::frame::{Cell, Columns, Frame};
use super::key::rows_by_group;
use super::meter::Meter;
use super::operator::{Operand, Operator};
use super::statistics::quantile;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::json::Float;
use crate::source::Grouping;

pub(crate) enum ByStepKind {
    /// `quantile`, with its parameter at each evaluation time.
    Quantile(Vec<f64>),
    /// `count_values`, with the name of the label that gets the values.
    CountValues(String),
}

pub(crate) struct ByStep {
    input: Frame,
    kind: ByStepKind,
    /// The labels of each group with its rows.
    groups: Vec<(Labels, Vec<usize>)>,
    labels: Vec<Labels>,
    /// The output row of each label set that `count_values` has produced so far.
    counted: HashMap<Labels, usize>,
    out: Columns,
    meter: Meter,
}

impl ByStep {
    pub(crate) fn new(
        input: Frame,
        kind: ByStepKind,
        grouping: &Grouping,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let groups = rows_by_group(&input.labels, grouping);
        let out = Columns::absent(0, input.columns.width(), meter)?;
        Ok(ByStep {
            input,
            kind,
            groups,
            labels: Vec::new(),
            counted: HashMap::new(),
            out,
            meter: meter.clone(),
        })
    }
}

impl Operator for ByStep {
    fn units(&self) -> usize {
        self.groups.len()
    }

    fn run(&mut self, unit: usize) -> Result<usize, Error> {
        let ByStep { input, kind, groups, labels: found_labels, counted, out, meter } = self;
        let (labels, rows) = &groups[unit];
        let columns = &input.columns;
        let width = columns.width();
        match kind {
            ByStepKind::Quantile(quantiles) => {
                let mut row = Columns::absent(1, width, meter)?;
                for (step, q) in quantiles.iter().enumerate() {
                    let mut group_values: Vec<f64> =
                        rows.iter().filter_map(|row| columns.cell(*row, step)).collect();
                    let (results, present) = row.row_mut(0);
                    present[step] = !group_values.is_empty();
                    results[step] = quantile(*q, &mut group_values);
                }
                found_labels.push(labels.clone());
                out.append(row);
            }
            ByStepKind::CountValues(label) => {
                for step in 0..width {
                    for value in
                        rows.iter().filter_map(|row| columns.float_or_histogram(*row, step))
                    {
                        // The text of a histogram takes long to write, even if its label exists
                        // already.
                        meter.take(value.size().saturating_sub(1))?;
                        let mut labels = labels.clone();
                        labels.set(label.as_str(), label_value(value));
                        // Groups that differ only in this label are one now.
                        let row = match counted.get(&labels) {
                            Some(row) => *row,
                            None => {
                                meter.take_bytes(labels.bytes())?;
                                out.append(Columns::absent(1, width, meter)?);
                                found_labels.push(labels.clone());
                                counted.insert(labels, found_labels.len() - 1);
                                found_labels.len() - 1
                            }
                        };
                        let (counts, present) = out.row_mut(row);
                        counts[step] += 1.0;
                        present[step] = true;
                    }
                }
            }
        }
        Ok(rows.len() * width)
    }

    fn finish(self: Box<Self>, notes: &mut Annotations) -> Result<Operand, Error> {
        if let ByStepKind::Quantile(quantiles) = &self.kind {
            notes.check_quantiles(quantiles);
        }
        Ok(Operand::Vector(Frame { labels: self.labels, columns: self.out }.merge_equal_rows()?))
    }
}

/// Formats a value as Prometheus writes it into a label.
fn label_value(value: Cell) -> String {
    match value {
        Cell::Float(value) => Float(value).to_string(),
        Cell::Histogram(histogram) => histogram.to_string(),
    }
}
