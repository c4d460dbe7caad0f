//! Reads the version and the compression of a remote write request from its headers.

use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderName};

use crate::remote_write::WriteFormat;
use crate::serving::reject_reason::RejectReason;

const CONTENT_TYPES: &str = "application/x-protobuf, with proto=prometheus.WriteRequest for \
    remote write 1.0 or proto=io.prometheus.write.v2.Request for 2.0";

/// Reads the format of a request. One without these headers is version 1.0 with snappy, as in
/// Prometheus.
pub(super) fn from_headers(headers: &HeaderMap) -> Result<WriteFormat, RejectReason> {
    let header = |name: HeaderName| {
        headers.get(name).map_or("", |value| value.to_str().unwrap_or("not ASCII"))
    };
    let mut content_type = header(CONTENT_TYPE).split(';').map(str::trim);
    let media_type = content_type.next().unwrap_or_default();
    let is_protobuf =
        media_type.is_empty() || media_type.eq_ignore_ascii_case("application/x-protobuf");
    let message = content_type.find_map(|parameter| parameter.strip_prefix("proto="));
    let is_version_2 = match message.map(|name| name.trim_matches('"')) {
        None | Some("prometheus.WriteRequest") if is_protobuf => false,
        Some("io.prometheus.write.v2.Request") if is_protobuf => true,
        _ => return Err(RejectReason::ContentType(CONTENT_TYPES)),
    };
    let is_zstd = match header(CONTENT_ENCODING) {
        "" | "snappy" => false,
        "zstd" => true,
        _ => return Err(RejectReason::Encoding("snappy or zstd")),
    };
    Ok(WriteFormat { is_version_2, is_zstd })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn format(name: HeaderName, value: &'static str) -> Option<WriteFormat> {
        from_headers(&[(name, HeaderValue::from_static(value))].into_iter().collect()).ok()
    }

    #[test]
    fn format_follows_the_headers() {
        let usual = WriteFormat::default();
        assert_eq!(format(CONTENT_TYPE, "application/x-protobuf"), Some(usual));
        assert_eq!(
            format(CONTENT_TYPE, "application/x-protobuf; proto=io.prometheus.write.v2.Request"),
            Some(WriteFormat { is_version_2: true, ..usual })
        );
        assert_eq!(format(CONTENT_ENCODING, "zstd"), Some(WriteFormat { is_zstd: true, ..usual }));
        assert_eq!(format(CONTENT_TYPE, "application/x-protobuf;proto=other"), None);
        assert_eq!(format(CONTENT_TYPE, "application/json"), None);
        assert_eq!(format(CONTENT_ENCODING, "gzip"), None);
    }
}
