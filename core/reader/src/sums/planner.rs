//! Decides whether the aggregates by service (decision 0075) or the operation sums (decision 0117)
//! can answer a request, so that it need not read label sets.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use tributary_model::{CHURNING_LABELS, Family, Field, METRIC_NAME, Naming};
use tributary_query::source::{AggregateOp, Aggregation, Grouping, SourceError};
use tributary_selection::Matcher;
use tributary_store::{TimeRange, View};

use super::reason::NeedsLabelSets;
use super::request::SumsRequest;
use crate::limits::store_error;

/// Returns the labels of a request that may be missing from the aggregates, or an error if the
/// aggregates certainly cannot answer it. Such a label is missing if it is a dimension, which only
/// the shards know: see [`lacking_label`].
pub(super) fn doubtful_labels(request: &SumsRequest) -> Result<BTreeSet<&str>, NeedsLabelSets> {
    let family = request.named().and_then(|(family, _)| family.aggregate());
    let family = family.ok_or(NeedsLabelSets::NoAggregates)?;
    let mut labels = needed_labels(request).ok_or(NeedsLabelSets::OtherFunction)?;
    let naming = &request.reading.naming;
    // A label that was renamed because of a name conflict may hold any field of a group.
    let is_lacking =
        |label: &&&str| **label == naming.span_name || Naming::is_exported_label(label);
    if let Some(label) = labels.iter().find(is_lacking) {
        return Err(NeedsLabelSets::Label((*label).to_owned()));
    }
    labels.retain(|label| !is_certain(label, &family, naming));
    Ok(labels)
}

/// Whether operation sums can take the place of label sets (decision 0117).
pub(super) fn allows_operation_sums(request: &SumsRequest) -> bool {
    let is_kept = |label| !CHURNING_LABELS.contains(&label) && !Naming::is_exported_label(label);
    request.named().is_some_and(|(family, _)| !family.is_volatile())
        && needed_labels(request).is_some_and(|labels| labels.into_iter().all(is_kept))
}

/// Returns the labels by which a request filters or groups, or `None` unless it is a `sum by` of
/// `rate` or `increase`.
fn needed_labels(SumsRequest { aggregate, .. }: &SumsRequest) -> Option<BTreeSet<&str>> {
    if aggregate.function.is_latest() {
        return None;
    }
    let Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(grouped) }) =
        &aggregate.aggregation
    else {
        return None;
    };
    let matched = aggregate.matchers.iter().filter(|matcher| !matcher.matches_all());
    Some(matched.map(Matcher::name).chain(grouped.iter().map(String::as_str)).collect())
}

/// Returns a label of the request that some groups of these shards have as a dimension, and the
/// aggregates lack.
pub(super) async fn lacking_label(
    request: &SumsRequest,
    views: &[View],
    range: TimeRange,
) -> Result<Option<String>, SourceError> {
    let labels = doubtful_labels(request).map_err(|why| SourceError::Store(why.to_string()))?;
    if labels.is_empty() {
        return Ok(None);
    }
    let tenant = &request.aggregate.tenant;
    let lookups = views.iter().map(|view| view.dimensions(tenant, range));
    let by_shard = try_join_all(lookups).await.map_err(store_error)?;
    let dimensions: BTreeSet<_> = by_shard.into_iter().flatten().collect();
    let mut names =
        dimensions.iter().map(|name| request.reading.naming.label(Field::Dimension(name)));
    Ok(names.find(|name| labels.contains(name.as_str())))
}

/// Whether the aggregates can serve this label, whatever dimensions the tenant has.
fn is_certain(label: &str, aggregates: &Family, naming: &Naming) -> bool {
    [METRIC_NAME, "le", &naming.service, &naming.kind, &naming.status].contains(&label)
        || aggregates.keeps_label(label)
        || naming.is_job(label)
}
