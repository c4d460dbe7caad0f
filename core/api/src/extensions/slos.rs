//! `slos`: the error budgets of a tenant's services.

use std::collections::BTreeSet;

use axum::response::Response;
use serde_json::json;
use tributary_model::{Duration, rfc3339};
use tributary_rules::format_duration;
use tributary_rules::slo::{self, Budget, Latency, PERIOD_MS};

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
        let Budget { service, objective, requests, bad } = budget;
        let mut json = json!({
            "service": service,
            "slo": objective.name(),
            "target": objective.target,
            "notify": objective.notify,
            "requests": requests,
            "bad": bad,
            "budget": budget.allowed(),
            "remaining": budget.allowed() - bad,
        });
        if let Some(Latency { within_ms, bound_ns }) = objective.latency {
            let (within, counted) =
                (format_duration(within_ms), Duration::ns(bound_ns).to_string());
            if bound_ns != within_ms as u64 * 1_000_000 {
                infos.insert(format!(
                    "no bucket ends at {within}, so requests count as fast within {counted}"
                ));
            }
            (json["within"], json["countedWithin"]) = (within.into(), counted.into());
        }
        json
    }));
    let data = json!({ "from": rfc3339::format(to_ms - PERIOD_MS), "to": rfc3339::format(to_ms), "objectives": objectives });
    success(data, &warnings, &Vec::from_iter(infos))
}
