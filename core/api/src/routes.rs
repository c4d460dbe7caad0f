//! The table of the API's routes, and the middleware that they have in common.

use std::panic::AssertUnwindSafe;

use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use tower_http::CompressionLevel;
use tower_http::compression::CompressionLayer;
use tracing::error;
use tributary_access::Permission::{
    self, AnyKey, ChangeRules, Observe, Operate, ReadRules, ReadTenants,
};
use tributary_access::Scope;
use tributary_http::Methods::{Delete, Get, GetOrPost, Post, PostOrPut};
use tributary_http::Routes;

use crate::extensions::{
    admin, audit, cardinality, changes, cluster, incidents, regions, rejections, slos, slow_queries,
};
use crate::prometheus::{
    delete, discover, exemplars, federate, metadata, query, ruler, rules, status, syntax, targets,
    tsdb,
};
use crate::request::admit::admit;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::origin::reject_cross_origin;
use crate::request::response_cache::{ResponseCache, share};
use crate::state::Api;

const READ: Permission = Permission::Data(Scope::Read);
const DELETE: Permission = Permission::Data(Scope::Delete);
/// The paths that are refused when the API serves an edge's local copy of its data. There they
/// would seem to concern the edge's whole cluster.
const ONLY_ON_CORES: [&str; 4] = [
    "/api/v1/admin/tsdb/delete_series",
    "/api/v1/audit",
    "/api/v1/status/cluster",
    "/api/v1/status/edges",
];

/// All routes of the API. Those that parse a query or read a tenant's data run only after `admit`
/// has let them in.
pub fn routes(api: Api) -> Routes {
    let admitted = |routes: Routes<Api>| {
        routes.map(|router| router.route_layer(from_fn_with_state(api.clone(), admit)))
    };
    let same_origin =
        |routes: Routes<Api>| routes.map(|router| router.route_layer(from_fn(reject_cross_origin)));
    let finished = |routes: Routes<Api>| {
        routes.map(|router| {
            router
                .method_not_allowed_fallback(wrong_method)
                .layer(from_fn_with_state(api.clone(), guard))
                // Responses are very repetitive, so a higher level would hardly save more.
                .layer(CompressionLayer::new().quality(CompressionLevel::Fastest))
        })
    };
    let cache = ResponseCache::new(api.storage().cluster.access().clone());
    let shared = finished(admitted(reads()))
        .map(|router| router.route_layer(from_fn_with_state(cache, share)));
    let others = admitted(parsing().merge(same_origin(deletes().merge(ruler_reads()))))
        .merge(statuses())
        .merge(same_origin(operations().merge(ruler_changes())));
    shared
        .merge(finished(others.map(|router| router.fallback(no_such_path))))
        .map(|router| router.with_state(api.clone()))
}

#[rustfmt::skip]
fn reads() -> Routes<Api> {
    Routes::default()
        .route(GetOrPost, "/api/v1/query", ReadTenants, query::instant, "Evaluates a PromQL query at one time.")
        .route(GetOrPost, "/api/v1/query_range", ReadTenants, query::range, "Evaluates a PromQL query over a range of time.")
        .route(GetOrPost, "/api/v1/query_exemplars", ReadTenants, exemplars::query, "Lists the exemplars of a query's series, with their trace ids.")
        .route(GetOrPost, "/api/v1/labels", ReadTenants, discover::names, "Lists label names.")
        .route(Get, "/api/v1/label/{name}/values", ReadTenants, discover::values, "Lists the values of a label.")
        .route(GetOrPost, "/api/v1/series", ReadTenants, discover::series, "Lists the series that match `match[]`.")
        .route(Get, "/api/v1/metadata", ReadTenants, metadata::metadata, "Lists the types and help texts of metrics.")
        .route(Get, "/api/v1/rules", READ, rules::rules, "Lists the recording and alerting rules, with their state.")
        .route(Get, "/api/v1/alerts", READ, rules::alerts, "Lists the pending and firing alerts.")
        .route(Get, "/api/v1/alertmanagers", READ, rules::alertmanagers, "Lists the Alertmanagers that get the tenant's alerts.")
        .route(Get, "/api/v1/slos", READ, slos::budgets, "Lists the SLOs with their remaining error budgets. With `service`, only those of that service.")
        .route(Get, "/api/v1/services", READ, changes::services, "Lists the incidents, the services with their changes, and the calls between them. With `service`, only those of that service.")
        .route(Get, "/api/v1/incidents", READ, incidents::list, "Lists the recorded incidents, and says how far the data has been examined. With `id`, one incident with its changes.")
        .route(Get, "/api/v1/causes", READ, changes::causes, "Names the labels that account for a change.")
        .route(GetOrPost, "/api/v1/heatmap", READ, changes::heatmap, "Counts the requests in each fine latency bucket, for each `step` from `start` to `end`.")
        .route(Get, "/api/v1/status/regions", READ, regions::regions, "Says up to what time the data of each region is complete.")
        .route(Get, "/api/v1/status/rejections", READ, rejections::rejections, "Lists the tenant's rejected data, by reason.")
        .route(Get, "/api/v1/status/tsdb", READ, tsdb::status, "Counts series and label values, and reports the size of the store.")
        .route(Get, "/api/v1/status/cardinality", READ, cardinality::report, "Lists the `limit` services, metrics and labels with the most label sets today, with their growth and their cost.")
        .route(Get, "/api/v1/status/templates", READ, cardinality::templates, "Lists the templates of span names.")
        .route(Get, "/federate", ReadTenants, federate::federate, "Returns the latest samples of `match[]`, for another Prometheus to scrape.")
}

#[rustfmt::skip]
fn parsing() -> Routes<Api> {
    Routes::default()
        .route(GetOrPost, "/api/v1/format_query", AnyKey, syntax::format, "Formats a PromQL query.")
        .route(GetOrPost, "/api/v1/parse_query", AnyKey, syntax::parse, "Returns the syntax tree of a PromQL query.")
}

#[rustfmt::skip]
fn deletes() -> Routes<Api> {
    Routes::default()
        .route(PostOrPut, "/api/v1/admin/tsdb/delete_series", DELETE, delete::delete_series, "Deletes the series that match `match[]` from `start` to `end`. Of span metrics, it deletes the windows that end after `start`: 12:02 to 12:03 deletes that minute's spans.")
}

#[rustfmt::skip]
fn statuses() -> Routes<Api> {
    Routes::default()
        .route(Get, "/api/v1/targets", Observe, targets::targets, "Lists the node's own ports that it probes, with their health.")
        .route(Get, "/api/v1/scrape_pools", Observe, targets::scrape_pools, "Lists the jobs of these targets.")
        .route(Get, "/api/v1/status/cluster", Observe, cluster::status, "Returns the cluster status, with all cores and shards.")
        .route(Get, "/api/v1/audit", Observe, audit::list, "Lists the newest `limit` records of the audit log since `start`, for a `tenant` or with the text `search`.")
        .route(Get, "/api/v1/status/edges", Observe, cluster::edges, "Lists the edges.")
        .route(Get, "/api/v1/status/slow_queries", READ, slow_queries::list, "Lists the tenant's latest slow queries on this core, with their reports.")
        .route(Get, "/api/v1/status/config", Observe, status::config, "Returns the node's configuration as YAML.")
        .route(Get, "/api/v1/status/runtimeinfo", Observe, status::runtime_info, "Returns the node's start time and its retention.")
        .route(Get, "/api/v1/status/buildinfo", AnyKey, status::build_info, "Returns the version, from which Grafana learns what the API supports.")
        .route(Get, "/api/v1/status/flags", AnyKey, status::flags, "Returns some settings under the names of Prometheus's flags.")
        .route(Get, "/api/v1/status/web_ui", AnyKey, status::web_ui, "Returns the settings that the web UI needs.")
        .route(Get, "/api/v1/status/walreplay", AnyKey, status::wal_replay, "Reports that no replay is running, for clients of Prometheus.")
        .route(Get, "/api/v1/notifications", AnyKey, status::notifications, "Returns an empty list, for clients of Prometheus.")
        .route(Get, "/health", None, async || "OK", "Answers `OK`.")
        .route(Get, "/-/healthy", None, async || "Tributary is healthy.\n", "Prometheus's liveness check.")
        .route(Get, "/-/ready", None, async || "Tributary is ready.\n", "Prometheus's readiness check.")
}

#[rustfmt::skip]
fn operations() -> Routes<Api> {
    Routes::default()
        .route(Post, "/api/v1/admin/tsdb/checkpoint", Operate, admin::checkpoint, "Writes what is in memory to tables, so that the next start is quick.")
        .route(Post, "/api/v1/admin/tsdb/scrub", Operate, admin::scrub, "Checks all stored data for damage.")
}

/// Merges the routes of the ruler configuration API under its three prefixes. `mimirtool` and Alloy
/// use the first, Grafana the second, and Cortex's tools the third.
macro_rules! under_ruler_prefixes {
    ($routes:ident) => {
        $routes!("/prometheus/config/v1/rules")
            .merge($routes!("/config/v1/rules"))
            .merge($routes!("/api/prom/rules"))
    };
}

#[rustfmt::skip]
fn ruler_reads() -> Routes<Api> {
    macro_rules! routes {
        ($prefix:literal) => {
            Routes::default()
                .route(Get, $prefix, ReadRules, ruler::list, "Lists the rule groups by namespace, in YAML.")
                .route(Get, concat!($prefix, "/{namespace}"), ReadRules, ruler::namespace, "Lists the rule groups of a namespace.")
                .route(Get, concat!($prefix, "/{namespace}/{name}"), ReadRules, ruler::group, "Returns a rule group.")
        };
    }
    under_ruler_prefixes!(routes)
}

#[rustfmt::skip]
fn ruler_changes() -> Routes<Api> {
    macro_rules! routes {
        ($prefix:literal) => {
            Routes::default()
                .route(Post, concat!($prefix, "/{namespace}"), ChangeRules, ruler::put_group, "Adds or replaces a rule group.")
                .route(Delete, concat!($prefix, "/{namespace}"), ChangeRules, ruler::delete_namespace, "Deletes a namespace.")
                .route(Delete, concat!($prefix, "/{namespace}/{name}"), ChangeRules, ruler::delete_group, "Deletes a rule group.")
        };
    }
    under_ruler_prefixes!(routes)
}

/// The middleware of all routes. It counts errors, refuses on an edge what only cores do, and turns
/// the panic of a handler into an internal error.
async fn guard(State(api): State<Api>, request: Request, next: Next) -> Response {
    let path = request.uri().path().to_owned();
    let is_ruler_route = matches!(request.extensions().get(), Some(ReadRules | ChangeRules));
    if api.options().edge_view.is_some() && (is_ruler_route || ONLY_ON_CORES.contains(&&*path)) {
        let refusal = format!("this is the local copy of an edge: use {path} of a core");
        return ApiError::new(ApiErrorKind::NotFound, refusal).into_response();
    }
    // Unwind safe: handlers share only counters, and permits that are released when a handler
    // unwinds.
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
    let method = request.method();
    let path = request.uri().path();
    ApiError::new(ApiErrorKind::Method, format!("{path} does not support the method {method}"))
}

async fn no_such_path(request: Request) -> ApiError {
    let path = request.uri().path();
    ApiError::new(ApiErrorKind::NotFound, format!("there is no path {path:?}"))
}
