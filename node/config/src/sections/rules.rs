//! The section `rules`: where alerts are sent, and the rule files of `tributary dev`.

use std::collections::BTreeMap;

use http::Uri;
use serde::{Deserialize, Serialize};

use crate::checks::Checks;
use crate::yaml::{ToYaml, YamlWriter, section};

section! {
    /// Recording and alerting rules. Give all cores the same section, since any of them may
    /// evaluate the rules.
    pub struct Rules {
        /// Rule files for `tributary dev`, with `*` as a wildcard. It reads them again on SIGHUP
        /// and on a POST to `/-/reload`. A cluster gets its files from `tributary ctl rule apply`.
        pub files: Vec<String> = Vec::new(),
        /// The Alertmanagers, each of which gets all alerts: `[{url: "http://localhost:9093"}]`. A
        /// name stands for all its addresses. Further fields: `username` with `password_file`, or
        /// `token_file`; `ca_file`; `tenants`, if not all.
        pub alertmanagers: Vec<Alertmanager> = Vec::new(),
        /// The URL at which users reach the web UI, for the links in alerts. If empty, the core's
        /// own address is used.
        pub external_url: String = String::new(),
        /// Labels that are added to the alerts that are sent, unless they have them.
        pub external_labels: BTreeMap<String, String> = BTreeMap::new(),
        /// Whether the alerts about the cluster itself are evaluated.
        pub own_alerts: bool = true,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Alertmanager {
    pub url: String,
    pub username: String,
    pub password_file: String,
    pub token_file: String,
    /// A file with the CA certificates to trust, instead of those of the system.
    pub ca_file: String,
    /// The tenants whose alerts it gets. Empty: all.
    pub tenants: Vec<String>,
}

impl ToYaml for Vec<Alertmanager> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl Rules {
    pub(crate) fn check(&self, checks: &mut Checks) {
        if !self.external_url.is_empty() && !is_url(&self.external_url) {
            checks.invalid("external_url", &self.external_url, URL);
        }
        for (index, alertmanager) in self.alertmanagers.iter().enumerate() {
            let Alertmanager { url, username, password_file, token_file, .. } = alertmanager;
            let field = format!("alertmanagers[{index}]");
            if !is_url(url) {
                // The text may have a password.
                checks.invalid(
                    &format!("{field}.url"),
                    url.rsplit('@').next().unwrap_or_default(),
                    URL,
                );
            }
            if username.is_empty() != password_file.is_empty()
                || !(username.is_empty() || token_file.is_empty())
            {
                checks.invalid(
                    &field,
                    "this mix of credentials",
                    "a username with a password_file, a token_file, or neither",
                );
            }
        }
    }
}

pub(super) const URL: &str =
    "a URL that begins with http:// or https://, without a user, a password or parameters";

pub(super) fn is_url(text: &str) -> bool {
    let is_plain = |url: Uri| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.host().is_some()
            && url.query().is_none()
    };
    !text.contains('@') && text.parse().is_ok_and(is_plain)
}
