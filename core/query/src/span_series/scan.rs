//! Reads a span metric whose name stored series have too, such as those that a Collector has
//! written before a migration.
//!
//! A stored series with all the labels of a series of spans is left out, so that its spans do not
//! count twice. Finding those takes every label set. But Prometheus and the Collector give their
//! series a `job`, which span metrics rarely have. So a sum is first read with `job` in its
//! grouping. If no stored series has the `job` of an output, none of them repeats a label set, and
//! the aggregates by service have sufficed.

use std::collections::BTreeSet;

use tracing::debug;
use tributary_model::Labels;

use super::SpanSeries;
use super::sums::exact_name;
use crate::report::TARGET;
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, Grouping, SourceError,
};

const JOB: &str = "job";
/// Why label sets are read. Users see this text.
pub(super) const REASON: &str = "the selector also matches stored series, which may repeat a \
    label set: exclude them with a matcher, delete them, or write them with a `job` label of their \
    own";

impl SpanSeries {
    pub(super) async fn read_beside_stored(
        &self,
        request: &AggregateRequest,
        stored: &[&Labels],
    ) -> Result<AggregatedSeries, SourceError> {
        if let Some(by_job) = self.sum_by_job(request) {
            let jobs: Option<BTreeSet<_>> = stored.iter().map(|labels| labels.get(JOB)).collect();
            if let Some(jobs) = jobs {
                let sums = Box::pin(self.read_aggregate(&by_job, None)).await?;
                let mut of_sums = sums.labels.iter().filter_map(|labels| labels.get(JOB));
                if !of_sums.any(|job| jobs.contains(job)) {
                    return Ok(sums);
                }
            }
            debug!(target: TARGET, overriding_reason = REASON, "reading each series");
        }
        let of_series = AggregateRequest { aggregation: None, ..request.clone() };
        Box::pin(self.read_aggregate(&of_series, None)).await
    }

    /// The request that also groups by `job`, if it is a `sum by` of the `rate` or `increase` of a
    /// metric that has aggregates.
    fn sum_by_job(&self, request: &AggregateRequest) -> Option<AggregateRequest> {
        let (family, _) = self.options.naming.parse(exact_name(&request.matchers)?)?;
        if family.aggregate().is_none() || request.function.is_latest() {
            return None;
        }
        let mut by_job = request.clone();
        let Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(labels) }) =
            &mut by_job.aggregation
        else {
            return None;
        };
        if let Err(position) = labels.binary_search_by(|label| label.as_str().cmp(JOB)) {
            labels.insert(position, JOB.into());
        }
        Some(by_job)
    }
}
