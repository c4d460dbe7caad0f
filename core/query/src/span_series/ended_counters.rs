//! Warns of a difference of counters that misses spans, because series have begun or ended between
//! its two times (decision 0116).

use tributary_time::Millis;

use super::SpanSeries;
use super::nodes::with_retries;
use super::sums::exact_name;
use crate::scan::ScanRequest;
use crate::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, SourceError,
};
use crate::steps::Steps;

impl SpanSeries {
    /// The difference is right if each series of the whole period has a value at all of its steps.
    pub(super) async fn warning_of_ended_counters(
        &self,
        request: &ScanRequest,
    ) -> Result<Option<String>, SourceError> {
        let ScanRequest { steps, offset, range, ref matchers, .. } = *request;
        let Some(other) = request.options.compared_with.filter(|_| self.adds_up_counters(matchers))
        else {
            return Ok(None);
        };
        let own = Steps { start: steps.start - offset, end: steps.end - offset, ..steps };
        let end = own.last().max(other.last());
        let whole = SampleFunction::Increase { range: end - own.start.min(other.start) + range };
        let latest = SampleFunction::Latest { lookback: range };
        let mut known = None;
        let mut reads = vec![(own, latest), (other, latest), (Steps::instant(end), whole)];
        reads.dedup();
        for (steps, function) in reads {
            let count = AggregateRequest {
                tenant: request.tenant.clone(),
                matchers: matchers.clone(),
                steps,
                offset: Millis::ZERO,
                function,
                aggregation: Some(Aggregation {
                    op: AggregateOp::Count,
                    grouping: Grouping::By(Vec::new()),
                }),
                only_complete: request.options.only_complete,
            };
            let counts = match with_retries(|| Box::pin(self.read_aggregate(&count, None))).await {
                Ok(found) if found.values.is_empty() => vec![0.0],
                Ok(found) => found.values,
                // So many label sets do not all last. NaN equals no count.
                Err(SourceError::TooMuch(_)) => vec![f64::NAN],
                Err(error) => return Err(error),
            };
            let first = *known.get_or_insert(counts[0]);
            if counts.iter().any(|count| *count != first) {
                let metric = exact_name(matchers).unwrap_or_default();
                return Ok(Some(format!(
                    "series of {metric} have begun or ended in the time over which this query takes a difference of counters, so it may be wrong: use increase({metric}[…]) or rate, which count every span"
                )));
            }
        }
        Ok(None)
    }
}
