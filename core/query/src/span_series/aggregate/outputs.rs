//! The output series of a request, with the sums of the groups that were read so far.

use std::collections::HashMap;
use std::sync::Arc;

use tributary_model::Labels;

use super::rows::{Extreme, Rows};
use crate::source::TimeMs;

/// The outputs of several shards add up, entry by entry.
#[derive(Debug, PartialEq)]
pub(in crate::span_series) struct Outputs {
    /// The labels of each output, without `le`.
    pub(in crate::span_series) labels: Vec<Labels>,
    indexes: HashMap<Labels, usize>,
    /// Mostly one: groups have different layouts after the configuration was changed.
    pub(in crate::span_series) by_layout: Vec<OfLayout>,
    /// Whether any group has samples in the time range of the request.
    pub(in crate::span_series) have_samples: bool,
    /// The time of the first sample, of those groups whose series were evaluated one by one. `MAX` if there are none.
    pub(in crate::span_series) first_sample: TimeMs,
}

/// The outputs of groups with the same windows and buckets.
#[derive(Debug, PartialEq)]
pub(in crate::span_series) struct OfLayout {
    pub(in crate::span_series) width_ms: TimeMs,
    /// The upper bounds of all buckets but the last, in nanoseconds.
    pub(in crate::span_series) bounds: Arc<[u64]>,
    /// The rows of each output, by the index of its labels.
    pub(in crate::span_series) rows: Vec<Option<Rows>>,
}

impl Default for Outputs {
    fn default() -> Self {
        Outputs {
            labels: Vec::new(),
            indexes: HashMap::new(),
            by_layout: Vec::new(),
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
        bounds: &Arc<[u64]>,
        index: usize,
    ) -> &mut Option<Rows> {
        let is_it = |of: &OfLayout| of.width_ms == width_ms && of.bounds == *bounds;
        let known = self.by_layout.iter().position(is_it);
        let known = known.unwrap_or_else(|| {
            self.by_layout.push(OfLayout { width_ms, bounds: bounds.clone(), rows: Vec::new() });
            self.by_layout.len() - 1
        });
        let rows = &mut self.by_layout[known].rows;
        if rows.len() <= index {
            rows.resize_with(index + 1, || None);
        }
        &mut rows[index]
    }

    /// Adds the outputs of some of the steps, of which the first is `at`. `steps` is the number of all steps.
    pub(super) fn place(&mut self, part: Outputs, at: usize, steps: usize) {
        let indexes: Vec<_> = part.labels.into_iter().map(|labels| self.index(labels)).collect();
        for OfLayout { width_ms, bounds, rows } in part.by_layout {
            for (rows, index) in rows.into_iter().zip(&indexes) {
                let Some(rows) = rows else { continue };
                let all = self.rows(width_ms, &bounds, *index);
                all.get_or_insert_with(|| Rows::new(bounds.len() + 1, steps)).place(&rows, at);
            }
        }
        self.have_samples |= part.have_samples;
        self.first_sample = self.first_sample.min(part.first_sample);
    }

    pub(super) fn add(&mut self, other: Outputs, extreme: Option<Extreme>) {
        let indexes: Vec<_> = other.labels.into_iter().map(|labels| self.index(labels)).collect();
        for OfLayout { width_ms, bounds, rows } in other.by_layout {
            let rows = rows.into_iter().zip(&indexes);
            for (theirs, index) in rows.filter_map(|(rows, index)| Some((rows?, *index))) {
                match (self.rows(width_ms, &bounds, index), extreme) {
                    (mine @ None, _) => *mine = Some(theirs),
                    (Some(mine), None) => mine.add(&theirs),
                    (Some(mine), Some(extreme)) => {
                        extreme.fold(mine, &theirs.cumulative, &theirs.groups);
                    }
                }
            }
        }
        self.have_samples |= other.have_samples;
        self.first_sample = self.first_sample.min(other.first_sample);
    }
}
