//! The increases of old counters, which the shards compute where they can.

use tributary_model::{JOB, Labels, METRIC_NAME};
use tributary_query::Steps;
use tributary_query::pushdown::increases;
use tributary_query::source::{Aggregation, Grouping, SourceError};
use tributary_selection::Matcher;
use tributary_time::Millis;

use super::service::Spelling;
use super::subject::Subject;
use crate::context::Context;
use crate::operators::pushdown::deltas_and_stored;
use crate::rows::Rows;
use crate::selector::Selector;
use crate::span_source::SampleFunction;

/// Old series of one metric.
pub(crate) struct OldCounters<'a> {
    pub(crate) subject: Subject,
    pub(crate) name: &'a str,
    /// The spellings of their services, in the order of the labels.
    pub(crate) spellings: Vec<&'a Spelling>,
    pub(crate) matchers: Vec<Matcher>,
    /// The labels by which they are added up, besides those that tell their service. `None` keeps
    /// all.
    pub(crate) kept: Option<&'a [String]>,
}

impl OldCounters<'_> {
    /// Selectors that together match the counters, each with the label that names their services.
    pub(crate) fn selectors(&self) -> Result<Vec<(&'static str, Selector)>, SourceError> {
        let mut selectors = Vec::new();
        for (label, mut matchers) in Spelling::selectors(&self.spellings, self.subject)? {
            matchers.push(Matcher::equal(METRIC_NAME, self.name));
            matchers.extend_from_slice(&self.matchers);
            selectors.push((label, Selector::ordinary(matchers)));
        }
        Ok(selectors)
    }

    /// Computes the `increase` in a range before each step. For stored samples it is Prometheus's.
    pub(crate) async fn increases(
        &self,
        context: Context<'_>,
        steps: Steps,
        range: Millis,
    ) -> Result<Rows, SourceError> {
        let context = context.without_notes();
        let mut rows = Rows::default();
        for (service_label, selector) in self.selectors()? {
            let aggregation = self.kept.map(|kept| {
                Aggregation::sum_by(kept.iter().map(String::as_str).chain([service_label, JOB]))
            });
            let all_labels = Grouping::Without(Vec::new());
            let grouping = aggregation.as_ref().map_or(all_labels, |by| by.grouping.clone());
            let output = |labels: &Labels| grouping.output(labels);
            let computation = SampleFunction::Increase { range }.computation(steps, aggregation);
            let result = deltas_and_stored(selector).scan(context, &computation).await?;
            for part in result.rows {
                rows.add_all(part, steps.count(), output);
            }
            // The shards leave stored series that stand beside OTLP deltas to their caller.
            for (labels, values) in increases(result.samples.series, &computation, result.rollups)?
            {
                rows.add(output(&labels), values);
                context.limits().check_points(rows.0.len() * steps.count())?;
                tokio::task::consume_budget().await;
            }
        }
        Ok(rows)
    }
}
