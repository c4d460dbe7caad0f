//! The section `oidc`: single sign-on.

use std::collections::BTreeMap;

use http::Uri;
use serde::{Deserialize, Serialize};
use tributary_access::{Role, Scope};
use tributary_http_client::{EndpointSettings, is_https};
use tributary_metadata::SignOuts;
use tributary_model::{Duration, Tenant};
use tributary_tls::ClientTls;

use crate::checks::Checks;
use crate::endpoint::{check_settings, check_url};
use crate::yaml::{ToYaml, YamlWriter, quoted, section};

const TIMEOUT: Duration = Duration::seconds(10);

section! {
    /// Single sign-on with OpenID Connect.
    pub struct Oidc {
        /// The issuer URL of the provider. If empty, there is no single sign-on.
        pub issuer: String = String::new(),
        /// The id of the client that you have registered there.
        pub client_id: String = String::new(),
        /// Its secret, as `${env:NAME}` or `${file:PATH}`. It is empty for a public client.
        pub client_secret: String = String::new(),
        /// The OAuth scopes. Some providers also need `groups` and `offline_access`.
        pub scopes: Vec<String> = ["openid", "email", "profile"].map(String::from).into(),
        /// The claim with the user's groups. It may be a path, such as `realm_access.roles`.
        pub groups_claim: String = "groups".into(),
        /// What the members of each group may do:
        /// `{shop-team: {tenants: [shop], scopes: [read]}, platform: {operator: full}}`. The
        /// default scope is `read`, and `operator` is `full` or `read_only`.
        pub groups: BTreeMap<String, GroupRights> = BTreeMap::new(),
        /// The API accepts the provider's tokens for these audiences, such as Grafana's client id.
        pub audiences: Vec<String> = Vec::new(),
        /// The time for which a token or a session gives access before the provider has to confirm
        /// the user again.
        pub max_age: Duration = Duration::minutes(15),
        /// The time after which a user has to sign in again.
        pub session_lifetime: Duration = Duration::minutes(12 * 60),
        /// TLS for the provider, as for other servers: see docs/guides/outgoing-http.md.
        pub tls: ClientTls = ClientTls::default(),
        /// The proxy for the provider. If empty, the environment names it.
        pub proxy_url: String = String::new(),
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct GroupRights {
    /// The tenants to which the group's members have access.
    tenants: Vec<String>,
    /// What they may do there, as the scopes of an API key.
    scopes: Vec<String>,
    /// Whether they administer the cluster, or may see its status.
    operator: Option<Operator>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum Operator {
    Full,
    ReadOnly,
}

impl Oidc {
    pub fn endpoint_settings(&self) -> EndpointSettings {
        let Oidc { tls, proxy_url, .. } = self.clone();
        EndpointSettings { tls, proxy_url, timeout: TIMEOUT.get(), ..EndpointSettings::default() }
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        if *self == Oidc::default() {
            return;
        }
        check_url("issuer", &self.issuer, &self.tls, checks);
        check_sign_in_url("issuer", &self.issuer, checks);
        check_settings(&self.endpoint_settings(), checks);
        if self.client_id.is_empty() {
            checks.invalid("client_id", "empty", "the id of the client at the provider");
        }
        if !self.client_secret.is_empty() && !self.client_secret.starts_with("${") {
            checks.invalid("client_secret", "a secret", "${env:NAME} or ${file:PATH}");
        }
        if !self.scopes.iter().any(|scope| scope == "openid") {
            checks.invalid("scopes", "a list without openid", "a list with openid");
        }
        checks.count("groups", self.groups.len(), 1..=10_000);
        for (name, group) in &self.groups {
            checks.section(&format!("groups.{name}"), |checks| group.check(checks));
        }
        checks.within("max_age", self.max_age, Duration::seconds(5)..=Duration::days(1));
        let longest = Duration::ms(SignOuts::KEPT.as_ms() as u64);
        checks.within("session_lifetime", self.session_lifetime, Duration::minutes(1)..=longest);
    }
}

/// Checks the URL of the provider or of the web UI, between which a sign-in redirects.
pub(super) fn check_sign_in_url(field: &str, url: &str, checks: &mut Checks) {
    if url.contains("/.well-known/") || url.ends_with("/auth/callback") {
        checks.invalid(
            field,
            "the URL of an endpoint",
            "the URL without /.well-known/… or /auth/callback",
        );
    }
    let is_remote =
        |url: Uri| !matches!(url.host(), None | Some("localhost" | "127.0.0.1" | "[::1]"));
    if !is_https(url) && url.parse().is_ok_and(is_remote) {
        checks.invalid(field, "a URL without TLS", "https://, unless it is on loopback");
    }
}

impl GroupRights {
    pub fn roles(&self) -> Vec<Role> {
        let tenants = self.tenants.iter().filter_map(|name| Tenant::new(name).ok()).collect();
        let scopes = self.scopes.iter().filter_map(|word| Scope::named(word)).collect();
        let operator =
            self.operator.map(|kind| Role::Operator { is_read_only: kind == Operator::ReadOnly });
        [Role::Tenants { tenants, scopes }].into_iter().chain(operator).collect()
    }

    fn check(&self, checks: &mut Checks) {
        if self.tenants.is_empty() && self.operator.is_none() {
            checks.invalid("tenants", "empty", "at least one tenant, or the field operator");
        }
        for tenant in &self.tenants {
            checks.tenant("tenants", tenant);
        }
        for word in self.scopes.iter().filter(|word| Scope::named(word).is_none()) {
            checks.invalid("scopes", quoted(word), "read, write, delete and rules");
        }
    }
}

impl Default for GroupRights {
    fn default() -> Self {
        GroupRights { tenants: Vec::new(), scopes: vec![Scope::Read.word().into()], operator: None }
    }
}

impl ToYaml for BTreeMap<String, GroupRights> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl ToYaml for ClientTls {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}
