//! Reduces the head of a request to the fields that are needed while the body is received.
//!
//! A head may be large, and its values are slices of the connection's read buffer, which is larger
//! still. Neither is counted against a limit. So a call keeps copies of the few fields that it
//! reads, and the rest is freed at once.

use http::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, EXPECT, FORWARDED, HeaderName, ORIGIN,
};
use http::{HeaderMap, HeaderValue, Method, Request, Uri};

const KEPT_HEADERS: [HeaderName; 11] = [
    CONTENT_TYPE,
    CONTENT_ENCODING,
    HeaderName::from_static("grpc-encoding"),
    EXPECT,
    ORIGIN,
    AUTHORIZATION,
    HeaderName::from_static("x-api-key"),
    ORG_ID,
    TENANT_ID,
    FORWARDED,
    HeaderName::from_static("x-forwarded-for"),
];
const ORG_ID: HeaderName = HeaderName::from_static("x-scope-orgid");
const TENANT_ID: HeaderName = HeaderName::from_static("x-tenant-id");
/// The longest path that is kept, in bytes. All paths that the edge serves are shorter.
const MAX_PATH_BYTES: usize = 128;
/// The longest header value that is kept, in bytes. It is enough for the longest API key with Basic
/// authentication.
const MAX_VALUE_BYTES: usize = 512;
/// The placeholder for a header value that is too long or ambiguous.
const UNKNOWN: HeaderValue = HeaderValue::from_static("?");

pub(super) fn trim_head<B>(request: Request<B>) -> Request<B> {
    // A preflight request needs other headers, and every OPTIONS request gets its response without
    // its body being read.
    if request.method() == Method::OPTIONS {
        return request;
    }
    let (head, body) = request.into_parts();
    let mut trimmed = Request::new(body);
    *trimmed.method_mut() = head.method;
    *trimmed.version_mut() = head.version;
    *trimmed.uri_mut() = path(&head.uri);
    *trimmed.headers_mut() = kept_headers(&head.headers);
    trimmed
}

/// Returns a URI with only the path, without the query. A path that is too long is replaced by `/`,
/// which the edge does not serve either.
fn path(uri: &Uri) -> Uri {
    let path = uri.path();
    if path.len() > MAX_PATH_BYTES { Uri::default() } else { path.parse().unwrap_or_default() }
}

/// Copies the headers that are kept. Only the first value of a repeated header is used, but a
/// tenant header with different values becomes invalid.
fn kept_headers(headers: &HeaderMap) -> HeaderMap {
    let mut kept = HeaderMap::new();
    for name in KEPT_HEADERS {
        let Some(value) = headers.get(&name).map(HeaderValue::as_bytes) else { continue };
        let is_ambiguous = (name == ORG_ID || name == TENANT_ID)
            && headers.get_all(&name).iter().any(|other| other != value);
        let copied = if value.len() <= MAX_VALUE_BYTES && !is_ambiguous {
            HeaderValue::from_bytes(value).unwrap_or(UNKNOWN)
        } else {
            UNKNOWN
        };
        kept.append(name, copied);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_needed_fields_are_kept() {
        let request = Request::post("http://x/v1/traces?a=b")
            .header("content-type", "application/json")
            .header("content-encoding", "gzip")
            .header("content-encoding", "identity")
            .header("grpc-encoding", "zstd")
            .header("origin", "https://shop.example.com")
            .header("expect", "100-continue")
            .header("x-api-key", "key")
            .header("x-scope-orgid", "of-client")
            .header("x-scope-orgid", "of-proxy")
            .header("x-other", "y".repeat(10_000))
            .body(7)
            .unwrap();
        let trimmed = trim_head(request);
        assert_eq!(
            (trimmed.method(), trimmed.uri().path(), trimmed.body()),
            (&Method::POST, "/v1/traces", &7)
        );
        assert_eq!(trimmed.uri().query(), None);
        assert_eq!(trimmed.headers().len(), 7);
        assert_eq!(trimmed.headers()[ORG_ID], "?");
        assert_eq!(trimmed.headers()[CONTENT_ENCODING], "gzip");
        assert_eq!(trimmed.headers()[ORIGIN], "https://shop.example.com");
    }

    #[test]
    fn values_that_are_too_long_are_replaced() {
        let long = "x".repeat(1000);
        let request = Request::post(format!("http://x/{long}")).header("content-type", &long);
        let trimmed = trim_head(request.body(()).unwrap());
        assert_eq!(trimmed.uri().path(), "/");
        assert_eq!(trimmed.headers()[CONTENT_TYPE], "?");
    }

    #[test]
    fn the_connections_read_buffer_is_not_kept() {
        let mut read = bytes::BytesMut::from(&b"application/json/v1/traces"[..]);
        let value = HeaderValue::from_maybe_shared(read.split_to(16).freeze()).unwrap();
        let uri = Uri::from_maybe_shared(read.split_to(10).freeze()).unwrap();
        let mut request = Request::post(uri).body(()).unwrap();
        request.headers_mut().insert(CONTENT_TYPE, value);
        let trimmed = trim_head(request);
        assert!(read.try_reclaim(26), "the read buffer is still in use");
        assert_eq!(trimmed.headers()[CONTENT_TYPE], "application/json");
        assert_eq!(trimmed.uri().path(), "/v1/traces");
    }
}
