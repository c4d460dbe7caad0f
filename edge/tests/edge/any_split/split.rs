//! A split: the requests that carry the data, their edges and their order, and the delays and
//! restarts between them.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use crate::any_split::sent::Sent;

#[derive(Clone, Debug)]
pub(crate) struct Split {
    pub(crate) edges: usize,
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Spans of one tenant, by their positions.
    Spans {
        edge: usize,
        spans: Vec<usize>,
    },
    Samples {
        edge: usize,
        samples: Vec<usize>,
    },
    /// Windows may be flushed meanwhile.
    Pause {
        ms: u64,
    },
    /// Restarts an edge. Acknowledged data must survive.
    Restart {
        edge: usize,
        seed: u64,
    },
}

impl Split {
    pub(crate) fn new(seed: u64, sent: &Sent) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let edges = rng.gen_range(1..=3);
        let mut steps = Vec::new();
        let longest = rng.gen_range(1..=12);
        for tenant in ["default", "shop"] {
            let spans =
                (0..sent.spans.len()).filter(|at| sent.spans[*at].tenant == tenant).collect();
            for spans in pieces(spans, longest, &mut rng) {
                steps.push(Step::Spans { edge: rng.gen_range(0..edges), spans });
            }
            let samples =
                (0..sent.samples.len()).filter(|at| sent.samples[*at].tenant == tenant).collect();
            for samples in pieces(samples, longest, &mut rng) {
                steps.push(Step::Samples { edge: rng.gen_range(0..edges), samples });
            }
        }
        for _ in 0..rng.gen_range(0..6) {
            steps.push(Step::Pause { ms: rng.gen_range(0..25_000) });
        }
        for _ in 0..rng.gen_range(0..3) {
            steps.push(Step::Restart { edge: rng.gen_range(0..edges), seed: rng.r#gen() });
        }
        steps.shuffle(&mut rng);
        Split { edges, steps }
    }

    pub(crate) fn without_restarts(mut self) -> Self {
        self.steps.retain(|step| !matches!(step, Step::Restart { .. }));
        self
    }
}

fn pieces(mut positions: Vec<usize>, longest: usize, rng: &mut StdRng) -> Vec<Vec<usize>> {
    positions.shuffle(rng);
    let mut pieces = Vec::new();
    while !positions.is_empty() {
        let rest = positions.split_off(rng.gen_range(1..=longest).min(positions.len()));
        pieces.push(std::mem::replace(&mut positions, rest));
    }
    pieces
}
