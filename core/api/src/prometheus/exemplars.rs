//! `query_exemplars`: the exemplars of all series that a query selects.

use axum::response::Response;
use tributary_query::json::ExemplarsJson;
use tributary_query::selectors;
use tributary_query::source::{ExemplarSet, Selection};
use tributary_time::{Millis, Timestamp};

use crate::request::envelope::{success_list, write_json};
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

pub(crate) async fn query(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let now = api.now();
    let start = parameters.time("start")?.unwrap_or(Timestamp::EPOCH);
    let end = parameters.time("end")?.unwrap_or(now);
    if end < start {
        let problem = "end timestamp must not be before start timestamp";
        return Err(ApiError::bad_parameter("end", problem));
    }
    let query = parameters.get("query").unwrap_or_default();
    let matchers = selectors(query).map_err(|error| ApiError::bad_parameter("query", error))?;
    let mut found = ExemplarSet::default();
    for matchers in matchers {
        let tenant = api.tenant().clone();
        let start = start.max(Timestamp::EPOCH) - Millis::ONE;
        let selection = Selection { tenant, matchers, start, end };
        let selected = api.source().exemplars(&selection).await?;
        found.series.extend(selected.series);
        found.warnings.extend(selected.warnings);
        found.infos.extend(selected.infos);
    }
    let ExemplarSet { mut series, warnings, infos } = found;
    // Several selectors may match the same series.
    series.sort_by(|a, b| a.labels.cmp(&b.labels));
    series.dedup_by(|a, b| a.labels == b.labels);
    Ok(success_list(
        series,
        |series, out| write_json(&ExemplarsJson(series), out),
        &warnings,
        &infos,
    ))
}
