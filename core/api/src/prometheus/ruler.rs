//! The ruler configuration API of Cortex and Mimir, through which `mimirtool`, Alloy and Grafana
//! store rule groups. A namespace is a rule file.

use axum::body::Body;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tributary_model::Limit;
use tributary_rules::{Author, RulerGroup, RulesError};

use crate::request::envelope::success;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::read_whole_body;
use crate::request::tenant_api::TenantApi;

pub(crate) async fn list(api: TenantApi) -> Response {
    yaml(RulerGroup::listing(&api.storage().rules.namespaces(api.tenant())))
}

pub(crate) async fn namespace(
    api: TenantApi,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let mut namespaces = api.storage().rules.namespaces(api.tenant());
    namespaces.retain(|known, _| *known == name);
    if namespaces.is_empty() {
        return Err(ApiError::new(ApiErrorKind::NotFound, "no rule groups found"));
    }
    Ok(yaml(RulerGroup::listing(&namespaces)))
}

pub(crate) async fn group(
    api: TenantApi,
    Path((namespace, name)): Path<(String, String)>,
) -> Result<Response, ApiError> {
    let groups = api.storage().rules.namespaces(api.tenant()).remove(&namespace);
    let found = groups.into_iter().flatten().find(|group| group.name == name);
    // Grafana looks for these words.
    let found =
        found.ok_or_else(|| ApiError::new(ApiErrorKind::NotFound, "group does not exist"))?;
    Ok(yaml(found.to_yaml()))
}

pub(crate) async fn put_group(
    api: TenantApi,
    Path(namespace): Path<String>,
    body: Body,
) -> Result<Response, ApiError> {
    let bad_data = |problem: String| ApiError::new(ApiErrorKind::BadData, problem);
    let body = read_whole_body(body, Limit::RULE_GROUP_BYTES, api.options().form_timeout).await?;
    let text = str::from_utf8(&body).map_err(|_| bad_data("the rule group is not UTF-8".into()))?;
    let _slot = api.storage().rules.admit(api.tenant()).await;
    let group = tributary_runtime::off_runtime(|| RulerGroup::parse(text));
    let group = group.map_err(|error| bad_data(error.to_string()))?;
    accepted(api.storage().rules.put_group(api.tenant(), author(&api)?, &namespace, group).await)
}

pub(crate) async fn delete_namespace(
    api: TenantApi,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    accepted(api.storage().rules.delete(api.tenant(), author(&api)?, &[name]).await)
}

pub(crate) async fn delete_group(
    api: TenantApi,
    Path((namespace, name)): Path<(String, String)>,
) -> Result<Response, ApiError> {
    accepted(api.storage().rules.delete_group(api.tenant(), author(&api)?, &namespace, &name).await)
}

/// Returns who is changing the tenant's rules: an operator or the tenant's team. An operator and a
/// proxy can name any tenant, so this also checks that the tenant exists.
fn author(api: &TenantApi) -> Result<Author, ApiError> {
    let found = api.storage().control.tenants.find_in_use(api.tenant().as_str());
    found.map_err(|error| ApiError::new(ApiErrorKind::NotFound, error.to_string()))?;
    Ok(if api.is_operator() { Author::Operator } else { Author::Team })
}

fn accepted(outcome: Result<(), RulesError>) -> Result<Response, ApiError> {
    outcome.map_err(|error| {
        let kind = match error {
            RulesError::InvalidFiles(_) | RulesError::Invalid(_) => ApiErrorKind::BadData,
            RulesError::NotFound(_) => ApiErrorKind::NotFound,
            RulesError::Unreadable(_) => ApiErrorKind::Internal,
            RulesError::Change(_) => ApiErrorKind::Unavailable,
        };
        ApiError::new(kind, error.to_string())
    })?;
    Ok((StatusCode::ACCEPTED, success((), &[], &[])?).into_response())
}

fn yaml(text: String) -> Response {
    ([(header::CONTENT_TYPE, "application/yaml")], text).into_response()
}
