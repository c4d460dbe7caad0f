//! The section `receivers`: limits and timeouts of the OTLP ports.

use tributary_model::Duration;

use crate::Size;
use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// Limits and timeouts of the OTLP ports.
    pub struct Receivers {
        /// Maximum size of a request, both compressed and decompressed.
        pub max_request_size: Size = Size::mib(64),
        /// Maximum number of connections over all ports. A further one replaces the connection that
        /// has been idle longest.
        pub max_connections: u64 = 1024,
        /// How long the edge waits for a request's body. The client may send it again.
        pub read_timeout: Duration = Duration::seconds(30),
        /// A connection without requests is closed after this time.
        pub idle_timeout: Duration = Duration::minutes(5),
        /// A connection is closed gracefully at this age, so that load balancers can distribute
        /// clients again.
        pub max_connection_age: Duration = Duration::minutes(30),
        /// Other origins from which browsers may send over HTTP.
        pub cors: Cors = Cors::default(),
    }
}

section! {
    /// Other origins from which browsers may send over HTTP.
    pub struct Cors {
        /// Origins such as https://*.example.com, where * stands for any text. "*" allows all; an
        /// empty list none.
        pub allowed_origins: Vec<String> = Vec::new(),
        /// Additional request headers to allow.
        pub allowed_headers: Vec<String> = Vec::new(),
        /// How long browsers may cache the answer to a preflight request.
        pub max_age: Duration = Duration::minutes(120),
    }
}

const SHORTEST: Duration = Duration::ms(100);
const HOUR: Duration = Duration::minutes(60);
const MOST_CONNECTIONS: u64 = 1_000_000;

impl Receivers {
    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.within("max_request_size", self.max_request_size, Size::kib(64)..=Size::gib(1));
        checks.within("max_connections", self.max_connections, 1..=MOST_CONNECTIONS);
        checks.within("read_timeout", self.read_timeout, SHORTEST..=HOUR);
        checks.within("idle_timeout", self.idle_timeout, Duration::seconds(1)..=Duration::days(1));
        let ages = Duration::seconds(1)..=Duration::days(366);
        checks.within("max_connection_age", self.max_connection_age, ages);
        checks.section("cors", |checks| self.cors.check(checks));
    }
}

impl Cors {
    fn check(&self, checks: &mut Checks) {
        for (at, origin) in self.allowed_origins.iter().enumerate() {
            if !is_origin(origin) {
                let wanted = "\"*\", or http:// or https://, a host and maybe a port, no path; one * \
                              in it stands for any text";
                checks.invalid(
                    &format!("allowed_origins[{at}]"),
                    format_args!("{origin:?}"),
                    wanted,
                );
            }
        }
        for (at, name) in self.allowed_headers.iter().enumerate() {
            if name != "*" && http::HeaderName::from_bytes(name.as_bytes()).is_err() {
                let wanted = "\"*\" or the name of a header";
                checks.invalid(&format!("allowed_headers[{at}]"), format_args!("{name:?}"), wanted);
            }
        }
        checks.within("max_age", self.max_age, Duration::ZERO..=Duration::days(1));
    }
}

/// Whether the text is an origin as a browser sends it, without a path, a user or blanks. It may
/// contain one `*`.
fn is_origin(origin: &str) -> bool {
    // The receivers support only one `*` in a pattern.
    if origin.matches('*').count() > 1 {
        return false;
    }
    let Some(host) = ["https://", "http://"].iter().find_map(|s| origin.strip_prefix(s)) else {
        return origin == "*";
    };
    let (name, port) = match host.rsplit_once(':') {
        Some((name, port)) if !port.ends_with(']') => (name, Some(port)),
        _ => (host, None),
    };
    let bracketed = name.starts_with('[') && name.ends_with(']');
    let named = if bracketed {
        name[1..name.len() - 1].parse::<std::net::Ipv6Addr>().is_ok()
    } else {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._*".contains(&b))
    };
    named && port.is_none_or(|port| port == "*" || port.parse::<u16>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_told_from_other_text() {
        for origin in [
            "*",
            "https://*.example.com",
            "http://localhost:3000",
            "http://localhost:*",
            "http://[::1]:8080",
            "http://[::1]",
        ] {
            assert!(is_origin(origin), "{origin}");
        }
        for origin in [
            "",
            "example.com",
            "ftp://example.com",
            "https://",
            "https://example.com/",
            "https://example.com:port",
            "https://user@example.com",
            "https://a b",
            "http://[::1",
            "https:// ",
            "**",
            "https://*.example.*",
            "http://*:*",
        ] {
            assert!(!is_origin(origin), "{origin}");
        }
    }
}
