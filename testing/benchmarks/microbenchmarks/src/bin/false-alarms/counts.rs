//! The generated counts: sums over five minutes for all the time, and single steps for two days.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use tributary_incidents::{
    Aggregates, Names, Period, Query, Row, STEP, Slice, Target, Targets, Totals,
};
use tributary_model::PeerKind;
use tributary_query::source::SourceError;
use tributary_time::{Millis, Timestamp};

use crate::company::{Company, DAY, MINUTE, REGIONS};
use crate::region::{Region, Sums};

/// Monday, 5 January 2026, 00:00 UTC.
pub(crate) const START: Timestamp = Timestamp::from_ms(1_767_571_200_000);
const ROLLUP_STEPS: usize = 5 * MINUTE as usize;
const KEPT_STEPS: usize = 2 * DAY as usize;

/// A row is a target in a region. The rows of one region follow each other.
pub(crate) struct Counts<'a> {
    company: &'a Company,
    rollups: Vec<Vec<Sums<f32>>>,
    /// The steps that are no longer kept are empty.
    steps: Vec<Vec<Sums<f32>>>,
    /// How often a step was read that is no longer kept, and a share of its rollup was used.
    pub(crate) estimated: AtomicU64,
}

impl<'a> Counts<'a> {
    pub(crate) fn new(company: &'a Company) -> Self {
        Counts { company, rollups: Vec::new(), steps: Vec::new(), estimated: AtomicU64::new(0) }
    }

    /// Generates the steps up to `end`, which is the end of a rollup.
    pub(crate) fn extend(&mut self, regions: &mut [Region<'_>], end: i64) {
        let rows = regions.len() * self.company.targets.len();
        for step in self.steps.len()..end as usize {
            let mut sums: Vec<Sums<f32>> = Vec::with_capacity(rows);
            for region in &mut *regions {
                sums.extend(region.generate(step as i64).iter().map(|row| row.map(|x| x as f32)));
            }
            self.rollups.resize_with(step / ROLLUP_STEPS + 1, || vec![[0.0; 6]; rows]);
            let rollup = self.rollups[step / ROLLUP_STEPS].as_flattened_mut();
            for (sum, term) in rollup.iter_mut().zip(sums.as_flattened()) {
                *sum += term;
            }
            self.steps.push(sums);
            if let Some(expired) = step.checked_sub(KEPT_STEPS) {
                self.steps[expired] = Vec::new();
            }
        }
    }

    fn steps_of(&self, start: Timestamp, range: Millis) -> Range<usize> {
        let step =
            |time: Timestamp| ((time - START) / STEP).clamp(0, self.steps.len() as i64) as usize;
        step(start)..step(start + range)
    }

    fn totals(&self, row: usize, mut steps: Range<usize>) -> Totals {
        let mut sums: Sums<f64> = [0.0; 6];
        while !steps.is_empty() {
            let rollup = &self.rollups[steps.start / ROLLUP_STEPS];
            let is_whole = steps.start.is_multiple_of(ROLLUP_STEPS) && steps.len() >= ROLLUP_STEPS;
            let (terms, share) = if is_whole {
                (&rollup[row], 1.0)
            } else if let Some(terms) = self.steps[steps.start].get(row) {
                (terms, 1.0)
            } else {
                self.estimated.fetch_add(1, Ordering::Relaxed);
                (&rollup[row], 1.0 / ROLLUP_STEPS as f64)
            };
            for (sum, term) in sums.iter_mut().zip(terms) {
                *sum += share * f64::from(*term);
            }
            steps.start += if is_whole { ROLLUP_STEPS } else { 1 };
        }
        let [requests, failures, sum_ms, squares, logarithms, squared_logarithms] = sums;
        let counts = Totals {
            requests,
            failures,
            seen: requests,
            seen_failures: failures,
            ..Totals::default()
        };
        Totals { sum_ms, squares, logarithms, squared_logarithms, ..counts }
    }
}

#[async_trait]
impl Aggregates for Counts<'_> {
    async fn read(
        &self,
        query: Query<'_>,
        _: &mut Names,
        visit: &mut (dyn for<'r> FnMut(Row<'r>) + Send),
    ) -> Result<(), SourceError> {
        let range =
            |step: usize| self.steps_of(query.start + step as i64 * query.step, query.range);
        let ranges: Vec<_> = (0..query.steps).map(range).collect();
        let is_wanted = |target: &Target| match (query.targets, target) {
            (Targets::One(wanted), _) => wanted == target,
            (Targets::Lasting, Target::Calls { callee, .. }) => callee.kind != PeerKind::Service,
            _ => true,
        };
        let targets = &self.company.targets;
        let mut steps = Vec::new();
        for (region, (name, _, _)) in REGIONS.into_iter().enumerate() {
            let slice = Slice { environment: Some("production".into()), region: Some(name.into()) };
            for (index, target) in
                targets.iter().enumerate().filter(|(_, target)| is_wanted(target))
            {
                let row = region * targets.len() + index;
                let by_step =
                    ranges.iter().map(|range| self.totals(row, range.clone())).enumerate();
                steps.clear();
                steps.extend(by_step.filter(|(_, totals)| totals.requests > 0.0));
                if !steps.is_empty() {
                    visit(Row { slice: &slice, target, steps: &steps });
                }
            }
        }
        Ok(())
    }

    async fn requests(&self, period: Period, step: Millis) -> Result<Vec<f64>, SourceError> {
        let firsts = (0..REGIONS.len()).map(|region| region * self.company.targets.len());
        let rows: Vec<_> = firsts.flat_map(|first| first..first + self.company.services).collect();
        Ok((period.start.as_ms()..period.end.as_ms())
            .step_by(step.as_ms() as usize)
            .map(Timestamp::from_ms)
            .map(|start| -> f64 {
                let steps = self.steps_of(start, step);
                rows.iter().map(|row| self.totals(*row, steps.clone()).requests).sum()
            })
            .collect())
    }
}
