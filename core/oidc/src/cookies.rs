//! The cookies of the web UI.

use axum::http::{HeaderMap, HeaderName, header};
use tributary_http_client::is_https;
use tributary_time::Millis;

use crate::options::Options;

pub(crate) const SESSION: &str = "session";
/// The header that marks a request as one of the web UI. A page of another origin cannot send it,
/// since the API allows no CORS.
const REQUESTED_WITH: &str = "x-requested-with";

pub(crate) struct Cookies<'a>(pub(crate) &'a Options);

impl Cookies<'_> {
    /// Returns the value of the session cookie, but only if the web UI itself has made the request.
    pub(crate) fn session<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let is_own = headers.get(REQUESTED_WITH).is_some_and(|value| value == "tributary")
            && headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin");
        if is_own { self.get(headers, SESSION) } else { None }
    }

    pub(crate) fn get<'a>(&self, headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
        let prefix = self.full_name(name) + "=";
        // Other applications on the same host may have cookies that are no text.
        let lines = headers.get_all(header::COOKIE).into_iter();
        let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        str::from_utf8(pairs.find_map(|pair| pair.trim_ascii().strip_prefix(prefix.as_bytes()))?)
            .ok()
    }

    /// Returns the `Set-Cookie` header for a cookie. A lifetime of zero deletes the cookie.
    pub(crate) fn set(&self, name: &str, value: &str, lifetime: Millis) -> (HeaderName, String) {
        let name = self.full_name(name);
        let seconds = lifetime.as_secs();
        let secure = if is_https(&self.0.external_url) { "; Secure" } else { "" };
        let text =
            format!("{name}={value}; Max-Age={seconds}; Path=/; HttpOnly; SameSite=Lax{secure}");
        (header::SET_COOKIE, text)
    }

    /// Returns the name under which a cookie is set. With HTTPS it has the prefix `__Host-`, with
    /// which browsers let no other host of the domain set a cookie.
    fn full_name(&self, name: &str) -> String {
        let prefix = if is_https(&self.0.external_url) { "__Host-" } else { "" };
        format!("{prefix}tributary-{name}")
    }
}
