//! Adds up groups that have the same labels, as they do after the dimension `customer_tier` was
//! renamed to `customer.tier` (decision 0118).
//!
//! Such groups lie in different shards, and one of them may have ended months ago. A sum of rates
//! adds them up by itself. All other reads first ask whether two of the tenant's fields compete for
//! a label, which is rare. Only then are the series built one by one.

use std::collections::BTreeSet;
use std::fmt;

use async_trait::async_trait;
use futures::future::try_join;
use tokio::task::consume_budget;
use tributary_model::{Field, METRIC_NAME, Naming, NativeHistogram};
use tributary_proto::link::Levels;
use tributary_proto::query::{FieldsRequest, request};
use tributary_query::source::{AggregateOp, Computation, ScanResult, Series, SourceError};
use tributary_query::{MemoryCheck, NativeColumn, SharedHistogram, Warning};
use tributary_selection::{Listing, MatchOp, Matcher};
use tributary_store::TimeRange;

use super::deltas::Deltas;
use super::operator::{Operator, scan_samples};
use crate::context::Context;
use crate::listing::{ListRequest, fields_in};
use crate::messages::answers::read_fields;
use crate::selector::{LE, listing_matcher};
use crate::span_source::{SampleFunction, time_range};

pub(crate) struct EqualLabels(pub(crate) Deltas);

#[async_trait]
impl Operator for EqualLabels {
    fn children(&self) -> Vec<&dyn Operator> {
        vec![&self.0]
    }

    /// Replaces each series that may consist of several groups by the sum of all of them.
    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        let mut all = self.0.samples(context, range).await?;
        if all.is_empty() {
            return Ok(all);
        }
        let shared = self.shared_labels(context, range).await?;
        let Some(label) = shared.first() else { return Ok(all) };
        let is_shared = |(label, _): (&str, &str)| shared.contains(Naming::unexported_label(label));
        let mut doubtful: Vec<_> =
            all.extract_if(.., |one| one.labels.iter().any(is_shared)).collect();
        if doubtful.is_empty() {
            return Ok(all);
        }
        let groups = self.0.with_ended_counters(context, range, matchers_for(&doubtful));
        let mut groups = match groups.await {
            Err(SourceError::TooMuch(_)) => {
                context.warn(warning(label));
                Vec::new()
            }
            groups => groups?,
        };
        groups.sort_by(|a, b| a.labels.cmp(&b.labels));
        doubtful.sort_by(|a, b| a.labels.cmp(&b.labels));
        for active in doubtful.chunk_by(|a, b| a.labels == b.labels) {
            let later = &groups[groups.partition_point(|one| one.labels < active[0].labels)..];
            let equal = &later[..later.partition_point(|one| one.labels == active[0].labels)];
            let terms = if equal.len() < active.len() { active } else { equal };
            if terms.len() == 1 {
                all.push(active[0].clone());
            } else {
                all.push(sum(active, terms, &context.limits().memory)?);
            }
            consume_budget().await;
        }
        Ok(all)
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        self.0.list(context, request).await
    }

    /// Avoids the shortcuts that take each group for a series of its own, if that could be wrong. If
    /// the scan then needs too much memory, it takes them, and warns.
    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        let function = SampleFunction::from_computation(computation);
        let Some(function) = function.filter(|function| self.0.computes(*function)) else {
            return scan_samples(self, context, computation).await;
        };
        let is_sum = computation.aggregation.as_ref().is_none_or(|by| by.op == AggregateOp::Sum);
        if is_sum && !function.is_latest() {
            return self.0.scan(context, computation).await;
        }
        let Some(label) = self.shared_labels(context, time_range(computation)).await?.pop_first()
        else {
            return self.0.scan(context, computation).await;
        };
        let each_series = computation.for_each_series();
        let found = if function.is_latest() {
            scan_samples(self, context, computation).await
        } else {
            self.0.scan(context, &each_series).await
        };
        if let Err(SourceError::TooMuch(_)) = found {
            context.warn(warning(&label));
            return self.0.scan(context, computation).await;
        }
        let mut result = ScanResult::default();
        result.add(found?, &each_series);
        Ok(result)
    }
}

impl EqualLabels {
    /// The labels for which several fields of the tenant compete, without `exported_`.
    async fn shared_labels(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<BTreeSet<String>, SourceError> {
        let tenant = context.tenant();
        let read = context.read(self.0.wanted(range), |shards| async move {
            if !shards.supports(Levels::EQUAL_LABELS) {
                return Ok(BTreeSet::new());
            }
            let request =
                || request::Kind::Fields(FieldsRequest { tenant: tenant.as_str().into() });
            let remote = shards.ask(request, read_fields);
            let (mut fields, remote) = try_join(fields_in(&shards.views, tenant), remote).await?;
            fields.extend(remote.into_iter().flatten());
            Ok(fields)
        });
        let fields = read.await?;
        let mut seen = BTreeSet::new();
        let mut shared = BTreeSet::new();
        for field in fields.iter().filter_map(|name| Field::from_name(name)) {
            let label = Naming::unexported_label(&self.0.selector.naming.label(field)).to_owned();
            shared.extend(seen.replace(label));
        }
        Ok(shared)
    }
}

impl fmt::Display for EqualLabels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("add up equal label sets")
    }
}

/// Adds up counters, at each time at which one of the `active` ones has a sample.
fn sum(
    active: &[Series],
    counters: &[Series],
    memory: &MemoryCheck,
) -> Result<Series, SourceError> {
    let times: BTreeSet<_> = active.iter().flat_map(|one| one.times.iter().copied()).collect();
    let mut values = Vec::new();
    let mut natives = NativeColumn::default();
    for (index, time) in times.iter().enumerate() {
        let mut value = 0.0;
        let mut histograms = Vec::new();
        for counter in counters {
            let earlier = counter.times.partition_point(|other| other <= time);
            let Some(latest) = earlier.checked_sub(1) else { continue };
            value += counter.values[latest];
            if let Some(histogram) = counter.natives.get(latest) {
                histograms.push((&**histogram, 1.0));
            }
        }
        values.push(value);
        if !histograms.is_empty()
            && let Ok(sum) = NativeHistogram::weighted_sum(&histograms)
        {
            natives.set(index, Some(SharedHistogram::new(sum, memory)?));
        }
    }
    let Series { ref labels, complete_to, .. } = active[0];
    let times = times.into_iter().collect();
    Ok(Series { labels: labels.clone(), times, values, natives, complete_to })
}

/// Matchers for the values that these series have, so that a search of all days leaves out other
/// versions and pods. A label with too many values for a pattern gets none.
fn matchers_for(series: &[Series]) -> Vec<Matcher> {
    let labels = series.iter().flat_map(|one| one.labels.iter());
    let labels: BTreeSet<_> = labels.map(|(label, _)| label).collect();
    let mut matchers = Vec::new();
    for label in labels.into_iter().filter(|label| ![METRIC_NAME, LE].contains(label)) {
        let values: BTreeSet<_> =
            series.iter().map(|one| one.labels.get(label).unwrap_or_default()).collect();
        matchers.extend(listing_matcher(label, MatchOp::Regex, values));
    }
    matchers
}

fn warning(label: &str) -> Warning {
    Warning::advice(format!(
        "several dimensions or external labels have become the label {label}, and this query has too many series to add up those with equal labels, so counters may be too low and counts too high: select fewer series, or use a sum of rate or increase"
    ))
}
