//! The fuzz target for all that a client or a provider can send. Nothing may be accepted.

use axum::http::{HeaderMap, HeaderValue, header};
use oauth2::url::Url;
use serde_json::json;
use tributary_access::Cipher;
use tributary_time::Timestamp;

use crate::cookies::{Cookies, SESSION};
use crate::options::Options;
use crate::routes::is_view;
use crate::session::{Sealed, Session};
use crate::token::{Claims, SigningKeys};

pub fn check(data: &[u8]) {
    let text = &String::from_utf8_lossy(data);
    let options = &Options { groups_claim: "a.b".into(), ..Options::default() };
    let keys =
        SigningKeys::new(&json!({ "keys": [{ "kty": "RSA", "n": "_".repeat(344), "e": "AQAB" }] }));
    assert!(keys.verify(text, &["app".into()], options, Timestamp::EPOCH).is_err());
    assert!(Session::open(text, &Cipher::new("secret")).is_none());
    if let Ok(document) = serde_json::from_slice(data) {
        SigningKeys::new(&document);
        let claims = Claims(document);
        claims.expires(options);
        assert!(claims.user(options).is_err());
    }
    if let Ok(value) = HeaderValue::from_bytes(data) {
        let mut headers = HeaderMap::new();
        headers.insert(header::COOKIE, value);
        Cookies(options).get(&headers, SESSION);
    }
    if is_view(text) {
        let link = Url::parse(&format!("https://own/prefix/{text}")).expect("it is a URL");
        assert!(link.as_str().starts_with("https://own/prefix/"), "{text:?} leads to {link}");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "eyJhbGciOiJSUzI1NiJ9.eyJhdWQiOiJhcHAifQ.AAAA",
        "trbs_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
        "a=b; tributary-session=c",
        r#"{"keys":[{"kty":"EC","crv":"P-256","x":"AA","y":"AA"}],"a":{"b":["c"]},"iat":1e300}"#,
        "service?name=cart#top",
        "../%2e%2e/other",
    ];
    seeds.map(Vec::from).into()
}
