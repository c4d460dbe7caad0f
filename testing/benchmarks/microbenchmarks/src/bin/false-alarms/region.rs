//! Follows each request of a region through the call graph, so that the traffic, the latencies and
//! the failures of callers and callees agree exactly.

use std::cmp::Reverse;

use tributary_incidents::{STEP, Totals};
use tributary_traffic::Rng;

use crate::company::{Between, Company, HOUR, MINUTE, REGIONS, draw};
use crate::episodes::{Effect, Episode};

const STEP_SECONDS: f64 = STEP.as_secs_f64();
/// The standard deviation of the logarithm, and the correlation time in steps, with which these
/// wander: the own time quickly, the own time slowly, the traffic, and the share of failures.
const WANDERING: [(f64, i64); 4] =
    [(0.08, 3 * MINUTE), (0.1, 6 * HOUR), (0.15, 30 * MINUTE), (0.5, 2 * HOUR)];
/// The share of the requests whose own time is multiplied by a factor with a Pareto distribution.
const TAIL_SHARE: f64 = 0.01;
const TAIL_LEAST_FACTOR: f64 = 2.0;
const TAIL_EXPONENT: f64 = 1.5;
const OUTLIER_SHARE: f64 = 1e-4;
const OUTLIER_MS: Between = (200.0, 10_000.0);
const MAX_OWN_MS: f64 = 60_000.0;
/// The first requests after a deployment, however late they come, and the time that each loses.
const COLD_REQUESTS: u32 = 3;
const COLD_MS: Between = (100.0, 3000.0);
/// The shortest and the longest time that a call adds to the latency of its callee.
const NETWORK_MS: (f64, f64) = (0.3, 1.0);
/// Even the smallest component has capacity for this rate.
const SPARE_REQUESTS_A_SECOND: f64 = 1.0;
/// The multiple of the daily peak beyond which autoscaling keeps the latency from rising.
const MAX_LOAD: f64 = 3.0;
/// The size of a table of normally distributed numbers, which is faster than drawing them.
const NORMALS: usize = 4096;

/// The requests, the failures, and the sums of the latencies, of their squares, of their logarithms
/// and of the squares of those.
pub(crate) type Sums<T> = [T; 6];

pub(crate) struct Region<'a> {
    company: &'a Company,
    index: usize,
    rng: Rng,
    normals: Vec<f64>,
    /// The next episode is the last one.
    coming: Vec<&'a Episode>,
    active: Vec<&'a Episode>,
    states: Vec<State>,
    sums: Vec<Sums<f64>>,
}

/// The condition of a component in the current step.
#[derive(Clone, Default)]
struct State {
    wandering: [f64; 4],
    /// The logarithm of the factor that all deployments so far have left.
    shift: f64,
    cold_requests: u32,
    requests: f64,
    outside_rate: f64,
    median_ms: f64,
    failure_share: f64,
    pause_ms: f64,
    stretch: f64,
}

impl<'a> Region<'a> {
    pub(crate) fn new(
        company: &'a Company,
        episodes: &'a [Episode],
        index: usize,
        seed: u64,
    ) -> Self {
        let mut rng = Rng::scattered(seed);
        let normals = (0..NORMALS / 2).map(|_| rng.normal()).flat_map(|x| [x, -x]).collect();
        let is_here = |episode: &&Episode| episode.region.is_none_or(|region| region == index);
        let mut coming: Vec<_> = episodes.iter().filter(is_here).collect();
        coming.sort_by_key(|episode| Reverse(episode.steps.start));
        let states = vec![State::default(); company.components.len()];
        let sums = vec![[0.0; 6]; company.targets.len()];
        Region { company, index, rng, normals, coming, active: Vec::new(), states, sums }
    }

    /// Generates the next step, and returns the sums of each target.
    pub(crate) fn generate(&mut self, step: i64) -> &[Sums<f64>] {
        self.wander(step);
        self.apply_episodes(step);
        self.sums.fill([0.0; 6]);
        for index in 0..self.states.len() {
            let rate = self.states[index].outside_rate;
            if rate > 0.0 {
                for _ in 0..self.rng.poisson(rate * STEP_SECONDS) {
                    self.serve(index);
                }
            }
        }
        &self.sums
    }

    fn wander(&mut self, step: i64) {
        let (_, share, ahead) = REGIONS[self.index];
        let terms = WANDERING.map(|(deviation, steps)| {
            let kept = (-1.0 / steps as f64).exp();
            (kept, deviation * (1.0 - kept * kept).sqrt())
        });
        for (own, state) in self.company.components.iter().zip(&mut self.states) {
            for (value, (kept, deviation)) in state.wandering.iter_mut().zip(terms) {
                let normal = self.normals[self.rng.below(NORMALS)];
                *value = kept * *value + own.noisiness * deviation * normal;
            }
            let [quick, slow, traffic, failures] = state.wandering;
            let peak = (own.rate * share + SPARE_REQUESTS_A_SECOND) * STEP_SECONDS;
            let loaded = 1.0 + own.load_sensitivity * (state.requests / peak).min(MAX_LOAD);
            state.median_ms = own.median_ms * loaded * (quick + slow + state.shift).exp();
            state.failure_share = own.failure_share * failures.exp();
            state.outside_rate = own.outside_rate * share;
            if state.outside_rate > 0.0 {
                state.outside_rate *= own.pattern.activity(step + ahead * HOUR) * traffic.exp();
            }
            state.requests = 0.0;
            state.pause_ms = 0.0;
            state.stretch = 1.0;
        }
    }

    fn apply_episodes(&mut self, step: i64) {
        while let Some(episode) = self.coming.pop_if(|episode| episode.steps.start <= step) {
            self.active.push(episode);
        }
        self.active.retain(|episode| step < episode.steps.end);
        for Episode { component, steps, effect, .. } in &self.active {
            let state = &mut self.states[*component];
            match *effect {
                Effect::Traffic(rate) => state.outside_rate += rate,
                Effect::Slowdown(factor) => state.median_ms *= factor,
                Effect::Pause(length_ms) => state.pause_ms = length_ms,
                Effect::Failures(share) => state.failure_share += share,
                Effect::Stretch(factor) => state.stretch = factor,
                Effect::Deployment(slowdown, shift) => {
                    let left = (steps.end - step) as f64 / (steps.end - steps.start) as f64;
                    state.median_ms *= slowdown.powf(left);
                    if step == steps.start {
                        state.shift += shift.ln();
                        state.cold_requests = COLD_REQUESTS;
                    }
                }
            }
        }
    }

    /// Counts one request and its calls, and returns its latency and whether it has failed.
    fn serve(&mut self, index: usize) -> (f64, bool) {
        let company = self.company;
        let mut latency_ms = self.own_ms(index);
        let mut has_failed = self.rng.unit() < self.states[index].failure_share;
        for call in &company.components[index].calls {
            for _ in 0..(call.per_request + self.rng.unit()) as u32 {
                let (callee_ms, has_callee_failed) = self.serve(call.callee);
                let network_ms = NETWORK_MS.0 + (NETWORK_MS.1 - NETWORK_MS.0) * self.rng.unit();
                self.count(call.target, callee_ms + network_ms, has_callee_failed);
                latency_ms += callee_ms + network_ms;
                has_failed |= has_callee_failed && call.is_required;
            }
        }
        self.states[index].requests += 1.0;
        latency_ms *= self.states[index].stretch;
        if index < company.services {
            self.count(index, latency_ms, has_failed);
        }
        (latency_ms, has_failed)
    }

    fn own_ms(&mut self, index: usize) -> f64 {
        let own = &self.company.components[index];
        let state = &mut self.states[index];
        let rng = &mut self.rng;
        let mut own_ms = state.median_ms * (own.spread * self.normals[rng.below(NORMALS)]).exp();
        if own.slow_share > 0.0 && rng.unit() < own.slow_share {
            own_ms *= own.slow_factor;
        }
        let rarity = rng.unit();
        if rarity < OUTLIER_SHARE {
            own_ms += draw(OUTLIER_MS, rng);
        } else if rarity < OUTLIER_SHARE + TAIL_SHARE {
            own_ms *= TAIL_LEAST_FACTOR * rng.unit().powf(-1.0 / TAIL_EXPONENT);
        }
        if state.pause_ms > 0.0 {
            // A request that arrives during the pause waits for its end.
            own_ms += (state.pause_ms - rng.unit() * STEP.as_ms() as f64).max(0.0);
        }
        if state.cold_requests > 0 {
            state.cold_requests -= 1;
            own_ms += draw(COLD_MS, rng);
        }
        own_ms.min(MAX_OWN_MS)
    }

    fn count(&mut self, target: usize, ms: f64, has_failed: bool) {
        let logarithm = Totals::logarithm(ms);
        let terms = [1.0, f64::from(has_failed), ms, ms * ms, logarithm, logarithm * logarithm];
        for (sum, term) in self.sums[target].iter_mut().zip(terms) {
            *sum += term;
        }
    }
}
