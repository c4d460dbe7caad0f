//! The labels of span metrics.

/// The tenant and the labels of a group whose only external label is `region`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub tenant: String,
    pub service: String,
    pub span_name: String,
    pub kind: String,
    pub status: String,
    pub region: String,
}

impl std::fmt::Display for Series {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Series { tenant, service, span_name, kind, status, region } = self;
        write!(f, "{tenant}/{service}/{span_name}/{kind}/{status}/{region}")
    }
}

/// The value of the label `span_kind` for a number in OTLP.
pub fn kind_name(kind: i32) -> &'static str {
    match kind {
        1 => "SPAN_KIND_INTERNAL",
        2 => "SPAN_KIND_SERVER",
        3 => "SPAN_KIND_CLIENT",
        4 => "SPAN_KIND_PRODUCER",
        5 => "SPAN_KIND_CONSUMER",
        _ => "SPAN_KIND_UNSPECIFIED",
    }
}

/// The value of the label `status_code` for a number in OTLP, or for a span without a status.
pub fn status_name(status: Option<i32>) -> &'static str {
    match status {
        Some(1) => "STATUS_CODE_OK",
        Some(2) => "STATUS_CODE_ERROR",
        _ => "STATUS_CODE_UNSET",
    }
}
