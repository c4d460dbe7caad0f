//! `services`, `causes` and `heatmap`: what has changed in the requests of a tenant's services, and
//! which labels account for the change.

use axum::response::Response;
use tributary_incidents::{Explanation, OverviewRequest, Period, Reader};
use tributary_model::{METRIC_NAME, Tenant};
use tributary_query::report::QueryDescription;
use tributary_query::{Error as QueryError, Warning, parse_selector};
use tributary_reader::{QueryOptions, QueryReads};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use super::regions::{complete_to, own_regions};
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;
use crate::request::units;
use crate::state::Api;

const DEFAULT_RANGE: Millis = Millis::HOUR;
/// The longest time range of a request, and its largest offset: 100 years.
const MAX_RANGE: Millis = Millis::from_days(36_600);
const MAX_HEATMAP_STEPS: i64 = 2000;

pub(crate) async fn services(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let period = period(&api, &parameters)?;
    let matchers = matchers(&parameters)?;
    let source = api.storage().reader.query(QueryOptions::default());
    let reader = reader(&api, &source, matchers).await?;
    let service = parameters.all("service").next();
    let has_calls = match parameters.get("calls") {
        None | Some("true") => true,
        Some("false") => false,
        Some(_) => return Err(ApiError::bad_parameter("calls", "it has to be true or false")),
    };
    let records = &api.storage().rules.incidents(api.tenant());
    let request = OverviewRequest { period, service, has_calls, records };
    let overview = tributary_incidents::overview(&reader, request).await?;
    success(overview, &reader.into_warnings(), &[])
}

pub(crate) async fn causes(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let (explanation, warnings) = explain(&api, &parameters).await?;
    success(explanation, &warnings, &[])
}

pub(crate) async fn heatmap(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let period = period(&api, &parameters)?;
    let matchers = matchers(&parameters)?;
    let step = units::duration("step", parameters.get("step").unwrap_or("1m"))?;
    let steps = if step == Millis::ZERO { 0 } else { period.length() / step };
    if !(1..=MAX_HEATMAP_STEPS).contains(&steps) {
        let problem = format!("the range has to have 1 to {MAX_HEATMAP_STEPS} steps");
        return Err(ApiError::bad_parameter("step", problem));
    }
    let period = Period { end: period.start + steps * step, ..period };
    let source = api.storage().reader.query(QueryOptions::default());
    let reader = reader(&api, &source, matchers).await?;
    let heatmap = Box::pin(tributary_incidents::heatmap(&reader, period, step)).await?;
    success(heatmap, &reader.into_warnings(), &[])
}

impl Api {
    /// Serves `tributary ctl explain`, whose parameters are those of `causes`.
    pub async fn explain(
        &self,
        tenant: Tenant,
        parameters: Vec<(String, String)>,
    ) -> Result<Explanation, String> {
        let work = |api, _| {
            let parameters = Parameters(parameters.clone());
            async move { explain(&api, &parameters).await }
        };
        let description = QueryDescription::new("ctl explain", "");
        Ok(self.serve_ctl(&tenant, description, work).await?.0)
    }
}

/// Finds the labels that account for a change in the requested period. Returns the explanation, and
/// warnings for the client.
async fn explain(
    api: &TenantApi,
    parameters: &Parameters,
) -> Result<(Explanation, Vec<Warning>), ApiError> {
    let period = period(api, parameters)?;
    let matchers = matchers(parameters)?;
    let service = parameters.all("service").next();
    let offset =
        parameters.get("offset").map(|text| units::duration("offset", text)).transpose()?;
    if offset.is_some_and(|offset| !(period.length()..=MAX_RANGE).contains(&offset)) {
        return Err(ApiError::bad_parameter(
            "offset",
            "it has to be at least as long as the range, and at most 100 years",
        ));
    }
    let source = api.storage().reader.query(QueryOptions::only_spans());
    let reader = reader(api, &source, matchers).await?;
    let records = api.storage().rules.incidents(api.tenant());
    let explanation =
        tributary_incidents::explain(&reader, service, period, offset, &records).await?;
    Ok((explanation, reader.into_warnings()))
}

pub(super) fn period(api: &TenantApi, parameters: &Parameters) -> Result<Period, ApiError> {
    let end =
        parameters.time("end")?.unwrap_or(api.now()).clamp(Timestamp::EPOCH, api.now() + MAX_RANGE);
    let start = parameters.time("start")?.unwrap_or(end - DEFAULT_RANGE).max(end - MAX_RANGE);
    if start >= end {
        return Err(ApiError::bad_parameter("end", "it has to be after the start"));
    }
    Ok(Period { start, end })
}

pub(super) fn matchers(parameters: &Parameters) -> Result<Vec<Matcher>, ApiError> {
    let Some(text) = parameters.get("match") else { return Ok(Vec::new()) };
    const EXPECTED: &str = "labels of spans are expected, such as {region=\"eu-1\"}";
    if !text.starts_with('{') {
        return Err(ApiError::bad_parameter("match", EXPECTED));
    }
    // PromQL requires a matcher that empty values do not satisfy.
    let selector = format!("spans{text}");
    let mut matchers =
        parse_selector(&selector).map_err(|error| ApiError::bad_parameter("match", error))?;
    matchers.retain(|matcher| matcher.name() != METRIC_NAME);
    if matchers.iter().any(|matcher| matcher.name() == "le") {
        return Err(ApiError::bad_parameter("match", EXPECTED));
    }
    Ok(matchers)
}

/// Creates the reader of the tenant's span metrics that the matchers select. Its completeness time
/// ignores the regions that the matchers exclude, so those may be lagging.
async fn reader<'a>(
    api: &'a TenantApi,
    source: &'a QueryReads,
    matchers: Vec<Matcher>,
) -> Result<Reader<'a>, QueryError> {
    let is_selected = |region: &str| {
        matchers.iter().all(|matcher| matcher.name() != "region" || matcher.matches(region))
    };
    let complete_to = complete_to(api, &own_regions(api, is_selected).await?).await?;
    Ok(Reader {
        source,
        tenant: api.tenant(),
        naming: &api.storage().naming,
        matchers,
        complete_to,
        warnings: Default::default(),
    })
}
