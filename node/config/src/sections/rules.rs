//! The section `rules`: where alerts are sent, and the rule files of `tributary dev`.

use std::collections::BTreeMap;

use tributary_model::{Duration, Tenant};

use crate::checks::Checks;
use crate::endpoint::{check_settings, check_url, server_section};
use crate::yaml::{ToYaml, YamlWriter, section};

section! {
    /// Recording and alerting rules. Give all cores the same section, since any of them may
    /// evaluate the rules.
    pub struct Rules {
        /// Rule files for `tributary dev`, with `*` as a wildcard. It reads them again on SIGHUP
        /// and on a POST to `/-/reload`. A cluster gets its files from `tributary ctl rule apply`.
        pub files: Vec<String> = Vec::new(),
        /// The Alertmanagers, each of which gets all alerts: `[{url: "http://localhost:9093"}]`. A
        /// name stands for all its addresses. Further fields: `tenants`, if not all, and the
        /// credentials, TLS, proxy and timeout of docs/guides/outgoing-http.md.
        pub alertmanagers: Vec<Alertmanager> = Vec::new(),
        /// Labels that are added to the alerts that are sent, unless they have them.
        pub external_labels: BTreeMap<String, String> = BTreeMap::new(),
        /// Whether the alerts about the cluster itself are evaluated.
        pub builtin_alerts: bool = true,
        /// How far back the rules are evaluated again for data that arrives late. Older periods are
        /// listed as gaps. The backlog of an edge that was cut off is always healed in full.
        pub max_healing_age: Duration = Duration::minutes(24 * 60),
    }
}

server_section! {
    /// `docs/guides/rules.md` describes the fields.
    pub struct Alertmanager with timeout Duration::seconds(10) => {
        /// A URL with `http://` or `https://`.
        pub url: String = String::new(),
        /// The tenants whose alerts it gets. Empty: all.
        pub tenants: Vec<String> = Vec::new(),
    }
}

impl ToYaml for Vec<Alertmanager> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl Rules {
    pub(crate) fn check(&self, checks: &mut Checks) {
        for (index, alertmanager) in self.alertmanagers.iter().enumerate() {
            checks.section(&format!("alertmanagers[{index}]"), |checks| alertmanager.check(checks));
        }
    }
}

impl Alertmanager {
    pub(super) fn check(&self, checks: &mut Checks) {
        check_url("url", &self.url, &self.tls, checks);
        check_settings(&self.endpoint_settings(), checks);
        let mut texts =
            self.headers.values().chain(self.basic_auth.iter().map(|basic| &basic.username));
        if self.tenants.len() != 1 && texts.any(|text| text.contains(Tenant::PLACEHOLDER)) {
            let accepted =
                "exactly one tenant with ${tenant}, since a request has the alerts of all";
            checks.invalid("tenants", format_args!("{} entries", self.tenants.len()), accepted);
        }
    }
}
