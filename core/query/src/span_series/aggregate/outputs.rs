//! The output series of a request, with the sums of the groups that were read so far.

use std::collections::HashMap;

use tributary_model::Labels;

use super::rows::{Extreme, Rows};
use crate::fine::StepSums;
use crate::source::{AggregateRequest, TimeMs};

/// The outputs of several shards add up, entry by entry.
#[derive(Debug, PartialEq)]
pub(in crate::span_series) struct Outputs {
    /// The labels of each output, without `le`.
    pub(in crate::span_series) labels: Vec<Labels>,
    indexes: HashMap<Labels, usize>,
    /// Mostly one: windows have different widths after the configuration was changed.
    pub(in crate::span_series) by_width: Vec<OfWidth>,
    /// The fine buckets of each output, if they are requested. Those at the end may be missing.
    pub(in crate::span_series) fine: Vec<StepSums>,
    /// Whether fine buckets had to be divided, because their layout lacks one of the present
    /// bounds.
    pub(in crate::span_series) has_other_bounds: bool,
    /// Whether any group has samples in the time range of the request.
    pub(in crate::span_series) have_samples: bool,
    /// The time of the first sample, of those groups whose series were evaluated one by one. `MAX`
    /// if there are none.
    pub(in crate::span_series) first_sample: TimeMs,
}

/// The outputs of groups whose windows have the same width.
#[derive(Debug, PartialEq)]
pub(in crate::span_series) struct OfWidth {
    pub(in crate::span_series) width_ms: TimeMs,
    /// The rows of each output, by the index of its labels.
    pub(in crate::span_series) rows: Vec<Option<Rows>>,
}

impl Default for Outputs {
    fn default() -> Self {
        Outputs {
            labels: Vec::new(),
            indexes: HashMap::new(),
            by_width: Vec::new(),
            fine: Vec::new(),
            has_other_bounds: false,
            have_samples: false,
            first_sample: TimeMs::MAX,
        }
    }
}

impl Outputs {
    /// Returns the index of an output's labels.
    pub(in crate::span_series) fn index(&mut self, labels: Labels) -> usize {
        *self.indexes.entry(labels).or_insert_with_key(|labels| {
            self.labels.push(labels.clone());
            self.labels.len() - 1
        })
    }

    /// Returns the rows of an output, which may not exist yet.
    pub(in crate::span_series) fn rows(
        &mut self,
        width_ms: TimeMs,
        index: usize,
    ) -> &mut Option<Rows> {
        let is_it = |of: &OfWidth| of.width_ms == width_ms;
        let known = self.by_width.iter().position(is_it);
        let known = known.unwrap_or_else(|| {
            self.by_width.push(OfWidth { width_ms, rows: Vec::new() });
            self.by_width.len() - 1
        });
        let rows = &mut self.by_width[known].rows;
        if rows.len() <= index {
            rows.resize_with(index + 1, || None);
        }
        &mut rows[index]
    }

    /// Adds the outputs of some of the steps, of which the first is `at`. `steps` is the number of
    /// all steps.
    pub(super) fn place(&mut self, part: Outputs, at: usize, steps: usize) {
        let indexes: Vec<_> = part.labels.into_iter().map(|labels| self.index(labels)).collect();
        for OfWidth { width_ms, rows } in part.by_width {
            for (rows, index) in rows.into_iter().zip(&indexes) {
                let Some(rows) = rows else { continue };
                let all = self.rows(width_ms, *index);
                all.get_or_insert_with(|| Rows::new(rows.buckets(), steps)).place(&rows, at);
            }
        }
        self.add_fine(part.fine, &indexes, at, steps);
        self.has_other_bounds |= part.has_other_bounds;
        self.have_samples |= part.have_samples;
        self.first_sample = self.first_sample.min(part.first_sample);
    }

    pub(super) fn add(&mut self, other: Outputs, request: &AggregateRequest) {
        let extreme = Extreme::of(request);
        let steps = request.steps.count();
        let indexes: Vec<_> = other.labels.into_iter().map(|labels| self.index(labels)).collect();
        for OfWidth { width_ms, rows } in other.by_width {
            let rows = rows.into_iter().zip(&indexes);
            for (theirs, index) in rows.filter_map(|(rows, index)| Some((rows?, *index))) {
                match (self.rows(width_ms, index), extreme) {
                    (mine @ None, _) => *mine = Some(theirs),
                    (Some(mine), None) => mine.add(&theirs),
                    (Some(mine), Some(extreme)) => {
                        extreme.fold(mine, &theirs.cumulative, &theirs.groups);
                    }
                }
            }
        }
        self.add_fine(other.fine, &indexes, 0, steps);
        self.has_other_bounds |= other.has_other_bounds;
        self.have_samples |= other.have_samples;
        self.first_sample = self.first_sample.min(other.first_sample);
    }

    /// Returns the fine buckets of an output.
    pub(super) fn fine_sums(&mut self, index: usize) -> &mut StepSums {
        if self.fine.len() <= index {
            self.fine.resize_with(index + 1, StepSums::default);
        }
        &mut self.fine[index]
    }

    fn add_fine(&mut self, theirs: Vec<StepSums>, indexes: &[usize], at: usize, steps: usize) {
        theirs
            .into_iter()
            .zip(indexes)
            .for_each(|(sums, index)| self.fine_sums(*index).add(sums, at, steps));
    }
}
