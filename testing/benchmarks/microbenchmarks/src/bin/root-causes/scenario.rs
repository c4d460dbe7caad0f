//! A recorded fault, with the totals of each service and call in steps of 30 seconds.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::Context;
use async_trait::async_trait;
use flate2::read::GzDecoder;
use serde::Deserialize;
use tributary_incidents::{
    Aggregates, Names, Period, Query, Row, STEP, Slice, Target, Targets, Totals,
};
use tributary_model::PeerKind;
use tributary_query::source::SourceError;
use tributary_reader::Node;
use tributary_time::{Millis, Timestamp};

/// The time at which each scenario begins: Monday, 5 January 2026, 00:00 UTC.
pub(crate) const START: Timestamp = Timestamp::from_ms(1_767_571_200_000);

#[derive(Deserialize)]
pub(crate) struct Scenario {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) root: String,
    /// The answer of the plain rule, which needs the spans.
    pub(crate) plain_root: String,
    /// The start of the fault. Like `end_s` and `length_s`, it counts from the start of the
    /// scenario.
    pub(crate) start_s: f64,
    pub(crate) end_s: f64,
    pub(crate) length_s: i64,
    targets: Vec<RecordedTarget>,
}

#[derive(Deserialize)]
struct RecordedTarget {
    service: String,
    callee: Option<String>,
    is_database: bool,
    /// The number of each step, its requests and failures, and the four sums of [`Totals`].
    steps: Vec<[f64; 7]>,
}

impl Scenario {
    pub(crate) fn read_all(file: &Path) -> anyhow::Result<Vec<Scenario>> {
        let opened = File::open(file).with_context(|| format!("cannot read {}", file.display()))?;
        let lines = BufReader::new(GzDecoder::new(opened)).lines();
        lines.map(|line| Ok(serde_json::from_str(&line?)?)).collect()
    }
}

impl RecordedTarget {
    fn target(&self) -> Target {
        let Some(callee) = &self.callee else { return Target::Service(self.service.clone()) };
        let kind = if self.is_database { PeerKind::Database } else { PeerKind::Service };
        Target::Calls {
            caller: Node { name: self.service.clone(), kind: PeerKind::Service },
            callee: Node { name: callee.clone(), kind },
        }
    }

    fn totals(&self, start: Timestamp, range: Millis) -> Totals {
        let index = |time: Timestamp| {
            self.steps.partition_point(|step| START + step[0] as i64 * STEP < time)
        };
        let steps = &self.steps[index(start)..index(start + range)];
        steps
            .iter()
            .map(|step| {
                let [_, requests, failures, sum_ms, squares, logarithms, squared_logarithms] =
                    *step;
                Totals {
                    duration_ms: 0.0,
                    requests,
                    failures,
                    seen: requests,
                    seen_failures: failures,
                    sum_ms,
                    squares,
                    logarithms,
                    squared_logarithms,
                }
            })
            .sum()
    }
}

#[async_trait]
impl Aggregates for Scenario {
    async fn read(
        &self,
        query: Query<'_>,
        _: &mut Names,
        visit: &mut (dyn for<'r> FnMut(Row<'r>) + Send),
    ) -> Result<(), SourceError> {
        let slice = Slice { environment: Some(String::new()), region: Some(String::new()) };
        for recorded in &self.targets {
            let target = recorded.target();
            let is_wanted = match query.targets {
                Targets::All => true,
                Targets::Lasting => recorded.callee.is_none() || recorded.is_database,
                Targets::One(wanted) => *wanted == target,
            };
            if !is_wanted {
                continue;
            }
            let start = |step: usize| query.start + step as i64 * query.step;
            let by_step = (0..query.steps).map(|at| (at, recorded.totals(start(at), query.range)));
            let steps: Vec<_> = by_step.filter(|(_, totals)| totals.requests > 0.0).collect();
            if !steps.is_empty() {
                visit(Row { slice: &slice, target: &target, steps: &steps });
            }
        }
        Ok(())
    }

    async fn requests(&self, period: Period, step: Millis) -> Result<Vec<f64>, SourceError> {
        let services = self.targets.iter().filter(|recorded| recorded.callee.is_none());
        Ok((period.start.as_ms()..period.end.as_ms())
            .step_by(step.as_ms() as usize)
            .map(Timestamp::from_ms)
            .map(|start| services.clone().map(|service| service.totals(start, step).requests).sum())
            .collect())
    }
}
