//! The routes of the API, and what all of them have in common.

use std::panic::AssertUnwindSafe;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures::FutureExt;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tracing::error;
use tributary_access::{Permission, Scope};

use super::admission::admit;
use super::error::{ApiError, ApiErrorKind};
use super::shared_answers::{SharedAnswers, share};
use super::state::Api;
use super::{
    admin, changes, discover, exemplars, federate, metadata, query, regions, rejections, rules,
    slos, status, syntax, targets, tsdb,
};

/// The routes of the API, `/health`, and Prometheus's `/-/healthy` and `/-/ready`.
pub fn router(api: Api) -> Router {
    Router::new()
        .route("/api/v1/query", get(query::instant).post(query::instant))
        .route("/api/v1/query_range", get(query::range).post(query::range))
        .route("/api/v1/format_query", get(syntax::format).post(syntax::format))
        .route("/api/v1/parse_query", get(syntax::parse).post(syntax::parse))
        .route("/api/v1/query_exemplars", get(exemplars::query).post(exemplars::query))
        .route("/api/v1/labels", get(discover::names).post(discover::names))
        .route("/api/v1/label/{name}/values", get(discover::values))
        .route("/api/v1/series", get(discover::series).post(discover::series))
        .route("/api/v1/metadata", get(metadata::metadata))
        .route("/api/v1/targets", get(targets::targets))
        .route("/api/v1/scrape_pools", get(targets::scrape_pools))
        .route("/api/v1/alertmanagers", get(rules::alertmanagers))
        .route("/api/v1/notifications", get(status::notifications))
        .route("/api/v1/rules", get(rules::rules))
        .route("/api/v1/alerts", get(rules::alerts))
        .route("/api/v1/slos", get(slos::budgets))
        .route("/api/v1/services", get(changes::services))
        .route("/api/v1/causes", get(changes::causes))
        .route("/api/v1/status/page", get(status::page))
        .route("/api/v1/status/buildinfo", get(status::build_info))
        .route("/api/v1/status/config", get(status::config))
        .route("/api/v1/status/flags", get(status::flags))
        .route("/api/v1/status/runtimeinfo", get(status::runtime_info))
        .route("/api/v1/status/walreplay", get(status::wal_replay))
        .route("/api/v1/status/regions", get(regions::regions))
        .route("/api/v1/status/rejections", get(rejections::rejections))
        .route("/api/v1/status/tsdb", get(tsdb::status))
        .route("/federate", get(federate::federate))
        .merge(admin::routes())
        .route("/health", get(|| async { "OK" }))
        .route("/-/healthy", get(|| async { "Tributary is healthy.\n" }))
        .route("/-/ready", get(|| async { "Tributary is ready.\n" }))
        .route_layer(from_fn_with_state(api.clone(), admit))
        .method_not_allowed_fallback(wrong_method)
        .fallback(no_such_path)
        .layer(from_fn_with_state(api.clone(), guard))
        // Answers are very repetitive, so a higher level would hardly save more.
        .layer(CompressionLayer::new().quality(CompressionLevel::Fastest))
        .layer(from_fn_with_state(SharedAnswers::default(), share))
        .with_state(api)
}

/// The permission that each path of the API's port requires. A path that is not listed needs an operator key with all rights.
pub fn demands(path: &str) -> Option<Permission> {
    Some(match path.strip_prefix("/api/v1/").unwrap_or(path) {
        _ if crate::web::is_own(path) => return None,
        "/health" | "/-/healthy" | "/-/ready" => return None,
        "format_query" | "parse_query" | "status/buildinfo" | "status/flags" | "status/page"
        | "status/walreplay" | "notifications" => Permission::AnyKey,
        "query" | "query_range" | "query_exemplars" | "labels" | "series" | "metadata"
        | "rules" | "alerts" | "alertmanagers" | "slos" | "services" | "causes" | "status/tsdb"
        | "status/regions" | "status/rejections" | "/federate" => Permission::Data(Scope::Read),
        name if name.starts_with("label/") => Permission::Data(Scope::Read),
        "write" => Permission::Data(Scope::Write),
        "admin/tsdb/delete_series" => Permission::Data(Scope::Delete),
        "/metrics" | "targets" | "scrape_pools" | "status/config" | "status/runtimeinfo"
        | "status/cluster" | "status/edges" | "admin/tsdb/exports" => Permission::Observe,
        _ => Permission::Operate,
    })
}

/// Counts requests and errors. If a handler panics, answers with an internal error.
async fn guard(State(api): State<Api>, request: Request, next: Next) -> Response {
    let path = request.uri().path().to_owned();
    api.metrics().count_request(&path);
    // Unwind safe: handlers share only counters, and permits that are released when a handler unwinds.
    let outcome = AssertUnwindSafe(next.run(request)).catch_unwind().await;
    let response = outcome.unwrap_or_else(|_| {
        error!(path, "a request caused a panic; please report this bug with the query");
        ApiError::new(ApiErrorKind::Internal, "internal error: see the log of the server")
            .into_response()
    });
    if let Some(kind) = response.extensions().get::<ApiErrorKind>() {
        api.metrics().count_error(*kind);
    }
    response
}

async fn wrong_method(request: Request) -> ApiError {
    let (method, path) = (request.method(), request.uri().path());
    ApiError::new(ApiErrorKind::Method, format!("{path} does not support the method {method}"))
}

async fn no_such_path(request: Request) -> ApiError {
    let path = request.uri().path();
    ApiError::new(ApiErrorKind::NotFound, format!("there is no path {path:?}"))
}
