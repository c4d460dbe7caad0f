//! Protects the admin API against cross-origin requests (CSRF): web pages of other origins cannot
//! use it.
//!
//! Browsers send the origin of the page in `Origin` and `Sec-Fetch-Site`. Requests without these
//! headers do not come from a browser, and are allowed.
//!
//! An attacker's domain may also resolve to a loopback address (DNS rebinding). Then the page and
//! the API have the same origin. So requests from a page are allowed only if the host in them is a
//! name of loopback.

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::Response;

use super::error::{ApiError, ApiErrorKind};

pub(crate) async fn reject_cross_origin(
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    if is_cross_origin(&parts) {
        let reason = "web pages of another origin cannot use the admin API; \
                      use curl, or the web UI of this port on localhost";
        return Err(ApiError::new(ApiErrorKind::Origin, reason));
    }
    Ok(next.run(Request::from_parts(parts, body)).await)
}

fn is_cross_origin(parts: &Parts) -> bool {
    let site = text(&parts.headers, "sec-fetch-site");
    if site.is_some_and(|site| site != "same-origin" && site != "none") {
        return true;
    }
    let Some(origin) = text(&parts.headers, header::ORIGIN.as_str()) else { return false };
    // With HTTP/2, the host is in the URI.
    let authority = parts.uri.authority().map(Authority::as_str);
    let host = authority.or_else(|| text(&parts.headers, header::HOST.as_str()));
    host.is_none_or(|host| origin != format!("http://{host}") || !is_loopback(host))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // A value that is not text becomes "?", which matches no origin.
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    matches!(name, "localhost" | "127.0.0.1" | "[::1]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_pages_and_other_clients_are_allowed() {
        let is_allowed = |origin: &str, site: &str, host: &str| {
            let mut request = Request::post("/").header("host", host);
            for (name, value) in [("origin", origin), ("sec-fetch-site", site)] {
                if !value.is_empty() {
                    request = request.header(name, value);
                }
            }
            !is_cross_origin(&request.body(()).unwrap().into_parts().0)
        };
        assert!(is_allowed("", "", "localhost:9090"));
        assert!(is_allowed("", "", "devbox:9090"));
        assert!(is_allowed("http://localhost:9090", "same-origin", "localhost:9090"));
        assert!(is_allowed("http://[::1]:9090", "", "[::1]:9090"));
        for (origin, site, host) in [
            ("https://evil.example", "", "localhost:9090"),
            ("https://evil.example", "cross-site", "localhost:9090"),
            ("", "cross-site", "localhost:9090"),
            ("http://localhost:3000", "same-site", "localhost:9090"),
            ("http://localhost:3000", "", "localhost:9090"),
            ("null", "", "localhost:9090"),
            ("http://evil.example:9090", "same-origin", "evil.example:9090"),
            ("http://127.0.0.1.evil.example", "", "127.0.0.1.evil.example"),
        ] {
            assert!(!is_allowed(origin, site, host), "{origin} {site} {host}");
        }
    }
}
