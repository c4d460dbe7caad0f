//! `slos`: the error budgets of a tenant's services, or of the one that `service` names.

use std::collections::BTreeSet;

use axum::response::Response;
use serde::Serialize;
use tributary_model::rfc3339;
use tributary_rules::format_duration;
use tributary_rules::slo::{self, Budget, PERIOD};
use tributary_time::Timestamp;
use ts_rs::TS;

use crate::request::envelope::success;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct ErrorBudgets<'a> {
    from: String,
    to: String,
    objectives: Vec<ErrorBudget<'a>>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
struct ErrorBudget<'a> {
    service: &'a str,
    slo: &'a str,
    target: f64,
    notify: bool,
    requests: f64,
    seen_spans: f64,
    bad: f64,
    budget: f64,
    remaining: f64,
    /// The latency threshold. Only latency SLOs have this field and the following ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    within: Option<String>,
    /// Whether `within` was derived from the service's own history, and not configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    is_derived: Option<bool>,
    /// The lower bound of `bad`, which is an estimate if the latency threshold lies inside a
    /// histogram bucket. `badAtMost` is the upper bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    bad_at_least: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bad_at_most: Option<f64>,
}

pub(crate) async fn budgets(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let to =
        parameters.time("time")?.unwrap_or_else(|| api.now()).clamp(Timestamp::EPOCH, api.now());
    let storage = api.storage();
    let tenant = api.tenant();
    let objectives = storage.rules.objectives(tenant);
    let objectives =
        objectives.map_err(|error| ApiError::new(ApiErrorKind::Internal, error.to_string()))?;
    let service = parameters.all("service").next();
    let source = storage.reader.query(Default::default());
    let read = slo::budgets(&source, tenant, &storage.naming, &objectives, service, to);
    let (budgets, warnings) = Box::pin(read).await?;
    let mut infos = BTreeSet::new();
    let objectives: Vec<_> = budgets.iter().map(|budget| {
        let Budget { service, objective, requests, bad, bad_range: [least, most], seen } = budget;
        let within = objective.within.map(format_duration);
        if least < most && let Some(within) = &within {
            infos.insert(format!(
                "the number of requests above {within} is an estimate, since that time lies inside a bucket of the histogram"
            ));
        }
        ErrorBudget {
            service,
            slo: objective.name(),
            target: objective.target,
            notify: objective.notify,
            requests: *requests,
            seen_spans: *seen,
            bad: *bad,
            budget: budget.allowed(),
            remaining: budget.allowed() - bad,
            is_derived: within.is_some().then_some(objective.is_derived),
            bad_at_least: within.is_some().then_some(*least),
            bad_at_most: within.is_some().then_some(*most),
            within,
        }
    }).collect();
    let data =
        ErrorBudgets { from: rfc3339::format(to - PERIOD), to: rfc3339::format(to), objectives };
    success(data, &warnings, &infos.into_iter().collect::<Vec<_>>())
}
