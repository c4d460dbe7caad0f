//! The section `remote_write`: the servers to which the cores send series.

use std::collections::BTreeMap;

use tributary_model::{Duration, Tenant};
use tributary_prometheus::Version;

use crate::checks::Checks;
use crate::endpoint::{check_settings, check_url, server_section};
use crate::yaml::{ToYaml, YamlWriter, quoted};

server_section! {
    /// `docs/guides/remote-write.md` describes the fields.
    pub struct RemoteWrite with timeout Duration::seconds(30) => {
        /// The whole URL, with `http://` or `https://`.
        pub url: String = String::new(),
        /// The tenant whose series are sent, or `*` for all.
        pub tenant: String = Tenant::default().to_string(),
        /// A series is sent if any of these selectors matches it.
        #[serde(rename = "match")]
        pub selectors: Vec<String> = Vec::new(),
        /// The version of the remote write protocol.
        pub version: Version = Version::default(),
        /// How long samples have to arrive before their time is sent.
        pub delay: Duration = Duration::seconds(20),
        /// How long a lagging edge or rule group holds the target up.
        pub max_wait: Duration = Duration::minutes(5),
        /// Each sample is sent a second time, this long after it was acknowledged. 0s: never.
        pub resend: Duration = Duration::seconds(0),
    }
}

impl ToYaml for BTreeMap<String, RemoteWrite> {
    fn write_yaml(&self, yaml: &mut YamlWriter) {
        yaml.value(serde_json::to_string(self).expect("text can be encoded"));
    }
}

impl RemoteWrite {
    /// The tenant whose series are sent. `None` if those of all are.
    pub fn only_tenant(&self) -> Option<&str> {
        (self.tenant != "*").then_some(&self.tenant)
    }

    pub(crate) fn check(&self, checks: &mut Checks) {
        check_url("url", &self.url, &self.tls, checks);
        check_settings(&self.endpoint_settings(), checks);
        if self.only_tenant().is_some_and(|tenant| Tenant::new(tenant).is_err()) {
            checks.invalid("tenant", quoted(&self.tenant), r#"the name of a tenant, or "*""#);
        }
        let mut texts =
            self.headers.values().chain(self.basic_auth.iter().map(|basic| &basic.username));
        if self.only_tenant().is_none() && !texts.any(|text| text.contains(Tenant::PLACEHOLDER)) {
            let accepted = r#"one tenant, unless a header tells them apart, as headers: {X-Scope-OrgID: "${tenant}"} does"#;
            checks.invalid("tenant", quoted(&self.tenant), accepted);
        }
        if self.url.contains(Tenant::PLACEHOLDER) {
            let accepted =
                "a URL without ${tenant}, which is replaced only in headers and in the user name";
            checks.invalid("url", quoted(&self.url), accepted);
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
        checks.within("delay", self.delay, Duration::seconds(0)..=Duration::minutes(24 * 60));
        checks.within("max_wait", self.max_wait, Duration::seconds(0)..=Duration::minutes(24 * 60));
        checks.within("resend", self.resend, Duration::seconds(0)..=Duration::minutes(60));
    }
}
