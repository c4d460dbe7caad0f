//! Checks the API key of each request before a handler sees it.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tonic::Status;
use tributary_access::{
    Access, AllowedHosts, Caller, ConnectionActivity, Denied, KeyPolicy, Permission, Principal,
    Scope,
};
use tributary_runtime::{Clock, Counter};

use crate::routes::Routes;
use crate::serve::client_address;

/// Returns the permission that a request for an existing route needs, or `None` if it needs no API
/// key.
type Requirement = Arc<dyn Fn(&Request, &MatchedPath) -> Option<Permission> + Send + Sync>;

#[derive(Clone)]
pub struct Guard {
    pub access: Arc<Access>,
    pub keys: KeyPolicy,
    pub hosts: AllowedHosts,
    pub clock: Arc<dyn Clock>,
    /// Counts the requests that were rejected.
    pub denied: Arc<Counter>,
    /// Authenticates users by their session or token. Only cores with single sign-on have one.
    pub users: Option<Arc<dyn Authenticator>>,
}

/// Finds the user of a request that has no valid API key.
#[async_trait]
pub trait Authenticator: Send + Sync {
    /// Returns `None` if the request has neither a session nor a token.
    async fn authenticate(&self, headers: &HeaderMap) -> Result<Option<Principal>, Denied>;
}

impl Guard {
    /// Checks each request for the permission that its route declares. Handlers find a
    /// [`Caller`] and the permission among the extensions of the request.
    pub fn protect(&self, routes: Routes) -> Router {
        let mut declared = HashMap::<_, Vec<_>>::new();
        for route in routes.table() {
            declared.entry(route.path).or_default().push(*route);
        }
        let requirement = move |request: &Request, path: &MatchedPath| {
            let Some(routes) = declared.get(path.as_str()) else {
                return Some(Permission::Operate);
            };
            // No handler runs for any other method.
            routes
                .iter()
                .find(|route| route.methods.has(request.method()))
                .unwrap_or(&routes[0])
                .permission
        };
        self.layer(routes.into_unguarded(), Arc::new(requirement))
    }

    /// Checks each gRPC request for the permission of its method, which a `.proto` file declares.
    /// `required_permission` gets a request's path.
    pub fn protect_grpc(
        &self,
        router: Router,
        required_permission: fn(&str) -> Option<Permission>,
    ) -> Router {
        self.layer(router, Arc::new(move |request, _| required_permission(request.uri().path())))
    }

    /// Authorizes a request by its client certificate, API key or session. An error comes with the
    /// caller's name, which is empty if it is unknown.
    async fn authorize(
        &self,
        headers: &HeaderMap,
        sender: Option<&Arc<ConnectionActivity>>,
        wanted: Permission,
    ) -> Result<Caller, (Denied, String)> {
        self.hosts.check(self.keys, headers, false).map_err(|denied| (denied, String::new()))?;
        let now = self.clock.now();
        let certificate = sender.map_or(Ok(None), |sender| sender.certificate_for(headers, now));
        let certificate = certificate.map_err(|denied| (denied, String::new()))?;
        let decide = |principal: Option<&Principal>| {
            let with = |wanted| self.access.authorize(self.keys, headers, principal, wanted, now);
            with(wanted).map_err(|denied| {
                let name = match principal {
                    Some(principal) => principal.name.clone(),
                    None => with(Permission::AnyKey).unwrap_or_default().name,
                };
                (denied, name)
            })
        };
        match (decide(certificate), &self.users) {
            (Err((Denied::NoKey | Denied::UnknownKey, _)), Some(users)) => {
                let user = users.authenticate(headers).await;
                decide(user.map_err(|denied| (denied, String::new()))?.as_ref())
            }
            (decided, _) => decided,
        }
    }

    fn layer(&self, router: Router, requirement: Requirement) -> Router {
        router.layer(from_fn_with_state((self.clone(), requirement), check))
    }
}

async fn check(
    State((guard, requirement)): State<(Guard, Requirement)>,
    mut request: Request,
    next: Next,
) -> Response {
    let wanted = match request.extensions().get::<MatchedPath>() {
        Some(path) => requirement(&request, path),
        // The sender of any valid API key may learn that a path does not exist.
        None => Some(Permission::AnyKey),
    };
    let Some(wanted) = wanted else {
        return next.run(request).await;
    };
    let connection = request.extensions().get::<Arc<ConnectionActivity>>();
    let sender = if wanted == Permission::Data(Scope::Write) { connection } else { None };
    let headers = request.headers();
    match guard.authorize(headers, sender, wanted).await {
        Ok(caller) => {
            if let Some(connection) = request.extensions().get::<Arc<ConnectionActivity>>() {
                connection.set_tenant(&caller.tenant);
            }
            request.extensions_mut().insert(caller);
            request.extensions_mut().insert(wanted);
            next.run(request).await
        }
        Err((denied, actor)) => {
            guard.denied.add(1);
            let address = client_address(request.extensions());
            guard.access.refusals.log(&actor, &address, request.uri().path(), &denied.to_string());
            let content_type = request.headers().get(header::CONTENT_TYPE);
            if content_type.is_some_and(|name| name.as_bytes().starts_with(b"application/grpc")) {
                return grpc_refusal(&denied).into_http();
            }
            refusal(&denied)
        }
    }
}

fn grpc_refusal(denied: &Denied) -> Status {
    match denied.status() {
        StatusCode::UNAUTHORIZED => Status::unauthenticated(denied.to_string()),
        StatusCode::FORBIDDEN => Status::permission_denied(denied.to_string()),
        _ => Status::unavailable(denied.to_string()),
    }
}

/// The response to a denied request, in the error format of the Prometheus API.
fn refusal(denied: &Denied) -> Response {
    let (error_type, advice) = match denied.status() {
        // After a challenge for Basic authentication, a browser would send the key along with the
        // requests of other sites.
        StatusCode::UNAUTHORIZED => ("unauthorized", Some((header::WWW_AUTHENTICATE, "Bearer"))),
        StatusCode::FORBIDDEN => ("forbidden", None),
        _ => ("unavailable", Some((header::RETRY_AFTER, "2"))),
    };
    let body = json!({ "status": "error", "errorType": error_type, "error": denied.to_string() });
    let mut response =
        (denied.status(), [(header::CONTENT_TYPE, "application/json")], body.to_string())
            .into_response();
    response
        .headers_mut()
        .extend(advice.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}
