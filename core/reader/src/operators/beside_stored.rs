//! Computed series, with the stored series that their selector matches too.
//!
//! The engine leaves out a stored series that has all the labels of a series of deltas, so that its
//! spans do not count twice. Finding those takes every label set. But Prometheus and the Collector
//! give their series a `job`, which span metrics rarely have. So a sum is first read with `job` in
//! its grouping. If no stored series has the `job` of an output, none of them repeats a label set,
//! and the aggregates by service have sufficed.

use std::collections::BTreeSet;
use std::fmt;

use async_trait::async_trait;
use futures::future::try_join;
use tracing::debug;
use tributary_model::JOB;
use tributary_query::report::TARGET;
use tributary_query::source::{Aggregation, Computation, Output, ScanResult, Series, SourceError};
use tributary_selection::Listing;
use tributary_store::TimeRange;

use super::operator::{Operator, scan_samples};
use super::stored::Stored;
use crate::context::Context;
use crate::listing::ListRequest;
use crate::span_source::{SampleFunction, time_range};

/// Why label sets are read. Users see this text.
pub(crate) const REASON: &str = "the selector also matches stored series, which may repeat a \
    label set: exclude them with a matcher, delete them, or write them with a `job` label of their \
    own";

pub(crate) struct BesideStored {
    pub(crate) computed: Box<dyn Operator>,
    pub(crate) stored: Stored,
}

#[async_trait]
impl Operator for BesideStored {
    fn children(&self) -> Vec<&dyn Operator> {
        vec![&*self.computed, &self.stored]
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        let computed = self.computed.samples(context, range);
        let (mut all, stored) = try_join(computed, self.stored.samples(context, range)).await?;
        all.extend(stored);
        context.limits().check_points(all.iter().map(Series::size).sum())?;
        Ok(all)
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let computed = self.computed.list(context, request);
        let (mut all, stored) = try_join(computed, self.stored.list(context, request)).await?;
        all.merge(stored);
        Ok(all)
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        if SampleFunction::from_computation(computation).is_none() {
            return scan_samples(self, context, computation).await;
        }
        let stored = self.stored.samples(context, time_range(computation)).await?;
        let mut result = if stored.is_empty() {
            self.computed.scan(context, computation).await?
        } else {
            self.scan_beside(context, computation, &stored).await?
        };
        result.samples.series.extend(stored);
        Ok(result)
    }
}

impl BesideStored {
    /// Returns fine histograms, partial sums of series that all differ from the stored ones, or else
    /// each series.
    async fn scan_beside(
        &self,
        context: Context<'_>,
        computation: &Computation,
        stored: &[Series],
    ) -> Result<ScanResult, SourceError> {
        let span_metric = self.stored.0.span_metric();
        if let Output::Histograms | Output::Statistic(_) = computation.options.output
            && self.stored.0.delta_sources().span_metrics
        {
            let fine = self.computed.scan(context, computation).await?;
            if fine.rows.is_empty() {
                return Ok(fine);
            }
        }
        let mut result = ScanResult::default();
        let mut each_series = computation.for_each_series();
        each_series.options.output = Output::Values;
        if let Some(labels) = computation.summed_by()
            && SampleFunction::is_rate(computation)
            && span_metric.is_some_and(|(family, _)| family.aggregate().is_some())
        {
            let jobs: Option<BTreeSet<_>> = stored.iter().map(|one| one.labels.get(JOB)).collect();
            if let Some(jobs) = jobs {
                let labels = labels.iter().map(String::as_str).chain([JOB]);
                let aggregation = Some(Aggregation::sum_by(labels));
                let by_job = Computation { aggregation, ..each_series.clone() };
                let sums = self.computed.scan(context, &by_job).await?;
                let outputs = sums.rows.iter().flat_map(|rows| &rows.labels);
                if !outputs.filter_map(|labels| labels.get(JOB)).any(|job| jobs.contains(job)) {
                    result.add(sums, &by_job);
                    return Ok(result);
                }
            }
            debug!(target: TARGET, overriding_reason = REASON, "reading each series");
        }
        result.add(self.computed.scan(context, &each_series).await?, &each_series);
        Ok(result)
    }
}

impl fmt::Display for BesideStored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("union, without stored series that repeat others")
    }
}
