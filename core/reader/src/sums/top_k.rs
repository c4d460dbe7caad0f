//! Top-k pushdown: keeps only the outputs that `topk` or `bottomk` selects at one step or more.
//!
//! The top ten of 66,000 operations over 720 steps then need the memory of a few dozen series, and
//! not that of 47 million points.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use tributary_model::Labels;
use tributary_query::pushdown::order;
use tributary_query::source::{KeptFirst, TopK};

/// The values of one output at each step: one row, or a row for each bucket of a classic histogram.
pub(super) struct Rows {
    pub(super) values: Vec<f64>,
    pub(super) present: Vec<bool>,
}

pub(super) struct TopKCandidates {
    top_k: TopK,
    /// For each step, the best k outputs so far, with the worst of them at the top of the heap. An
    /// output is freed when no heap contains it any more.
    steps: Vec<BinaryHeap<Candidate>>,
}

struct Candidate {
    value: f64,
    kept_first: KeptFirst,
    output: Arc<(Labels, Rows)>,
}

impl TopKCandidates {
    pub(super) fn new(top_k: TopK) -> Self {
        TopKCandidates { top_k, steps: Vec::new() }
    }

    /// Adds an output at the steps where it is among the best k so far. Among equal values, the
    /// outputs whose labels sort first are kept, as in the PromQL engine.
    pub(super) fn add(&mut self, labels: Labels, rows: Rows) {
        let TopK { count, kept_first } = self.top_k;
        self.steps.resize_with(rows.values.len(), BinaryHeap::new);
        let output = Arc::new((labels, rows));
        let (labels, Rows { values, present }) = &*output;
        for (step, heap) in self.steps.iter_mut().enumerate() {
            if !present[step] {
                continue;
            }
            let value = values[step];
            if heap.len() == count {
                if heap.peek().is_some_and(|last| last.compare(value, labels).is_le()) {
                    continue;
                }
                heap.pop();
            }
            heap.push(Candidate { value, kept_first, output: Arc::clone(&output) });
        }
    }

    /// Removes and returns the remaining outputs, sorted by their labels.
    pub(super) fn take(&mut self) -> Vec<(Labels, Rows)> {
        let mut outputs = BTreeMap::new();
        for Candidate { output, .. } in self.steps.drain(..).flatten() {
            // Several steps may share an output. Only its last reference yields it.
            if let Some((labels, rows)) = Arc::into_inner(output) {
                outputs.insert(labels, rows);
            }
        }
        outputs.into_iter().collect()
    }
}

impl Candidate {
    fn compare(&self, value: f64, labels: &Labels) -> Ordering {
        order(self.kept_first, self.value, value).then_with(|| self.output.0.cmp(labels))
    }
}

impl Ord for Candidate {
    fn cmp(&self, other: &Self) -> Ordering {
        self.compare(other.value, &other.output.0)
    }
}

impl PartialOrd for Candidate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Candidate {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Candidate {}
