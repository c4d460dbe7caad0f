//! The fields that destinations, targets of remote write, Alertmanagers and the sources of imports
//! share. `docs/guides/outgoing-http.md` describes them.

use std::path::Path;

use http::{HeaderName, Uri};
use tributary_http_client::{EndpointSettings, SigV4, is_https};
use tributary_model::Duration;
use tributary_tls::ClientTls;

use crate::checks::Checks;
use crate::yaml::quoted;
use crate::{Error, parse_checked};

const URL: &str =
    "a URL that begins with http:// or https://, without a user, a password or parameters";

/// Declares the section of a server: its own fields with their defaults, and those of
/// [`EndpointSettings`]. With serde's `flatten`, errors would lose their line and their path.
macro_rules! server_section {
    (
        $(#[doc = $about:literal])*
        pub struct $name:ident with timeout $timeout:expr => {
            $( $(#[$attribute:meta])* $visibility:vis $field:ident: $type:ty = $default:expr, )*
        }
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[serde(default, deny_unknown_fields)]
        pub struct $name {
            $( $(#[$attribute])* $visibility $field: $type, )*
            /// Headers for each request. Values can have `${env:NAME}` and `${file:PATH}`.
            pub headers: std::collections::BTreeMap<String, String>,
            /// Basic authentication. The password must be `${env:NAME}` or `${file:PATH}`.
            pub basic_auth: Option<tributary_http_client::BasicAuth>,
            pub sigv4: Option<tributary_http_client::SigV4>,
            pub tls: tributary_tls::ClientTls,
            /// The URL of an HTTP proxy. If empty, the environment names it.
            pub proxy_url: String,
            /// The time for one request. Each 16 KiB of its body add a second.
            pub timeout: tributary_model::Duration,
        }

        impl Default for $name {
            fn default() -> Self {
                $name {
                    $( $field: $default, )*
                    headers: Default::default(),
                    basic_auth: None,
                    sigv4: None,
                    tls: Default::default(),
                    proxy_url: String::new(),
                    timeout: $timeout,
                }
            }
        }

        impl $name {
            pub fn endpoint_settings(&self) -> tributary_http_client::EndpointSettings {
                tributary_http_client::EndpointSettings {
                    headers: self.headers.clone(),
                    basic_auth: self.basic_auth.clone(),
                    sigv4: self.sigv4.clone(),
                    tls: self.tls.clone(),
                    proxy_url: self.proxy_url.clone(),
                    timeout: self.timeout.get(),
                }
            }
        }
    };
}
pub(crate) use server_section;

server_section! {
    /// The file of `tributary ctl import --source-config`.
    pub struct ImportSource with timeout Duration::minutes(5) => {}
}

impl ImportSource {
    /// Parses the file. `file` is its name in errors.
    pub fn parse(file: &Path, text: &str) -> Result<Self, Error> {
        parse_checked(file, text, |source: &ImportSource| {
            let mut checks = Checks::default();
            check_settings(&source.endpoint_settings(), &mut checks);
            checks.into_invalid_values()
        })
    }
}

/// Checks the field with the URL of a server.
pub(crate) fn check_url(field: &str, url: &str, tls: &ClientTls, checks: &mut Checks) {
    // The text may have a password or a token.
    let shown = quoted(url.rsplit('@').next().and_then(|url| url.split('?').next()).unwrap_or(""));
    if !is_url(url) {
        checks.invalid(field, shown, URL);
    } else if *tls != ClientTls::default() && !is_https(url) {
        checks.invalid(field, shown, "a URL with https://, since tls is set");
    }
}

/// Checks the headers, credentials, proxy, TLS and timeout of a server. No error quotes a value
/// that may be a secret.
pub(crate) fn check_settings(settings: &EndpointSettings, checks: &mut Checks) {
    let EndpointSettings { headers, basic_auth, sigv4, tls, proxy_url, timeout } = settings;
    for name in headers.keys().filter(|name| HeaderName::try_from(*name).is_err()) {
        checks.invalid("headers", name, "names of HTTP headers");
    }
    let header_values = headers.values().map(|value| ("headers", value));
    let credentials = basic_auth.iter().flat_map(|basic| [&basic.username, &basic.password]);
    let texts = header_values.chain(credentials.map(|text| ("basic_auth", text)));
    for (field, text) in texts.chain([("proxy_url", proxy_url)]) {
        if !has_only_known_placeholders(text) {
            let accepted = "${env:NAME}, ${file:PATH} and ${tenant}";
            checks.invalid(field, "an unknown placeholder", accepted);
        }
    }
    if proxy_url.contains('@') && !proxy_url.contains("${") {
        let accepted = "a URL whose password is ${env:NAME} or ${file:PATH}";
        checks.invalid("proxy_url", "a URL with a password", accepted);
    }
    if basic_auth.as_ref().is_some_and(|basic| !basic.password.contains("${")) {
        checks.invalid("basic_auth.password", "a password", "${env:NAME} or ${file:PATH}");
    }
    let has_header = headers.keys().any(|name| name.eq_ignore_ascii_case("authorization"));
    if u8::from(has_header) + u8::from(basic_auth.is_some()) + u8::from(sigv4.is_some()) > 1 {
        let field = if sigv4.is_some() { "sigv4" } else { "basic_auth" };
        let accepted = "only one of basic_auth, sigv4 and the header Authorization";
        checks.invalid(field, "a second kind of credential", accepted);
    }
    if let Some(SigV4 { region, service }) = sigv4 {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        for (field, name, accepted) in [
            ("sigv4.region", region, "an AWS region, such as eu-west-1"),
            ("sigv4.service", service, "an AWS service, such as aps or xray"),
        ] {
            if name.is_empty() || !name.chars().all(is_allowed) {
                checks.invalid(field, quoted(name), accepted);
            }
        }
    }
    checks.client_tls(tls);
    let timeout = Duration::ms(timeout.as_millis() as u64);
    checks.within("timeout", timeout, Duration::seconds(1)..=Duration::minutes(60));
}

pub(crate) fn is_url(text: &str) -> bool {
    let is_plain = |url: Uri| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.host().is_some()
            && url.query().is_none()
    };
    !text.contains('@') && text.parse().is_ok_and(is_plain)
}

fn has_only_known_placeholders(text: &str) -> bool {
    text.split("${").skip(1).all(|rest| {
        rest.contains('}')
            && ["env:", "file:", "tenant}"].iter().any(|known| rest.starts_with(known))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    /// Parses the same fields for each kind of server.
    fn parse_everywhere(fields: &str) -> [Result<EndpointSettings, Error>; 4] {
        let file = Path::new("test.yaml");
        let parse = |section: &str| {
            let config = Config::parse(file, &section.replace("FIELDS", fields))?;
            assert_eq!(Config::parse(file, &config.to_yaml()).unwrap(), config);
            Ok::<_, Error>(config)
        };
        [
            parse("destinations: {a: {endpoint: 'https://a', FIELDS}}")
                .map(|config| config.destinations["a"].endpoint_settings()),
            parse("remote_write: {a: {url: 'https://a', match: [up], FIELDS}}")
                .map(|config| config.remote_write["a"].endpoint_settings()),
            parse("rules: {alertmanagers: [{url: 'https://a', FIELDS}]}")
                .map(|config| config.rules.alertmanagers[0].endpoint_settings()),
            ImportSource::parse(file, &format!("{{{fields}}}"))
                .map(|source| source.endpoint_settings()),
        ]
    }

    #[test]
    fn all_servers_take_the_same_fields() {
        let fields = "headers: {a: '${env:A}'}, sigv4: {region: eu-west-1}, timeout: 7s, \
            tls: {cert_file: a.pem, key_file: a.key}, proxy_url: 'http://proxy:3128'";
        for settings in parse_everywhere(fields).map(Result::unwrap) {
            assert_eq!(settings.sigv4.unwrap().service, "aps");
            assert_eq!(settings.timeout.as_secs(), 7);
            assert_eq!(settings.tls.key_file, "a.key");
        }
    }

    #[test]
    fn mistakes_are_refused_for_all_servers_without_quoting_a_secret() {
        for fields in [
            "headers: {a: '${hunter2}'}",
            "proxy_url: 'http://user:hunter2@proxy'",
            "basic_auth: {username: a, password: hunter2}",
            "headers: {Authorization: hunter2}, sigv4: {region: eu-west-1}",
            "sigv4: {}",
            "sigv4: {region: eu-west-1, secret_key: hunter2}",
            "tls: {key_file: a.key}",
            "timeout: 0s",
        ] {
            for parsed in parse_everywhere(fields) {
                assert!(
                    parsed.is_err_and(|error| !error.to_string().contains("hunter2")),
                    "{fields}"
                );
            }
        }
    }
}
