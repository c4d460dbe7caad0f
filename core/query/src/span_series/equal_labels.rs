//! Adds up groups that have the same labels, as they do after the dimension `customer_tier` was
//! renamed to `customer.tier` (decision 0118).
//!
//! Such groups lie in different shards, and one of them may have ended months ago. A sum of rates
//! adds them up by itself. All other reads first ask whether two of the tenant's fields compete for
//! a label, which is rare. Only then are the series built one by one.

use std::collections::BTreeSet;

use futures::future::{try_join, try_join_all};
use tokio::task::consume_budget;
use tributary_model::{Field, METRIC_NAME, Naming, NativeHistogram, Tenant};
use tributary_proto::link::Levels;
use tributary_selection::{MatchOp, Matcher};
use tributary_store::View;

use super::nodes::{OpenShards, Wanted, with_retries};
use super::reading::ReadRequest;
use super::{SpanSeries, selects_span_metrics, store_error};
use crate::native_column::NativeColumn;
use crate::scan::{ScanRequest, ScanResult};
use crate::shared_histogram::SharedHistogram;
use crate::source::{AggregateOp, Selection, Series, SeriesSet, SourceError};

impl SpanSeries {
    /// Reads a scan, without the shortcuts that take each group for a series of its own if that
    /// could be wrong. If it then needs too much memory, it takes them, and warns.
    pub(super) async fn read_scan_of_equal_labels(
        &self,
        request: &ScanRequest,
    ) -> Result<ScanResult, SourceError> {
        let counts_groups = request.for_deltas().is_some_and(|of| {
            of.function.is_latest() || of.aggregation.is_some_and(|by| by.op != AggregateOp::Sum)
        });
        let selection = &request.selection();
        if !counts_groups || !selects_span_metrics(&request.matchers, &self.options.naming) {
            return self.read_scan(request, false).await;
        }
        let find = || async {
            self.shared_labels(&self.open_shards(selection, Wanted::Deltas).await?, selection).await
        };
        let Some(label) = with_retries(|| Box::pin(find())).await?.pop_first() else {
            return self.read_scan(request, false).await;
        };
        match Box::pin(self.read_scan(request, true)).await {
            Err(SourceError::TooMuch(_)) => {
                let mut result = Box::pin(self.read_scan(request, false)).await?;
                result.samples.warnings.push(warning(&label));
                Ok(result)
            }
            result => result,
        }
    }

    /// Replaces each series that may consist of several groups by the sum of all of them.
    pub(super) async fn add_equal_series(
        &self,
        shards: &OpenShards,
        mut request: ReadRequest,
        answer: &mut SeriesSet,
    ) -> Result<(), SourceError> {
        let is_of_spans = |series: &Series| series.complete_to.is_some();
        if !answer.series.iter().any(is_of_spans) {
            return Ok(());
        }
        let shared = self.shared_labels(shards, &request.selection).await?;
        let Some(label) = shared.first() else { return Ok(()) };
        let is_shared = |(label, _): (&str, &str)| shared.contains(Naming::unexported_label(label));
        let is_doubtful = |one: &mut Series| is_of_spans(one) && one.labels.iter().any(is_shared);
        let mut doubtful = Vec::from_iter(answer.series.extract_if(.., is_doubtful));
        if doubtful.is_empty() {
            return Ok(());
        }
        request.selection.matchers.extend(matchers_for(&doubtful));
        request.reading.with_ended_counters = true;
        let mut groups = match self.read_shards(shards, &request).await {
            Err(SourceError::TooMuch(_)) => {
                answer.warnings.push(warning(label));
                Vec::new()
            }
            groups => groups?,
        };
        groups.sort_by(|a, b| a.labels.cmp(&b.labels));
        doubtful.sort_by(|a, b| a.labels.cmp(&b.labels));
        for active in doubtful.chunk_by(|a, b| a.labels == b.labels) {
            let later = &groups[groups.partition_point(|one| one.labels < active[0].labels)..];
            let all = &later[..later.partition_point(|one| one.labels == active[0].labels)];
            let terms = if all.len() < active.len() { active } else { all };
            let sum = if terms.len() == 1 { active[0].clone() } else { self.sum(active, terms)? };
            answer.series.push(sum);
            consume_budget().await;
        }
        Ok(())
    }

    /// The labels for which several fields of the tenant compete, without `exported_`.
    async fn shared_labels(
        &self,
        shards: &OpenShards,
        Selection { tenant, .. }: &Selection,
    ) -> Result<BTreeSet<String>, SourceError> {
        if !shards.parts.is_empty() && (self.options.level)() < Levels::EQUAL_LABELS {
            return Ok(BTreeSet::new());
        }
        let of_others = self.fields_of_others(&shards.parts, tenant);
        let (mut fields, of_others) = try_join(fields_in(&shards.views, tenant), of_others).await?;
        fields.extend(of_others.into_iter().flatten());
        let labels = fields.iter().filter_map(|name| Field::from_name(name));
        let labels = labels.map(|field| self.options.naming.label(field));
        let labels = labels.map(|label| Naming::unexported_label(&label).to_owned());
        let mut seen = BTreeSet::new();
        Ok(labels.filter(|label| !seen.insert(label.clone())).collect())
    }

    /// Adds up counters, at each time at which one of the `active` ones has a sample.
    fn sum(&self, active: &[Series], counters: &[Series]) -> Result<Series, SourceError> {
        let times = BTreeSet::from_iter(active.iter().flat_map(|one| one.times.iter()));
        let mut values = Vec::new();
        let mut natives = NativeColumn::default();
        for (index, time) in times.iter().enumerate() {
            let latest = counters.iter().filter_map(|one| {
                let at = one.times.partition_point(|other| other <= time).checked_sub(1)?;
                Some((one.values[at], one.natives.get(at)))
            });
            values.push(latest.clone().map(|(value, _)| value).sum());
            let terms = Vec::from_iter(latest.filter_map(|(_, of)| Some((&**of?, 1.0))));
            if !terms.is_empty()
                && let Ok(sum) = NativeHistogram::weighted_sum(&terms)
            {
                natives.set(index, Some(SharedHistogram::new(sum, &self.options.memory)?));
            }
        }
        let Series { ref labels, complete_to, .. } = active[0];
        let times = times.into_iter().copied().collect();
        Ok(Series { labels: labels.clone(), times, values, natives, complete_to })
    }
}

/// Matchers for the values that these series have, so that a search of all days leaves out other
/// versions and pods. A label with too many values for a pattern gets none.
fn matchers_for(series: &[Series]) -> Vec<Matcher> {
    let labels =
        BTreeSet::from_iter(series.iter().flat_map(|one| one.labels.iter()).map(|of| of.0));
    let matcher = |label: &str| {
        let values = series.iter().map(|one| one.labels.get(label).unwrap_or_default());
        let values = BTreeSet::from_iter(values).into_iter().map(regex_syntax::escape);
        Matcher::new(label, MatchOp::Regex, Vec::from_iter(values).join("|")).ok()
    };
    labels
        .into_iter()
        .filter(|label| ![METRIC_NAME, "le"].contains(label))
        .filter_map(matcher)
        .collect()
}

fn warning(label: &str) -> String {
    format!(
        "several dimensions or external labels have become the label {label}, and this query has too many series to add up those with equal labels, so counters may be too low and counts too high: select fewer series, or use a sum of rate or increase"
    )
}

/// The names of the dimensions and the external labels that a tenant has in these shards.
pub(super) async fn fields_in(
    views: &[View],
    tenant: &Tenant,
) -> Result<BTreeSet<String>, SourceError> {
    let of_shards = try_join_all(views.iter().map(|view| view.label_fields(tenant))).await;
    Ok(of_shards.map_err(store_error)?.into_iter().flatten().collect())
}
