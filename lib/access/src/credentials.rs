//! Finds the API key and the name of the tenant in the headers of a request, in all forms that
//! clients send today.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::HeaderMap;
use http::header::{AUTHORIZATION, HeaderName};

const API_KEY: HeaderName = HeaderName::from_static("x-api-key");
const ORG_ID: HeaderName = HeaderName::from_static("x-scope-orgid");
const TENANT_ID: HeaderName = HeaderName::from_static("x-tenant-id");

pub fn key_in(headers: &HeaderMap) -> Option<Cow<'_, [u8]>> {
    if let Some(key) = headers.get(API_KEY) {
        return Some(key.as_bytes().trim_ascii().into());
    }
    let (scheme, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.trim().split_once(' ')?;
    let is = |name| scheme.eq_ignore_ascii_case(name);
    let value = value.trim_start();
    if is("bearer") || is("api-key") {
        return Some(value.as_bytes().into());
    }
    if !is("basic") {
        return None;
    }
    // The API key is the password, and the user can be any.
    let mut user_and_key = BASE64_STANDARD.decode(value).ok()?;
    let colon = user_and_key.iter().position(|byte| *byte == b':')?;
    Some(user_and_key.split_off(colon + 1).into())
}

/// The tenant that a request names. A header that is repeated or is no text gives a name that no
/// tenant has.
pub fn tenant_in(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(ORG_ID).into_iter().chain(headers.get_all(TENANT_ID));
    let first = values.next()?;
    match first.to_str() {
        Ok(name) if values.all(|other| other == first) => Some(name),
        _ => Some("?"),
    }
}
