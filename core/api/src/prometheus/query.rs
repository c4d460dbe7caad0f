//! `query` and `query_range`: evaluate PromQL.

use axum::Extension;
use axum::response::Response;
use tracing::{Instrument, debug_span};
use tributary_model::Tenant;
use tributary_query::report::{QueryDescription, TARGET, current_report};
use tributary_query::{
    Engine, Error as QueryError, OnLarge, Params, QueryResult, SampleCounts, Steps, Value, json,
};
use tributary_time::Millis;

use super::stats::Stats;
use crate::request::admission::Admitted;
use crate::request::envelope::{success_in_pieces, truncate};
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;
use crate::request::units;
use crate::state::Api;

pub(crate) async fn instant(
    api: TenantApi,
    Extension(admitted): Extension<Admitted>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let request = QueryRequest::new(&api, admitted, &parameters)?;
    let time = parameters.time("time")?.unwrap_or_else(|| api.now());
    let source = api.source();
    let tenant = api.tenant();
    let work = request.engine.instant(source, tenant, &request.query, time, &request.params);
    request.respond(&api, Steps::instant(time), work).await
}

pub(crate) async fn range(
    api: TenantApi,
    Extension(admitted): Extension<Admitted>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let request = QueryRequest::new(&api, admitted, &parameters)?;
    let steps = parse_steps(&parameters)?;
    let source = api.source();
    let tenant = api.tenant();
    let work = request.engine.range(source, tenant, &request.query, steps, &request.params);
    request.respond(&api, steps, work).await
}

impl Api {
    /// Serves `tributary ctl plan`: runs a query, and returns only its statistics, in JSON.
    pub async fn plan_query(
        &self,
        tenant: Tenant,
        parameters: Vec<(String, String)>,
    ) -> Result<String, String> {
        let parameters = Parameters(parameters);
        let description = QueryDescription::new("ctl plan", parameters.get("query").unwrap_or(""));
        self.serve_ctl(&tenant, description, |api, admitted| {
            run_for_stats(api, admitted, Parameters(parameters.0.clone()))
        })
        .await
    }
}

async fn run_for_stats(
    api: TenantApi,
    admitted: Admitted,
    parameters: Parameters,
) -> Result<String, ApiError> {
    let request = QueryRequest::new(&api, admitted, &parameters)?;
    let QueryRequest { engine, query, params, .. } = &request;
    let (steps, work) = if parameters.get("start").is_some() {
        let steps = parse_steps(&parameters)?;
        (steps, engine.range(api.source(), api.tenant(), query, steps, params))
    } else {
        let time = parameters.time("time")?.unwrap_or_else(|| api.now());
        (Steps::instant(time), engine.instant(api.source(), api.tenant(), query, time, params))
    };
    request.stats(steps, work.await?.samples)
}

fn parse_steps(parameters: &Parameters) -> Result<Steps, ApiError> {
    let required = |name| parameters.get(name).unwrap_or_default();
    let start = units::time("start", required("start"))?;
    let end = units::time("end", required("end"))?;
    if end < start {
        let problem = "end timestamp must not be before start time";
        return Err(ApiError::bad_parameter("end", problem));
    }
    let step = units::duration("step", required("step"))?;
    if step <= Millis::ZERO {
        let problem = "zero or negative query resolution step widths are not accepted. Try a \
                       positive integer";
        return Err(ApiError::bad_parameter("step", problem));
    }
    Ok(Steps { start, end, step })
}

/// The parameters that instant queries and range queries have in common.
struct QueryRequest {
    query: String,
    params: Params,
    /// The query engine, with the timeout and the lookback of this request.
    engine: Engine,
    /// The most series in the response, from the parameter `limit`. Zero means no limit.
    max_series: usize,
    has_stats: bool,
}

impl QueryRequest {
    fn new(api: &TenantApi, admitted: Admitted, parameters: &Parameters) -> Result<Self, ApiError> {
        let query = parameters.get("query").unwrap_or_default();
        let mut options = api.engine().options().clone();
        if let Some(text) = parameters.get("timeout") {
            options.timeout = units::positive_duration("timeout", text)?.min(options.timeout);
        }
        if let Some(text) = parameters.get("lookback_delta") {
            options.lookback = units::positive_duration("lookback_delta", text)?;
        }
        let latency_offset = parameters.get("latency_offset");
        let latency_offset =
            latency_offset.map(|text| units::duration("latency_offset", text)).transpose()?;
        if latency_offset.is_some_and(|offset| offset != Millis::ZERO) {
            let problem =
                "only 0 is supported: it includes the latest data, which may not be complete yet";
            return Err(ApiError::bad_parameter("latency_offset", problem));
        }
        options.on_large = OnLarge::new(move || admitted.release_slot());
        Ok(QueryRequest {
            query: query.to_owned(),
            params: Params { latency_offset_zero: latency_offset.is_some() },
            engine: Engine::new(options),
            max_series: parameters.limit()?,
            has_stats: parameters.get("stats").is_some(),
        })
    }

    /// The statistics of the query that has just run, in JSON.
    fn stats(&self, steps: Steps, samples: SampleCounts) -> Result<String, ApiError> {
        let stats = Stats::new(current_report(), samples, self.engine.plan(&self.query, steps)?);
        Ok(serde_json::to_string(&stats).expect("its keys are strings"))
    }

    /// Runs the query and writes its result.
    async fn respond(
        &self,
        api: &TenantApi,
        steps: Steps,
        work: impl Future<Output = Result<QueryResult, QueryError>>,
    ) -> Result<Response, ApiError> {
        let span = debug_span!(target: TARGET, "query", query = self.query);
        let result = work.instrument(span).await?;
        let QueryResult { mut value, mut warnings, mut infos, samples } = result;
        match &mut value {
            Value::Vector(samples) => truncate(samples, self.max_series, &mut warnings),
            Value::Matrix(series) => truncate(series, self.max_series, &mut warnings),
            Value::Scalar(..) | Value::String(..) => {}
        }
        infos.extend(api.options().edge_view.clone());
        let close = if self.has_stats {
            format!(r#","stats":{}}}"#, self.stats(steps, samples)?)
        } else {
            String::from("}")
        };
        let _span = debug_span!(target: TARGET, "encode").entered();
        let fragments = json::result_fragments(value);
        Ok(success_in_pieces("{", fragments, json::Fragment::write, &close, &warnings, &infos))
    }
}
