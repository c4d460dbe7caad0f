//! The provider, and what its groups may do.

use std::collections::BTreeMap;

use tributary_access::Role;
use tributary_http_client::EndpointSettings;
use tributary_time::Millis;

/// The settings of single sign-on. The section `oidc` of the configuration describes the fields.
#[derive(Clone, Default)]
pub struct Options {
    pub issuer: String,
    pub client_id: String,
    /// The client secret, as a placeholder that is filled in at each use. It is empty for a public
    /// client.
    pub client_secret: String,
    /// The URL at which browsers reach the web UI, without a trailing slash.
    pub external_url: String,
    pub scopes: Vec<String>,
    pub groups_claim: String,
    pub groups: BTreeMap<String, Vec<Role>>,
    pub audiences: Vec<String>,
    pub max_age: Millis,
    pub session_lifetime: Millis,
    pub endpoint: EndpointSettings,
}
