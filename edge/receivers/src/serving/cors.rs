//! CORS: which web pages may send spans from a browser (see the Fetch standard, "CORS protocol").
//!
//! Before a browser sends OTLP to another origin than the page's own, it asks for permission with
//! an `OPTIONS` request, called preflight. It lets the page read a response only if the header
//! `Access-Control-Allow-Origin` allows the page's origin. Responses to other origins do not have
//! this header.

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use tributary_model::Signal;

use crate::serving::options::Cors;

/// The headers that OTLP requests need. They are always allowed.
const OTLP_HEADERS: [&str; 10] = [
    "authorization",
    "x-api-key",
    "x-scope-orgid",
    "x-tenant-id",
    "accept",
    "accept-language",
    "content-type",
    "content-encoding",
    "content-language",
    "x-requested-with",
];

pub(crate) struct CorsRules {
    origins: Vec<OriginPattern>,
    allows_any_origin: bool,
    headers: Vec<String>,
    allows_any_header: bool,
    max_age: Option<HeaderValue>,
}

impl CorsRules {
    pub(crate) fn new(cors: &Cors) -> Self {
        let Cors { allowed_origins, allowed_headers, max_age } = cors;
        let otlp_headers = OTLP_HEADERS.iter().map(|&name| name.to_owned());
        CorsRules {
            origins: allowed_origins.iter().map(|origin| OriginPattern::new(origin)).collect(),
            allows_any_origin: allowed_origins.iter().any(|origin| origin == "*"),
            headers: allowed_headers
                .iter()
                .map(|name| name.to_ascii_lowercase())
                .chain(otlp_headers)
                .collect(),
            allows_any_header: allowed_headers.iter().any(|name| name == "*"),
            max_age: max_age.map(|age| HeaderValue::from(age.as_secs())),
        }
    }

    /// Returns the response to a preflight request for an OTLP path, or `None` for any other
    /// request.
    pub(crate) fn preflight(&self, request: &Parts) -> Option<Response<Bytes>> {
        let request_headers = &request.headers;
        let method = request_headers.get(ACCESS_CONTROL_REQUEST_METHOD)?;
        Signal::from_http_path(request.uri.path())?;
        if request.method != Method::OPTIONS || !request_headers.contains_key(ORIGIN) {
            return None;
        }
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let headers = response.headers_mut();
        for name in [ORIGIN, ACCESS_CONTROL_REQUEST_METHOD, ACCESS_CONTROL_REQUEST_HEADERS] {
            headers.append(VARY, name.into());
        }
        if method != Method::POST.as_str() || !self.allows_headers(request_headers) {
            return Some(response);
        }
        if let Some(origin) = self.allowed_origin(request_headers) {
            self.allow_origin(origin, headers);
            headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST"));
            if let Some(names) = request_headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
                headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
            }
            if let Some(age) = &self.max_age {
                headers.insert(ACCESS_CONTROL_MAX_AGE, age.clone());
            }
        }
        Some(response)
    }

    /// Adds the headers that let an allowed page read a response, also if that is an error.
    pub(crate) fn add_headers(&self, request_headers: &HeaderMap, headers: &mut HeaderMap) {
        headers.append(VARY, ORIGIN.into());
        if let Some(origin) = self.allowed_origin(request_headers) {
            self.allow_origin(origin, headers);
            let exposed = HeaderValue::from_static("Retry-After");
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        }
    }

    fn allow_origin(&self, origin: &HeaderValue, headers: &mut HeaderMap) {
        if self.allows_any_origin {
            // Browsers reject this value for requests with credentials, such as cookies.
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        } else {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            let allowed = HeaderValue::from_static("true");
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, allowed);
        }
    }

    pub(crate) fn allowed_origin<'a>(
        &self,
        request_headers: &'a HeaderMap,
    ) -> Option<&'a HeaderValue> {
        let origin = request_headers.get(ORIGIN)?;
        let text = origin.to_str().ok()?;
        self.origins.iter().any(|pattern| pattern.matches(text)).then_some(origin)
    }

    fn allows_headers(&self, request_headers: &HeaderMap) -> bool {
        if self.allows_any_header {
            return true;
        }
        let lists = request_headers.get_all(ACCESS_CONTROL_REQUEST_HEADERS);
        let names = lists.iter().flat_map(|list| list.as_bytes().split(|&byte| byte == b','));
        names.map(<[u8]>::trim_ascii).all(|name| {
            name.is_empty()
                || self.headers.iter().any(|allowed| name.eq_ignore_ascii_case(allowed.as_bytes()))
        })
    }
}

/// A pattern for origins. It contains at most one `*`, which matches any text. The check of the
/// configuration rejects patterns with more.
#[derive(Debug)]
enum OriginPattern {
    Exact(String),
    Wildcard { prefix: String, suffix: String },
}

impl OriginPattern {
    fn new(pattern: &str) -> Self {
        // Schemes and hosts are case-insensitive.
        let pattern = pattern.to_ascii_lowercase();
        match pattern.split_once('*') {
            None => OriginPattern::Exact(pattern),
            Some((prefix, suffix)) => {
                OriginPattern::Wildcard { prefix: prefix.into(), suffix: suffix.into() }
            }
        }
    }

    fn matches(&self, origin: &str) -> bool {
        let origin = origin.to_ascii_lowercase();
        match self {
            OriginPattern::Exact(exact) => origin == *exact,
            OriginPattern::Wildcard { prefix, suffix } => {
                origin.strip_prefix(prefix.as_str()).is_some_and(|rest| rest.ends_with(suffix))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        let pattern = OriginPattern::new("https://*.Example.com");
        assert!(pattern.matches("https://shop.example.com"));
        assert!(pattern.matches("https://a.b.EXAMPLE.com"));
        for other in ["https://example.com", "http://shop.example.com", "https://x.example.com.net"]
        {
            assert!(!pattern.matches(other), "{other}");
        }
        // The text before the `*` and the text after it must not overlap.
        assert!(!OriginPattern::new("ab*ba").matches("aba"));
        assert!(OriginPattern::new("*").matches("null"));
    }
}
