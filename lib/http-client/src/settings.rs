//! The settings that all kinds of servers share in the configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tributary_tls::ClientTls;

/// How a server is reached. `docs/guides/outgoing-http.md` describes the fields. The texts have
/// their placeholders, and not the secrets for which these stand.
#[derive(Clone, Debug, Default)]
pub struct EndpointSettings {
    pub headers: BTreeMap<String, String>,
    pub basic_auth: Option<BasicAuth>,
    pub sigv4: Option<SigV4>,
    pub tls: ClientTls,
    /// The URL of a proxy. If it is empty, the environment's variables name the proxy.
    pub proxy_url: String,
    pub timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BasicAuth {
    pub username: String,
    pub password: String,
}

/// The AWS service for which requests are signed with Signature Version 4.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct SigV4 {
    pub region: String,
    pub service: String,
}

impl Default for SigV4 {
    /// The default service is Amazon Managed Service for Prometheus.
    fn default() -> Self {
        SigV4 { region: String::new(), service: "aps".into() }
    }
}
