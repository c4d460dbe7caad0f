//! One span as its client knows it, and where it must land.

use std::sync::Arc;

use tributary_model::{Group, GroupId, Labels, SpanKind, StatusCode, Tenant};
use tributary_oracle::{Series, kind_name, status_name};

#[derive(Clone, Debug)]
pub(crate) struct SentSpan {
    pub(crate) tenant: Tenant,
    pub(crate) service: String,
    pub(crate) name: String,
    /// The kind's number in OTLP, which may be invalid.
    pub(crate) kind: i32,
    /// `None`: the span has no status at all.
    pub(crate) status: Option<i32>,
    pub(crate) start_ns: u64,
    pub(crate) end_ns: u64,
    /// Whether its end lies within the limits, with a margin for clock skew.
    pub(crate) limits: Limits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limits {
    Within,
    TooLate,
    TooFarAhead,
    /// The span is accepted or too late, depending on the edge's clock when it first arrives.
    Borderline,
}

impl SentSpan {
    pub(crate) fn may_count(&self) -> bool {
        matches!(self.limits, Limits::Within | Limits::Borderline)
    }

    pub(super) fn series(&self, region: &str) -> Arc<Series> {
        Arc::new(Series {
            tenant: self.tenant.as_str().into(),
            service: self.service.clone(),
            span_name: self.name.clone(),
            kind: kind_name(self.kind).into(),
            status: status_name(self.status).into(),
            region: region.into(),
        })
    }
}

/// The address of a span's group, for asking the right shard.
pub(crate) fn group_of(span: &SentSpan, region: &str) -> GroupId {
    let group = Group {
        service: span.service.clone(),
        span_name: span.name.clone(),
        kind: SpanKind::from_number(span.kind).unwrap_or_default(),
        status: span.status.and_then(StatusCode::from_number).unwrap_or_default(),
        dimensions: Labels::default(),
        external: Labels::from_pairs([("region", region)]),
    };
    group.id(&span.tenant)
}

/// A span that ended longer ago is dropped.
pub(crate) const LATENESS_S: u64 = 45 * 60;

/// A span that ends further ahead is dropped.
pub(crate) const FUTURE_S: u64 = 900;
