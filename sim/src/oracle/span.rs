//! A span as its client knows it, and the groups in which it must be counted.

use tributary_model::{Family, Group, Labels, ModelLabel, ModelTime, SpanKind, StatusCode, Tenant};

#[derive(Clone, Debug)]
pub(crate) struct SentSpan {
    pub(crate) tenant: Tenant,
    pub(crate) service: String,
    pub(crate) name: String,
    /// The kind's number in OTLP, which may be invalid.
    pub(crate) kind: i32,
    /// The number of the status code in OTLP, or `None` if the span has no status at all.
    pub(crate) status: Option<i32>,
    pub(crate) start_ns: u64,
    pub(crate) end_ns: u64,
    /// Whether the span's end is too old or too far ahead for an edge, with a margin for clock
    /// skew.
    pub(crate) limits: Limits,
    /// The number of calls that the span stands for by its trace state: 1, 2 or 4.
    pub(crate) calls: u64,
    pub(crate) pod: Option<&'static str>,
    pub(crate) tokens: Option<u64>,
}

/// The name of the LLM in the spans that have tokens.
pub(crate) const MODEL: &str = "model";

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

    /// Returns the span's own group, and then its groups in other families, each with the duration
    /// that the span contributes.
    pub(super) fn groups(&self, region: &str) -> Vec<(Group, u64)> {
        let dimensions = Labels::from_pairs(self.tokens.map(|_| ("gen_ai.request.model", MODEL)));
        let own = Group {
            family: Family::Spans,
            service: self.service.clone(),
            span_name: self.name.clone(),
            kind: SpanKind::from_number(self.kind).unwrap_or_default(),
            status: self.status.and_then(StatusCode::from_number).unwrap_or_default(),
            dimensions,
            external: Labels::from_pairs([("region", region)]),
        };
        let duration_ns = self.end_ns.saturating_sub(self.start_ns);
        let unnamed = Group { span_name: String::new(), ..own.clone() };
        let instance_group = self.pod.map(|pod| {
            (
                Group {
                    family: Family::Instances,
                    dimensions: Labels::from_pairs([("instance", pod)]),
                    ..unnamed.clone()
                },
                duration_ns,
            )
        });
        let model_groups = self.tokens.into_iter().flat_map(|tokens| {
            let kind = SpanKind::default();
            let group =
                |family| Group { family, kind, status: StatusCode::default(), ..unnamed.clone() };
            let mut call_group = group(Family::Model(ModelTime::Call));
            let has_failed = self.status == Some(StatusCode::Error as i32);
            let status = if has_failed { StatusCode::Error } else { StatusCode::Ok };
            call_group.dimensions.set(ModelLabel::STATUS, status.name());
            [
                (call_group, duration_ns),
                // The oracle takes each token for a second.
                (group(Family::Sum("input_tokens".into())), tokens * 1_000_000_000),
            ]
        });
        let dependency_group =
            matches!(own.kind, SpanKind::Client | SpanKind::Producer).then(|| {
                let mut group = Group { family: Family::Dependencies, ..own.clone() };
                let unnamed = format!("{}/{}", self.service, self.name);
                let (peer, kind) = match self.tokens {
                    Some(_) => (MODEL, "model"),
                    None => (&unnamed[..unnamed.floor_char_boundary(1024)], ""),
                };
                group.dimensions.set("peer", peer);
                group.dimensions.set("peer_kind", kind);
                (group, duration_ns)
            });
        [(own, duration_ns)]
            .into_iter()
            .chain(instance_group)
            .chain(model_groups)
            .chain(dependency_group)
            .collect()
    }
}

/// The maximum age of a span in seconds. An edge drops a span that ended longer ago.
pub(crate) const LATENESS_S: u64 = 45 * 60;

/// How many seconds in the future a span may end. An edge drops a span that ends later.
pub(crate) const FUTURE_S: u64 = 900;
