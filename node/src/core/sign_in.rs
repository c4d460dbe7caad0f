//! Connects single sign-on to the configuration and to the ports.

use std::sync::Arc;

use anyhow::{Context, Result};
use tributary_access::KeyPolicy;
use tributary_oidc::{Options, SignIn};
use tributary_raft::Cluster;

use crate::process::Process;

/// Starts single sign-on, and lets the ports accept its users. Returns `None` unless the
/// configuration names an OpenID provider.
pub(super) fn start(process: &mut Process, cluster: &Cluster) -> Result<Option<Arc<SignIn>>> {
    let oidc = process.config().oidc.clone();
    if oidc.issuer.is_empty() {
        return Ok(None);
    }
    let endpoints = process.endpoints();
    let requires_credentials = endpoints.protection().keys == KeyPolicy::Required;
    let identity = if requires_credentials { endpoints.identity() } else { None };
    let identity = identity.context(
        "oidc needs ports that require credentials: set listen.require_api_keys to always, or leave it at auto and add --listen 0.0.0.0",
    )?;
    let options = Options {
        endpoint: oidc.endpoint_settings(),
        issuer: oidc.issuer,
        client_id: oidc.client_id,
        client_secret: oidc.client_secret,
        external_url: process.config().web_ui.external_url.trim_end_matches('/').into(),
        scopes: oidc.scopes,
        groups_claim: oidc.groups_claim,
        groups: oidc.groups.into_iter().map(|(name, group)| (name, group.roles())).collect(),
        audiences: oidc.audiences,
        max_age: oidc.max_age.to_millis(),
        session_lifetime: oidc.session_lifetime.to_millis(),
    };
    let sign_in =
        Arc::new(SignIn::new(options, cluster.clone(), identity.clone()).context("oidc")?);
    let budgets = sign_in.budgets();
    process.registry().add_budgets(move || budgets.clone());
    process.accept_users(sign_in.clone());
    Ok(Some(sign_in))
}
