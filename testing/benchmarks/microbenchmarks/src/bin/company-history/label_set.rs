//! The label sets in which an edge with the default configuration counts a span of the company.

use tributary_model::{
    Family, Group, INSTANCE, Labels, NESTED, PEER, PEER_KIND, PeerKind, SpanKind, StatusCode,
};
use tributary_traffic::company::{
    Company, Instance, PORT, Peer, Role, Span, earlier_version, operation_name, service_name,
    version_name,
};

/// A group by its numbers, which are quicker to look up than its texts.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum LabelSet {
    Spans { operation: u32, shared: Shared },
    Instances { pod: u32, shared: Shared },
    Dependencies { operation: u32, peer: Peer, shared: Shared },
    Inbound { service: u32, region: u32 },
}

/// What the label sets of all families with a histogram have.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Shared {
    service: u32,
    version: u32,
    region: u32,
    is_client: bool,
    has_failed: bool,
}

impl LabelSet {
    pub(crate) fn for_span(company: &Company, span: &Span) -> impl Iterator<Item = LabelSet> {
        let Instance { service, version, pod } = span.instance;
        let operation = span.operation;
        let is_client = span.role != Role::Server;
        let region = company.region(span.instance);
        let shared = Shared { service, version, region, is_client, has_failed: span.has_failed };
        let call = match span.role {
            Role::Client(peer) => Some(LabelSet::Dependencies { operation, peer, shared }),
            Role::Server => span.parent_id.map(|_| LabelSet::Inbound { service, region }),
        };
        [LabelSet::Spans { operation, shared }, LabelSet::Instances { pod, shared }]
            .into_iter()
            .chain(call)
    }

    /// The label set in which the same span would have counted some days earlier, when all services
    /// had other versions and pods.
    pub(crate) fn earlier(mut self, days: u32) -> Self {
        if let LabelSet::Dependencies { peer: Peer::Pod(pod), .. } = &mut self {
            pod.version = earlier_version(pod.version, days);
        }
        if let LabelSet::Spans { shared, .. }
        | LabelSet::Instances { shared, .. }
        | LabelSet::Dependencies { shared, .. } = &mut self
        {
            shared.version = earlier_version(shared.version, days);
        }
        self
    }

    pub(crate) fn group(self, company: &Company) -> Group {
        let region = match self {
            LabelSet::Spans { shared, .. }
            | LabelSet::Instances { shared, .. }
            | LabelSet::Dependencies { shared, .. } => shared.region,
            LabelSet::Inbound { region, .. } => region,
        };
        let mut group = self.without_region(company);
        if let Some(name) = company.region_name(region) {
            group.external.set("region", name);
        }
        group
    }

    fn without_region(self, company: &Company) -> Group {
        match self {
            LabelSet::Spans { operation, shared } => Group {
                span_name: operation_name(operation),
                ..shared.group(Family::Spans, &[(NESTED, shared.nested())])
            },
            LabelSet::Instances { pod, shared } => {
                let name =
                    Instance { service: shared.service, version: shared.version, pod }.name();
                shared.group(Family::Instances, &[(NESTED, shared.nested()), (INSTANCE, &name)])
            }
            LabelSet::Dependencies { operation, peer, shared } => {
                let (kind, name) = match peer {
                    Peer::Service(callee) => (PeerKind::Service, service_name(callee)),
                    Peer::Pod(pod) => (PeerKind::Host, format!("{}:{PORT}", company.address(pod))),
                };
                Group {
                    span_name: operation_name(operation),
                    ..shared.group(Family::Dependencies, &[(PEER, &name), (PEER_KIND, kind.name())])
                }
            }
            LabelSet::Inbound { service, .. } => Group {
                family: Family::Inbound,
                service: service_name(service),
                ..Group::default()
            },
        }
    }
}

impl Shared {
    fn group(self, family: Family, more_dimensions: &[(&str, &str)]) -> Group {
        let mut dimensions = Labels::from_pairs([("service.version", version_name(self.version))]);
        for (name, value) in more_dimensions {
            dimensions.set(name, value);
        }
        Group {
            family,
            service: service_name(self.service),
            kind: if self.is_client { SpanKind::Client } else { SpanKind::Server },
            status: if self.has_failed { StatusCode::Error } else { StatusCode::Unset },
            dimensions,
            ..Group::default()
        }
    }

    /// All client spans of the company have a parent.
    fn nested(self) -> &'static str {
        if self.is_client { "true" } else { "" }
    }
}
