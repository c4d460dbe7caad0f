//! Tells the audit log who makes each request to the API and to the admin port.
//!
//! The permission of a route or a method says whether it is audited. If its handler has recorded
//! nothing, the request is recorded by its path, so a new one cannot be forgotten.

use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use tokio::time::timeout;
use tonic::{Code, Status};
use tributary_access::{Caller, Permission};
use tributary_http::client_address;
use tributary_metadata::{Actor, AuditEvent, AuditRecord};
use tributary_oidc::SignInError;
use tributary_raft::{AuditScope, Cluster};

/// A checkpoint, for example, has to respond also while the cluster has no majority.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// A tenant must not evict these records, and a read-only operator not those of full operators.
const DELETES_OF_OPERATORS: &str = "(deletes of operators)";

/// The guard has to be added afterwards, so that it runs first.
pub(super) fn audited(router: Router, cluster: &Cluster) -> Router {
    router.layer(from_fn_with_state(cluster.clone(), audit))
}

async fn audit(State(cluster): State<Cluster>, request: Request, next: Next) -> Response {
    let is_operation = request.extensions().get() == Some(&Permission::Operate)
        && request.uri().path().starts_with("/api/");
    let recorded = record(cluster, request, next);
    if !is_operation {
        return recorded.await;
    }
    // A checkpoint or a scrub goes on if its client disconnects, so its record must too.
    let response = tokio::spawn(recorded).await;
    response.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

async fn record(cluster: Cluster, mut request: Request, next: Next) -> Response {
    let permission = request.extensions().get::<Permission>().copied();
    // Nodes join without a permission.
    if permission.is_some_and(|permission| !permission.is_audited()) {
        return next.run(request).await;
    }
    let caller = request.extensions().get::<Caller>().cloned().unwrap_or_default();
    let (unnamed, section) = match permission {
        None => ("node", Actor::NODES),
        Some(Permission::Data(_)) if caller.is_operator => ("anonymous", DELETES_OF_OPERATORS),
        Some(Permission::Data(_)) => ("anonymous", caller.tenant.as_str()),
        Some(_) => ("anonymous", Actor::OPERATORS),
    };
    let scope = AuditScope::new(Actor {
        name: if caller.name.is_empty() { unnamed.into() } else { caller.name.clone() },
        address: client_address(request.extensions()),
        section: section.into(),
    });
    let path = request.uri().path().to_owned();
    request.extensions_mut().insert(scope.clone());
    let response = scope.run(next.run(request)).await;
    match failure(&response, permission.is_none()) {
        _ if scope.has_record() => {}
        Some(reason) => {
            cluster.access().refusals.log(&caller.name, &scope.actor.address, &path, &reason);
        }
        None if permission.is_some() => {
            let record = AuditRecord {
                actor: scope.actor.clone(),
                error: Some(String::new()),
                ..cluster.audit_record(AuditEvent::new("request", path))
            };
            let _ = timeout(RECORD_TIMEOUT, Box::pin(cluster.record_outcome(record))).await;
        }
        None => {}
    }
    response
}

/// The message for an operator is left out, since it can quote a file with a secret in it.
fn failure(response: &Response, is_public: bool) -> Option<String> {
    if let Some(error) = response.extensions().get::<SignInError>() {
        return Some(error.to_string());
    }
    match Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok) {
        None if response.status().as_u16() >= 400 => Some(response.status().to_string()),
        None => None,
        // Nodes repeat such a call until the cluster can answer it.
        Some(status) if is_public && status.code() == Code::Unavailable => None,
        Some(status) if is_public => Some(status.message().into()),
        Some(status) => Some(status.code().to_string()),
    }
}
