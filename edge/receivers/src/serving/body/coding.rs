//! The compression of an HTTP body or a gRPC message.

use http::header::CONTENT_ENCODING;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::serving::reject_reason::RejectReason;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coding {
    Identity,
    Gzip,
    Deflate,
    Zstd,
}

pub(crate) const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

impl Coding {
    pub(crate) const SUPPORTED_BY_GRPC: HeaderValue =
        HeaderValue::from_static("identity,gzip,zstd");
    pub(crate) const SUPPORTED_BY_HTTP: HeaderValue =
        HeaderValue::from_static("gzip, zstd, deflate");

    pub(crate) fn from_grpc_headers(headers: &HeaderMap) -> Result<Self, RejectReason> {
        match Self::named(headers.get(GRPC_ENCODING)) {
            None | Some(Coding::Deflate) => Err(RejectReason::Encoding("gzip, zstd or none")),
            Some(coding) => Ok(coding),
        }
    }

    pub(crate) fn from_http_headers(headers: &HeaderMap) -> Result<Self, RejectReason> {
        Self::named(headers.get(CONTENT_ENCODING))
            .ok_or(RejectReason::Encoding("gzip, zstd, deflate or none"))
    }

    fn named(name: Option<&HeaderValue>) -> Option<Self> {
        let Some(name) = name else { return Some(Coding::Identity) };
        let name = name.as_bytes().trim_ascii();
        let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
        if name.is_empty() || is(b"identity") || is(b"none") {
            Some(Coding::Identity)
        } else if is(b"gzip") || is(b"x-gzip") {
            Some(Coding::Gzip)
        } else if is(b"zstd") {
            Some(Coding::Zstd)
        } else if is(b"deflate") {
            Some(Coding::Deflate)
        } else {
            None
        }
    }
}
