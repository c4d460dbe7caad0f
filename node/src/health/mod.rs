//! The health port, 13133: whether the node is running, and the health of its components.
//!
//! - `/` and `/health` are for load balancers and respond like the Collector's `health_check`
//!   extension: 200 while the node is running, 503 while it starts and as soon as it begins to
//!   stop, before any of its other ports close.
//! - `/health/live` and `/health/ready` are the probes of Kubernetes. Once a node is ready, it
//!   stays so until it stops: otherwise the failure of one node could take all others out of their
//!   Service.
//! - `/health/status` responds like `/health`, with the health of each component. With `?verbose`,
//!   the response has the format of the Collector's `healthcheckv2` extension. There are two
//!   formats because clients of both extensions use this path, and `status` has a different meaning
//!   in each. The HTTP status remains 200 while a component is degraded, since the node continues
//!   to work.
//! - `/health/cluster` asks all cores, so it can take seconds, and is not for load balancers.
//!
//! Each request checks all components ([`Health::watch`]), which do not depend on this port.
//! The port needs no credentials, and ignores them.

mod available;
mod cluster;
mod edge;
mod registry;
mod status;
mod store;
mod target;

use axum::extract::RawQuery;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
pub use edge::edge;
pub use registry::{ComponentHealth, Health, NotReady};
use serde::Serialize;
pub use store::store;
pub use target::target;
use tributary_admin_proto::HealthLevel;
use tributary_http::{Methods, Routes};

/// The routes of the health port.
pub fn routes(health: Health) -> Routes {
    let available = {
        let health = health.clone();
        move || {
            let health = health.clone();
            async move { answer(&health, available::report) }
        }
    };
    let ready = {
        let health = health.clone();
        async move || match health.reason_not_ready() {
            None => (StatusCode::OK, "ready\n".to_owned()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason + "\n"),
        }
    };
    let cluster = {
        let health = health.clone();
        async move || cluster_response(&health).await
    };
    let status = move |RawQuery(query): RawQuery| {
        let health = health.clone();
        async move {
            if is_verbose(query.as_deref()) {
                answer(&health, status::report)
            } else {
                answer(&health, status::brief)
            }
        }
    };
    let not_found = async || {
        (
            StatusCode::NOT_FOUND,
            "not found: this port has /health, /health/live, /health/ready, /health/status and /health/cluster\n",
        )
    };
    Routes::default()
        .route(
            Methods::Get,
            "/health",
            None,
            available.clone(),
            "Answers 200, or 503 while the node starts or stops.",
        )
        .route(Methods::Get, "/", None, available, "The same as `/health`.")
        .route(
            Methods::Get,
            "/health/live",
            None,
            async || "live\n",
            "Answers 200 from the first moment, whatever other nodes do.",
        )
        .route(
            Methods::Get,
            "/health/ready",
            None,
            ready,
            "Like `/health`, but also answers 503 with the reason until a core has caught up, and until an edge knows the pods.",
        )
        .route(
            Methods::Get,
            "/health/status",
            None,
            status,
            "Returns the health of the node, and with `?verbose` that of each component.",
        )
        .route(
            Methods::Get,
            "/health/cluster",
            None,
            cluster,
            "Returns the health of the whole cluster, with 503 if it is unhealthy. Only a running core has it.",
        )
        .map(|router| router.fallback(not_found))
}

async fn cluster_response(health: &Health) -> Response {
    let cluster = health.cluster_health().await;
    let code = match cluster.as_ref().map(|cluster| cluster.level) {
        None => StatusCode::NOT_FOUND,
        Some(HealthLevel::Healthy | HealthLevel::Degraded) => StatusCode::OK,
        Some(HealthLevel::Unhealthy) => StatusCode::SERVICE_UNAVAILABLE,
    };
    json_response(code, &cluster)
}

fn is_verbose(query: Option<&str>) -> bool {
    let names = query.into_iter().flat_map(|query| query.split('&'));
    names.filter_map(|pair| pair.split('=').next()).any(|name| name == "verbose")
}

fn answer<R: Serialize>(health: &Health, report: impl FnOnce(&Health) -> R) -> Response {
    // The code comes first, so that a stop which begins meanwhile never yields 503 with "Server
    // available".
    let code = if health.is_available() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    json_response(code, &report(health))
}

fn json_response(code: StatusCode, report: &impl Serialize) -> Response {
    let body = serde_json::to_string(report).expect("reports contain only strings and booleans");
    (code, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}
