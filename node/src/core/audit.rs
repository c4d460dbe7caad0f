//! Tells the audit log who makes each request to the API and to the admin port.
//!
//! The permission of a route or a method says whether it is audited. If its handler has recorded
//! nothing, the request is recorded by its path, so a new one cannot be forgotten.

use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tokio::time::timeout;
use tonic::{Code, Status};
use tributary_access::{Caller, Permission};
use tributary_http::client_address;
use tributary_metadata::{Actor, AuditEvent, AuditOwner, AuditRecord};
use tributary_oidc::SignInError;
use tributary_raft::{AuditScope, Cluster};

/// How long a response waits for the audit record of a request that has changed nothing. Such a
/// request has to get a response also while the cluster has no quorum.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the middleware that audits requests to a router. The guard has to be added afterwards, so
/// that it runs first.
pub(super) fn audited(router: Router, cluster: &Cluster) -> Router {
    router.layer(from_fn_with_state(cluster.clone(), audit))
}

async fn audit(State(cluster): State<Cluster>, mut request: Request, next: Next) -> Response {
    let permission = request.extensions().get::<Permission>().copied();
    // Nodes join without a permission.
    if permission.is_some_and(|permission| !permission.is_audited()) {
        return next.run(request).await;
    }
    let caller = request.extensions().get::<Caller>().cloned().unwrap_or_default();
    let (unnamed, section) = match permission {
        None => ("node", AuditOwner::Nodes),
        Some(Permission::Data(_) | Permission::ChangeRules) if !caller.is_operator => {
            ("anonymous", AuditOwner::Tenant(caller.tenant.clone()))
        }
        Some(Permission::Data(_)) => ("anonymous", AuditOwner::DeletesOfOperators),
        Some(_) => ("anonymous", AuditOwner::Operators),
    };
    let scope = AuditScope::new(Actor {
        name: if caller.name.is_empty() { unnamed.into() } else { caller.name.clone() },
        address: client_address(request.extensions()),
        section,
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

/// Returns why a request has failed, for the log, or `None` if there is no failure to log. A gRPC
/// status's message is included only for public methods, since one for an operator can quote a file
/// with a secret in it.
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
