//! Top-k pushdown: keeps only those outputs that `topk` or `bottomk` takes at some step.
//!
//! The top ten of 66,000 operations over 720 steps then need the memory of a few dozen series, and
//! not that of 47 million points.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use tributary_model::Labels;

use super::floats::Rows;
use crate::eval::order;
use crate::plan::KeptFirst;
use crate::scan::TopK;

pub(super) struct TopKCandidates {
    top_k: TopK,
    /// The top k outputs of each step so far. The last of them is on top. An output is freed when
    /// no step has it any more.
    steps: Vec<BinaryHeap<Place>>,
}

struct Place {
    value: f64,
    kept_first: KeptFirst,
    output: Arc<(Labels, Rows)>,
}

impl TopKCandidates {
    pub(super) fn new(top_k: TopK) -> Self {
        TopKCandidates { top_k, steps: Vec::new() }
    }

    /// Among equal values, the outputs whose labels sort first are kept, as in the engine.
    pub(super) fn add(&mut self, labels: Labels, rows: Rows) {
        let TopK { count, kept_first } = self.top_k;
        self.steps.resize_with(rows.values.len(), BinaryHeap::new);
        let output = Arc::new((labels, rows));
        let (labels, Rows { values, present }) = &*output;
        for (step, places) in self.steps.iter_mut().enumerate().filter(|(at, _)| present[*at]) {
            let value = values[step];
            if places.len() == count {
                if places.peek().is_some_and(|last| last.compare(value, labels).is_le()) {
                    continue;
                }
                places.pop();
            }
            places.push(Place { value, kept_first, output: Arc::clone(&output) });
        }
    }

    /// Takes out the outputs, in the order of their labels.
    pub(super) fn take(&mut self) -> Vec<(Labels, Rows)> {
        let mut outputs = BTreeMap::new();
        for Place { output, .. } in self.steps.drain(..).flatten() {
            outputs.extend(Arc::into_inner(output));
        }
        outputs.into_iter().collect()
    }
}

impl Place {
    fn compare(&self, value: f64, labels: &Labels) -> Ordering {
        order(self.kept_first, self.value, value).then_with(|| self.output.0.cmp(labels))
    }
}

impl Ord for Place {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(other.value, &other.output.0)
    }
}

impl PartialOrd for Place {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Place {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Place {}
