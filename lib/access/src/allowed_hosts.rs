//! Keeps web pages from using a port that asks for no API key.
//!
//! A page can send some requests to any address, and its browser then names the page in `Origin`.
//! A page can also have its own host name resolved to the node (DNS rebinding). Both then have the
//! same origin, and only `Host` shows the foreign name. Browsers speak HTTP/2, which lacks that
//! header, only with TLS, where the certificate would not fit.

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use http::header::{HOST, ORIGIN};
use http::uri::Authority;

use crate::authorize::{Denied, KeyPolicy};

/// The host names that are always allowed, since no public DNS server can provide them. Containers
/// reach their machine by the last two.
const LOCAL_NAMES: [&str; 4] =
    ["localhost", "*.localhost", "host.docker.internal", "host.containers.internal"];

/// The setting `listen.allowed_hosts`: names such as `metrics.example.com` or `*.example.com`.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts(pub Arc<[String]>);

impl AllowedHosts {
    /// Checks the `Host` and `Origin` headers of a request, unless the port requires API keys.
    /// `is_cors_origin` says whether the request's origin is configured for CORS.
    pub fn check(
        &self,
        policy: KeyPolicy,
        headers: &HeaderMap,
        is_cors_origin: bool,
    ) -> Result<(), Denied> {
        if policy == KeyPolicy::Required {
            return Ok(());
        }
        let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
        let host = text(HOST.as_str());
        // A proxy may pass on any name.
        let checks_host = policy == KeyPolicy::Optional || !self.0.is_empty();
        if checks_host && host.is_some_and(|host| !self.allows(host)) {
            return Err(Denied::OtherHost);
        }
        let Some(origin) = text(ORIGIN.as_str()) else { return Ok(()) };
        let is_same_origin = match (text("sec-fetch-site"), origin.split_once("://")) {
            (Some(site), _) => site == "same-origin",
            // Browsers send that header only to loopback, and with TLS.
            (None, Some((_, page))) => {
                [host, text("x-forwarded-host")].contains(&Some(page)) || self.lists(page)
            }
            (None, None) => false,
        };
        if is_same_origin || is_cors_origin { Ok(()) } else { Err(Denied::OtherOrigin) }
    }

    fn allows(&self, authority: &str) -> bool {
        let name = name_in(authority);
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || LOCAL_NAMES.iter().any(|pattern| matches(pattern, &name))
            || self.lists(authority)
    }

    fn lists(&self, authority: &str) -> bool {
        let name = name_in(authority);
        self.0.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), &name))
    }
}

fn name_in(authority: &str) -> String {
    let parsed = authority.parse::<Authority>();
    parsed
        .map(|parsed| parsed.host().trim_end_matches('.').to_ascii_lowercase())
        .unwrap_or_default()
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_prefix('*').map_or(pattern == name, |end| name.ends_with(end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authorize::KeyPolicy::{Ignored, Optional, Required};

    #[test]
    fn port_without_api_keys_serves_only_known_hosts_and_their_own_pages() {
        const OTHER_HOST: Result<(), Denied> = Err(Denied::OtherHost);
        const OTHER_ORIGIN: Result<(), Denied> = Err(Denied::OtherOrigin);
        for (policy, listed, headers, expected) in [
            (Optional, "", "host=localhost:9090 origin=http://localhost:9090", Ok(())),
            (Optional, "", "host=[::1]:9090", Ok(())),
            (Optional, "", "host=host.docker.internal:9090", Ok(())),
            // A link to the web UI in another page.
            (Optional, "", "host=127.0.0.1 sec-fetch-site=cross-site", Ok(())),
            (Optional, "", "host=evil.example:9090", OTHER_HOST),
            (Optional, "", "host=localhost.evil.example", OTHER_HOST),
            (Optional, "", "host=localhost:9090 origin=http://localhost:3000", OTHER_ORIGIN),
            (Optional, "", "host=localhost origin=null", OTHER_ORIGIN),
            (Optional, "*.example.com", "host=Metrics.example.com", Ok(())),
            (Optional, "*.example.com", "host=evilexample.com", OTHER_HOST),
            (Ignored, "", "host=any.example", Ok(())),
            (Ignored, "", "host=core origin=https://proxy sec-fetch-site=same-origin", Ok(())),
            (Ignored, "", "host=core origin=http://proxy x-forwarded-host=proxy", Ok(())),
            (Ignored, "", "host=core origin=https://evil sec-fetch-site=cross-site", OTHER_ORIGIN),
            (Ignored, "core", "host=any.example", OTHER_HOST),
            (Required, "core", "host=any.example origin=https://evil", Ok(())),
        ] {
            let allowed = AllowedHosts(listed.split_whitespace().map(String::from).collect());
            let pairs = headers.split(' ').filter_map(|pair| pair.split_once('='));
            let pairs = pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            assert_eq!(allowed.check(policy, &pairs.collect(), false), expected, "{headers}");
        }
    }
}
