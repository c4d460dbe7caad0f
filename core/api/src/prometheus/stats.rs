//! The statistics that the parameter `stats` adds to the response of a query.

use serde::Serialize;
use tributary_query::report::{Phase, QueryReport};
use tributary_query::{PlanStep, SampleCounts};

/// The `stats` of a query's response: Prometheus's fields, and in addition the query's plan and its
/// report, from which the timings are taken.
#[derive(Serialize)]
pub(super) struct Stats {
    timings: Timings,
    samples: Samples,
    report: QueryReport,
    plan: Vec<PlanStep>,
}

/// The durations of a query's phases, in seconds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Timings {
    eval_total_time: f64,
    result_sort_time: f64,
    query_preparation_time: f64,
    inner_eval_time: f64,
    exec_queue_time: f64,
    exec_total_time: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Samples {
    total_queryable_samples: usize,
    /// The number of samples that the limit applies to, whether or not they were in memory at the
    /// same time.
    peak_samples: usize,
}

impl Stats {
    pub(super) fn new(report: QueryReport, samples: SampleCounts, plan: Vec<PlanStep>) -> Self {
        let seconds = |phase| report.phases.get(&phase).copied().unwrap_or(0.0);
        let queued = seconds(Phase::WaitForSlot) + seconds(Phase::WaitForMemory);
        let timings = Timings {
            eval_total_time: report.seconds - queued,
            result_sort_time: seconds(Phase::Sort),
            query_preparation_time: seconds(Phase::Select),
            inner_eval_time: seconds(Phase::Evaluate),
            exec_queue_time: queued,
            exec_total_time: report.seconds,
        };
        let samples = Samples { total_queryable_samples: samples.read, peak_samples: samples.all };
        Stats { timings, samples, report, plan }
    }
}
