//! The routes by which the web UI signs in and out.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::map_response;
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use tributary_access::{Fingerprint, Role, Scope};
use tributary_http::Methods::{Get, Post};
use tributary_http::Routes;
use tributary_time::Millis;

use crate::cookies::{Cookies, SESSION};
use crate::error::{Result, SignInError};
use crate::session::{CodeFlow, Sealed};
use crate::sign_in::SignIn;

/// The time that a user has to finish signing in at the provider.
const FLOW_LIFETIME: Millis = Millis::from_mins(10);
/// The maximum length in bytes of the link to which the browser returns after signing in. A longer
/// one does not fit into the cookie, and leads to the overview instead.
const MAX_RETURN_BYTES: usize = 2500;

type Configured = Option<Arc<SignIn>>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Parameters {
    return_to: String,
    state: String,
    code: String,
    error: String,
}

#[rustfmt::skip]
pub fn routes(sign_in: Configured) -> Routes {
    Routes::default()
        .route(Get, "/auth/session", None, session, "Says whether the cluster has single sign-on, and who is signed in.")
        .route(Get, "/auth/login", None, login, "Sends the browser to the OpenID provider, and afterwards to the view `return_to`.")
        .route(Get, "/auth/callback", None, callback, "The redirect URI, at which the browser gets its session.")
        .route(Post, "/auth/refresh", None, refresh, "Extends the session, with the groups that the user has now.")
        .route(Post, "/auth/logout", None, logout, "Ends all sessions of the user.")
        .map(|router| router.route_layer(map_response(private)).with_state(sign_in))
}

async fn session(State(sign_in): State<Configured>, headers: HeaderMap) -> impl IntoResponse {
    let login_url =
        sign_in.as_ref().map(|sign_in| format!("{}/auth/login", sign_in.options.external_url));
    let user = match sign_in {
        Some(sign_in) => describe_user(&sign_in, &headers).await,
        None => None,
    };
    let body = json!({ "login_url": login_url, "user": user });
    ([(header::CONTENT_TYPE, "application/json")], body.to_string())
}

async fn describe_user(sign_in: &SignIn, headers: &HeaderMap) -> Option<Value> {
    let SignIn { options, cluster, .. } = sign_in;
    let sealed = Cookies(options).session(headers)?;
    // If the session cannot be checked now, the web UI gets the reason from its refresh.
    let is_checked = sign_in.check(sealed).await.is_ok();
    let session = sign_in.open(sealed).ok()?;
    let principal = session.principal(options);
    let is_valid = is_checked && principal.expires > cluster.now();
    let roles = if is_valid { principal.roles } else { Vec::new() };
    let tenants = cluster.access().tenant_registry().tenants_of(&roles, Scope::Read);
    Some(json!({
        "name": session.user.name,
        "needs_refresh": !is_valid,
        "is_operator": roles.iter().any(Role::is_operator),
        "tenants": tenants.iter().map(ToString::to_string).collect::<Vec<_>>(),
    }))
}

async fn login(
    State(sign_in): State<Configured>,
    Query(query): Query<Parameters>,
) -> Result<Response> {
    let sign_in = sign_in.ok_or_else(SignInError::not_configured)?;
    let return_to = if is_view(&query.return_to) { query.return_to } else { String::new() };
    let (url, flow) = sign_in.begin_code_flow(return_to).await?;
    let cookie = Cookies(&sign_in.options).set(
        &flow_cookie(&flow.state),
        &flow.seal(&sign_in.cipher()),
        FLOW_LIFETIME,
    );
    Ok(([cookie], Redirect::to(&url)).into_response())
}

async fn callback(
    State(sign_in): State<Configured>,
    Query(query): Query<Parameters>,
    headers: HeaderMap,
) -> Result<Response> {
    let sign_in = sign_in.ok_or_else(SignInError::not_configured)?;
    let SignIn { options, cluster, .. } = &*sign_in;
    let cookies = Cookies(options);
    let name = &flow_cookie(&query.state);
    let flow = cookies.get(&headers, name).and_then(|flow| CodeFlow::open(flow, &sign_in.cipher()));
    let is_own =
        |flow: &CodeFlow| flow.state == query.state && cluster.now() < flow.began + FLOW_LIFETIME;
    let Some(flow) = flow.filter(is_own) else {
        return Err(SignInError::Refused(format!(
            "this browser has not begun this sign-in within the last 10 minutes: open {} again",
            options.external_url
        )));
    };
    if query.code.is_empty() {
        return Err(SignInError::Refused(format!("the provider refuses: {:.100}", query.error)));
    }
    let view = format!("{}/{}", options.external_url, flow.return_to);
    let session = sign_in.finish_code_flow(flow, query.code).await?.session;
    let set = [
        cookies.set(SESSION, &session, options.session_lifetime),
        cookies.set(name, "", Millis::ZERO),
    ];
    Ok((AppendHeaders(set), Redirect::to(&view)).into_response())
}

async fn refresh(State(sign_in): State<Configured>, headers: HeaderMap) -> Result<Response> {
    let sign_in = sign_in.ok_or_else(SignInError::not_configured)?;
    let cookies = Cookies(&sign_in.options);
    let session = sign_in.refresh(cookies.session(&headers).unwrap_or_default()).await?.session;
    let cookie = cookies.set(SESSION, &session, sign_in.options.session_lifetime);
    Ok((StatusCode::NO_CONTENT, [cookie]).into_response())
}

async fn logout(State(sign_in): State<Configured>, headers: HeaderMap) -> Result<Response> {
    let sign_in = sign_in.ok_or_else(SignInError::not_configured)?;
    let cookies = Cookies(&sign_in.options);
    let session =
        cookies.session(&headers).ok_or_else(|| SignInError::refused("no user is signed in"))?;
    let outcome = sign_in.sign_out(session).await.map(|()| StatusCode::NO_CONTENT);
    let outcome = outcome.map_err(|error| {
        let message = "This browser is signed out, but a copy of its session would still be valid";
        (error.status(), format!("{message}: {error}.\n"))
    });
    Ok(([cookies.set(SESSION, "", Millis::ZERO)], outcome).into_response())
}

/// Whether a link is the name of a view with its parameters, such as `service?name=cart`.
pub(crate) fn is_view(link: &str) -> bool {
    let view = link.split(['?', '#']).next().unwrap_or_default();
    link.len() <= MAX_RETURN_BYTES
        && link.bytes().all(|byte| byte.is_ascii_graphic())
        && view.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Returns the name of the cookie for the sign-in with this `state`. It varies so that several tabs
/// can sign in at once. There are only 16 names, so the cookies cannot pile up.
fn flow_cookie(state: &str) -> String {
    format!("flow-{:.1}", Fingerprint::digest(state).to_string())
}

async fn private(mut response: Response) -> Response {
    for (name, value) in [
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

impl IntoResponse for SignInError {
    fn into_response(self) -> Response {
        (self.status(), Extension(self.clone()), format!("Error: {self}.\n")).into_response()
    }
}
