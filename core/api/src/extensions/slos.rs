//! `slos`: the error budgets of a tenant's services.

use std::collections::BTreeSet;

use axum::response::Response;
use serde_json::json;
use tributary_model::rfc3339;
use tributary_rules::format_duration;
use tributary_rules::slo::{self, Budget, PERIOD_MS};

use crate::request::envelope::success;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

pub(crate) async fn budgets(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let to_ms = parameters.time("time")?.unwrap_or_else(|| api.now_ms()).clamp(0, api.now_ms());
    let (storage, tenant) = (api.storage(), api.tenant());
    let objectives = storage.rules.objectives(tenant);
    let objectives =
        objectives.map_err(|error| ApiError::new(ApiErrorKind::Internal, error.to_string()))?;
    let (budgets, warnings) =
        Box::pin(slo::budgets(api.source(), tenant, &storage.naming, &objectives, to_ms)).await?;
    let mut infos = BTreeSet::new();
    let objectives = Vec::from_iter(budgets.iter().map(|budget| {
        let Budget { service, objective, requests, bad, bad_range: [least, most], seen } = budget;
        let mut json = json!({
            "service": service,
            "slo": objective.name(),
            "target": objective.target,
            "notify": objective.notify,
            "requests": requests,
            "seenSpans": seen,
            "bad": bad,
            "budget": budget.allowed(),
            "remaining": budget.allowed() - bad,
        });
        if let Some(within_ms) = objective.within_ms {
            let within = format_duration(within_ms);
            if least < most {
                infos.insert(format!(
                    "the number of requests above {within} is an estimate between badAtLeast and badAtMost: it is exact for a bound of the histogram"
                ));
            }
            json["isDerived"] = objective.is_derived.into();
            (json["within"], json["badAtLeast"], json["badAtMost"]) = (within.into(), (*least).into(), (*most).into());
        }
        json
    }));
    let data = json!({ "from": rfc3339::format(to_ms - PERIOD_MS), "to": rfc3339::format(to_ms), "objectives": objectives });
    success(data, &warnings, &Vec::from_iter(infos))
}
