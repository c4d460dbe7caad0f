//! The section `remote_write`: the servers to which the cores send series.

use std::collections::BTreeMap;

use http::HeaderName;
use serde::{Deserialize, Serialize};
use tributary_link::ClientTls;
use tributary_model::{Duration, Tenant};
use tributary_prometheus::Version;

use super::forwarding::has_only_known_placeholders;
use super::rules::{URL, is_url};
use crate::checks::Checks;
use crate::yaml::{ToYaml, YamlWriter, quoted};

/// `docs/guides/remote-write.md` describes the fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RemoteWrite {
    pub url: String,
    pub tenant: String,
    #[serde(rename = "match")]
    pub selectors: Vec<String>,
    pub version: Version,
    pub headers: BTreeMap<String, String>,
    pub tls: ClientTls,
    pub delay: Duration,
    pub max_wait: Duration,
    pub resend: Duration,
}

impl Default for RemoteWrite {
    fn default() -> Self {
        let delay = Duration::seconds(20);
        let max_wait = Duration::minutes(5);
        let resend = Duration::seconds(0);
        RemoteWrite {
            url: Default::default(),
            tenant: Tenant::default().to_string(),
            selectors: Default::default(),
            version: Default::default(),
            headers: Default::default(),
            tls: Default::default(),
            delay,
            max_wait,
            resend,
        }
    }
}

impl ToYaml for BTreeMap<String, RemoteWrite> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl RemoteWrite {
    pub(crate) fn check(&self, checks: &mut Checks) {
        // The text may have a password.
        let shown = quoted(self.url.rsplit('@').next().unwrap_or_default());
        if !is_url(&self.url) {
            checks.invalid("url", shown, URL);
        } else if self.tls != ClientTls::default()
            && !self.url.to_ascii_lowercase().starts_with("https:")
        {
            checks.invalid("url", shown, "a URL with https://, since tls is set");
        }
        if Tenant::new(&self.tenant).is_err() {
            checks.invalid("tenant", quoted(&self.tenant), "the name of a tenant");
        }
        checks.count("match", self.selectors.len(), 1..=100);
        for selector in &self.selectors {
            if let Err(error) = tributary_query::parse_selector(selector) {
                checks.invalid(
                    "match",
                    quoted(selector),
                    format!(r#"selectors such as {{job="shop"}} ({error})"#),
                );
            }
        }
        for (name, value) in &self.headers {
            if HeaderName::try_from(name).is_err() || !has_only_known_placeholders(value) {
                checks.invalid("headers", name, "names of HTTP headers, with no other placeholders than ${env:NAME}, ${file:PATH} and ${tenant}");
            }
        }
        checks.client_tls(&self.tls);
        checks.within("delay", self.delay, Duration::seconds(0)..=Duration::minutes(24 * 60));
        checks.within("max_wait", self.max_wait, Duration::seconds(0)..=Duration::minutes(24 * 60));
        checks.within("resend", self.resend, Duration::seconds(0)..=Duration::minutes(60));
    }
}
