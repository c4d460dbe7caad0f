//! `labels`, `label/<name>/values` and `series`: list the labels and series that exist.
//!
//! Without `start` and `end` they search all stored data, as in Prometheus. They read the index, so
//! a range is extended to whole days. Times are limited to the range in which data can exist, from
//! 1970 to [`FUTURE`] after now.

use std::collections::BTreeSet;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use tributary_query::json::Metric;
use tributary_query::parse_selectors;
use tributary_query::source::{LabelsRequest, ListedLabels, Selection};
use tributary_selection::{Listing, ListingSubject, Matcher};
use tributary_time::{Millis, Timestamp};

use super::label_name::label_name;
use crate::request::envelope::{success_list, truncate, write_json};
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

/// How far in the future a stored sample can be, and so the end of a search without `end`.
const FUTURE: Millis = Millis::HOUR;

pub(crate) async fn names(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let found = find(&api, &parameters, ListingSubject::Names).await?;
    respond(found, Listing::into_texts, write_json, &parameters)
}

pub(crate) async fn values(
    api: TenantApi,
    path: Result<Path<String>, PathRejection>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let Path(in_path) =
        path.map_err(|error| ApiError::new(ApiErrorKind::BadData, error.body_text()))?;
    let subject = ListingSubject::Values(label_name(&in_path)?);
    let found = find(&api, &parameters, subject).await?;
    respond(found, Listing::into_texts, write_json, &parameters)
}

pub(crate) async fn series(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    if parameters.all("match[]").next().is_none() {
        return Err(ApiError::new(ApiErrorKind::BadData, "no match[] parameter provided"));
    }
    let found = find(&api, &parameters, ListingSubject::Series).await?;
    respond(
        found,
        Listing::into_series,
        |labels, out| write_json(&Metric(labels), out),
        &parameters,
    )
}

fn respond<T: Send + 'static>(
    found: ListedLabels,
    into_items: fn(Listing) -> Vec<T>,
    write: fn(&T, &mut Vec<u8>),
    parameters: &Parameters,
) -> Result<Response, ApiError> {
    let ListedLabels { listing, mut warnings, infos } = found;
    let mut items = into_items(listing);
    truncate(&mut items, parameters.limit()?, &mut warnings);
    Ok(success_list(items, write, &warnings, &infos))
}

/// Lists the series that match any `match[]`, or all series if there is none.
async fn find(
    api: &TenantApi,
    parameters: &Parameters,
    subject: ListingSubject,
) -> Result<ListedLabels, ApiError> {
    // One item beyond the limit shows that the response is truncated.
    let limit = match parameters.limit()? {
        0 => usize::MAX,
        limit => limit.saturating_add(1),
    };
    let mut listing = Listing::new(subject.clone(), limit);
    let mut warnings = BTreeSet::new();
    let mut infos = BTreeSet::new();
    for selection in selections(api, parameters)? {
        let request = LabelsRequest { selection, subject: subject.clone(), limit };
        let listed = api.source().labels(&request).await?;
        listing.merge(listed.listing);
        infos.extend(listed.infos);
        warnings.extend(listed.warnings);
    }
    let warnings = warnings.into_iter().collect();
    Ok(ListedLabels { listing, warnings, infos: infos.into_iter().collect() })
}

/// Parses the `match[]` parameters of a request into the matchers of each.
pub(crate) fn selectors(parameters: &Parameters) -> Result<Vec<Vec<Matcher>>, ApiError> {
    parse_selectors(&parameters.all("match[]").collect::<Vec<_>>())
        .map_err(|error| ApiError::bad_parameter("match[]", error))
}

fn selections(api: &TenantApi, parameters: &Parameters) -> Result<Vec<Selection>, ApiError> {
    let latest = api.now() + FUTURE;
    let start = parameters.time("start")?.unwrap_or(Timestamp::EPOCH);
    let end = parameters.time("end")?.unwrap_or(latest);
    if end < start && parameters.get("end").is_some() {
        let problem = "end timestamp must not be before start timestamp";
        return Err(ApiError::bad_parameter("end", problem));
    }
    let mut matchers = selectors(parameters)?;
    if matchers.is_empty() {
        matchers.push(Vec::new());
    }
    let selections = matchers.into_iter().map(|matchers| Selection {
        tenant: api.tenant().clone(),
        matchers,
        // The start of a selection is exclusive.
        start: start.clamp(Timestamp::EPOCH, latest) - Millis::ONE,
        end: end.clamp(Timestamp::EPOCH, latest),
    });
    Ok(selections.collect())
}
