//! Decides whether the aggregates by service (decision 0075) or operation sums can answer a request.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use tributary_model::{CHURNING_LABELS, Family, Field, METRIC_NAME, Naming};
use tributary_selection::Matcher;
use tributary_store::{TimeRange, View};

use super::reason::NeedsLabelSets;
use super::request::SumsRequest;
use crate::source::{AggregateOp, Aggregation, Grouping, SourceError};
use crate::span_series::store_error;

/// Returns the labels of a request that the aggregates have only if no dimension has their name.
/// Which dimensions there are, only the shards know.
pub(super) fn doubtful_labels(request: &SumsRequest) -> Result<BTreeSet<&str>, NeedsLabelSets> {
    let family = request.named().and_then(|(family, _)| family.aggregate());
    let family = family.ok_or(NeedsLabelSets::NoAggregates)?;
    let mut labels = needed_labels(request).ok_or(NeedsLabelSets::OtherFunction)?;
    let naming = &request.reading.naming;
    // A label that was renamed because of a conflict may hold any field.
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

/// The labels by which a request filters or groups. `None` unless it is a `sum by` of windows.
fn needed_labels(SumsRequest { aggregate, .. }: &SumsRequest) -> Option<BTreeSet<&str>> {
    let Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(grouped) }) =
        aggregate.aggregation.as_ref().filter(|_| !aggregate.function.is_latest())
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
    let of_shards = views.iter().map(|view| view.dimensions(tenant, range));
    let of_shards = try_join_all(of_shards).await.map_err(store_error)?;
    let dimensions = BTreeSet::from_iter(of_shards.into_iter().flatten());
    let mut names =
        dimensions.iter().map(|name| request.reading.naming.label(Field::Dimension(name)));
    Ok(names.find(|name| labels.contains(name.as_str())))
}

fn is_certain(label: &str, aggregates: &Family, naming: &Naming) -> bool {
    [METRIC_NAME, "le", &naming.service, &naming.kind, &naming.status].contains(&label)
        || aggregates.keeps_label(label)
        || naming.is_job(label)
}
