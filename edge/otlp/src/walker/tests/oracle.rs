//! Computes the expected result of a request from `prost`'s tree, in the simplest way. It knows no
//! filters and no older names of attributes.

use std::collections::BTreeMap;
use std::sync::Arc;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::Span;
use tributary_model::{
    DeltaSet, Family, Group, GroupContent, Labels, PeerKind, Signal, SpanKind, StatusCode, Weight,
};
use tributary_time::NanoTimestamp;

use crate::text::text;
use crate::walker::attributes::{KeyList, amount, number};
use crate::walker::peer::PeerKeys;
use crate::walker::resources::SERVICE_NAME;
use crate::walker::*;
use crate::window_deltas::WindowDeltas;

pub(crate) const SECOND: u64 = 1_000_000_000;
pub(crate) const NOW: u64 = 1_700_000_003 * SECOND;
pub(crate) const ARRIVAL: NanoTimestamp = NanoTimestamp::from_ns(NOW);

/// The result of a walker, with its deltas as a [`DeltaSet`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Folded {
    pub(crate) content: DeltaSet,
    pub(crate) accepted: u64,
    pub(crate) late: u64,
    pub(crate) future: u64,
    pub(crate) invalid: u64,
    pub(crate) shortened: u64,
    pub(crate) clamped: u64,
    pub(crate) overflowed: u64,
}

/// A walker with its group table.
pub(crate) struct TestWalker {
    pub(crate) walker: Walker,
    config: Arc<Config>,
    pub(crate) groups: Arc<GroupTable>,
}

impl TestWalker {
    pub(crate) fn new(config: &Config) -> Self {
        Self::with_limit(config, 1 << 20)
    }

    pub(crate) fn with_limit(config: &Config, groups: usize) -> Self {
        let config = Arc::new(config.clone());
        let groups = Arc::new(GroupTable::new(groups));
        TestWalker { walker: Walker::new(config.clone(), groups.clone(), 7), config, groups }
    }

    pub(crate) fn fold(&mut self, bytes: &[u8], tenant: &Tenant) -> Result<Folded, WalkError> {
        self.fold_with_pods(bytes, tenant, None)
    }

    pub(crate) fn fold_json(&mut self, json: &[u8], tenant: &Tenant) -> Result<Folded, WalkError> {
        self.fold(
            &crate::testing::json_to_protobuf(Signal::Traces, json).map_err(WalkError::BadSpans)?,
            tenant,
        )
    }

    pub(crate) fn fold_with_pods(
        &mut self,
        bytes: &[u8],
        tenant: &Tenant,
        pods: Option<crate::pod::FindPod<'_>>,
    ) -> Result<Folded, WalkError> {
        let mut claimed = ClaimedCalls::new(Arc::default(), tenant.clone());
        self.fold_request(ReceivedSpans { bytes, tenant, arrival: ARRIVAL, pods }, &mut claimed)
    }

    pub(crate) fn fold_request(
        &mut self,
        request: ReceivedSpans<'_>,
        claimed: &mut ClaimedCalls,
    ) -> Result<Folded, WalkError> {
        let walked = self.walker.walk_request(request, claimed)?;
        let mut window_deltas = WindowDeltas::default();
        window_deltas.merge(&self.config.layout, &walked.partial);
        let batches = window_deltas.batches(&[], 1, |_| 1, &self.groups);
        let content = batches.get(&0).map(|batch| DeltaSet::decode(&batch[0]).expect("canonical"));
        let Walked { accepted, late, future, invalid, shortened, clamped, overflowed, .. } = walked;
        let with_aggregates = content.unwrap_or_default();
        let content = with_aggregates.clone().without_aggregates();
        assert!(content.clone().with_aggregates() == with_aggregates, "aggregates are sums");
        Ok(Folded { content, accepted, late, future, invalid, shortened, clamped, overflowed })
    }
}

pub(crate) fn expected(
    request: &ExportTraceServiceRequest,
    tenant: &Tenant,
    config: &Config,
) -> Folded {
    let mut folded = Folded::default();
    let layout = &config.layout;
    let limit = |limit: std::time::Duration| limit.as_nanos() as u64;
    for resource_spans in &request.resource_spans {
        let resource = resource_spans.resource.as_ref().map_or(&[][..], |r| &r.attributes);
        for span in resource_spans.scope_spans.iter().flat_map(|scope| &scope.spans) {
            let end_ns = span.end_time_unix_nano;
            if end_ns < NOW - limit(config.max_span_age) {
                folded.late += 1;
                continue;
            }
            if end_ns > NOW + limit(config.max_span_ahead) {
                folded.future += 1;
                continue;
            }
            folded.accepted += 1;
            let span = &with_error_type(span);
            let mut shortened = false;
            let mut cut = |text: String| {
                shortened |= text.len() > 1024;
                first_kib(&text)
            };
            let mut dimensions = Labels::default();
            for name in &config.dimensions {
                if let Some(value) = find(&span.attributes, name).or_else(|| find(resource, name)) {
                    dimensions.set(name.as_str(), cut(text(value)));
                }
            }
            let service = find(resource, SERVICE_NAME).map(|value| cut(text(value)));
            let mut group = Group {
                family: Family::Spans,
                service: service.unwrap_or_default(),
                span_name: cut(span.name.clone()),
                kind: SpanKind::from_number(span.kind).unwrap_or_default(),
                status: StatusCode::from_number(
                    span.status.as_ref().map_or(0, |status| status.code),
                )
                .unwrap_or_default(),
                dimensions,
                external: config.external.clone(),
            };
            folded.shortened += u64::from(shortened);
            folded.clamped += u64::from(span.start_time_unix_nano > end_ns);
            let weight = u64::from(weight(span, resource, &group.service, config).0);
            let has_parent = span.parent_span_id.len() == 8 && span.parent_span_id != [0; 8];
            let call_group =
                if config.dependencies { call(&group, span, has_parent) } else { None };
            if has_parent && ![SpanKind::Server, SpanKind::Consumer].contains(&group.kind) {
                group.dimensions.set("span_nested", "true");
            }
            let derived = derived(&group, span, resource, config);
            for (group, value) in derived.into_iter().chain(call_group).chain([(group, None)]) {
                let layout_content = folded.content.tenant(tenant).layout(layout.id(), layout);
                let windows = BTreeMap::new();
                let group_content = layout_content
                    .groups
                    .entry(group.id(tenant))
                    .or_insert_with(|| GroupContent { group, windows });
                let window = layout.window(NanoTimestamp::from_ns(end_ns));
                let delta = group_content.windows.entry(window).or_default();
                if let Some(value) = value {
                    delta.count += weight;
                    delta.spans += 1;
                    delta.sum = delta.sum.wrapping_add(value * u128::from(weight));
                } else {
                    delta.observe_weighted(
                        layout,
                        end_ns.saturating_sub(span.start_time_unix_nano),
                        weight,
                    );
                }
            }
        }
    }
    folded
}

/// Gives a failed span without an `error.type` the type of its last exception.
fn with_error_type(span: &Span) -> Span {
    let mut span = span.clone();
    let is_text = |value: &&Value| matches!(value, Value::StringValue(text) if !text.is_empty());
    let exception = span.events.iter().rev().find_map(|event| {
        find(&event.attributes, "exception.type")?.value.as_ref().filter(is_text).cloned()
    });
    if let Some(exception) = exception
        && span.status.as_ref().is_some_and(|status| status.code == 2)
        && find(&span.attributes, "error.type").is_none()
    {
        span.attributes.insert(0, tributary_traffic::otlp::attribute("error.type", exception));
    }
    span
}

fn weight(span: &Span, resource: &[KeyValue], service: &str, config: &Config) -> Weight {
    let rate = |attributes| find(attributes, config.sampling.attribute.as_ref()?);
    let is_believed = |weight: &Weight| weight.0 <= config.sampling.max_weight().0;
    let threshold = Weight::from_trace_state(span.trace_state.as_bytes())
        .and_then(Result::ok)
        .filter(is_believed);
    threshold
        .or_else(|| Weight::from_rate(number(rate(&span.attributes)?)?).ok().filter(is_believed))
        .or_else(|| Weight::from_rate(text(rate(resource)?).parse().ok()?).ok().filter(is_believed))
        .or_else(|| Weight::from_rate(*config.sampling.services.get(service)?).ok())
        .unwrap_or(Weight::ONE)
}

/// The groups of a span in other families. Those of sums have the value that it adds.
fn derived(
    group: &Group,
    span: &Span,
    resource: &[KeyValue],
    config: &Config,
) -> Vec<(Group, Option<u128>)> {
    let labels = |names: &[String], own: &[KeyValue]| {
        Labels::from_pairs(names.iter().filter_map(|name| {
            let value = find(own, name).or_else(|| find(resource, name))?;
            Some((name.as_str(), first_kib(&text(value))))
        }))
    };
    let mut groups = Vec::new();
    if let Some(pod) = find(resource, "k8s.pod.name").map(text).filter(|pod| !pod.is_empty()) {
        let mut dimensions = labels(&config.dimensions, &[]);
        dimensions.set("instance", first_kib(&pod));
        dimensions.set("span_nested", group.dimensions.get("span_nested").unwrap_or_default());
        groups.push((
            Group {
                family: Family::Instances,
                span_name: String::new(),
                dimensions,
                ..group.clone()
            },
            None,
        ));
    }
    for sum in &config.sums {
        let Some(value) =
            find(&span.attributes, &sum.attribute).map(|value| amount(value).unwrap_or_default().0)
        else {
            continue;
        };
        let family = Family::Sum(sum.name.clone());
        let dimensions = labels(&sum.labels, &span.attributes);
        let service = group.service.clone();
        let external = group.external.clone();
        groups.push((
            Group { family, service, dimensions, external, ..Group::default() },
            Some(value),
        ));
    }
    groups
}

/// The group of a span that is one end of a call. The names of peers have tests of their own.
fn call(group: &Group, span: &Span, has_parent: bool) -> Option<(Group, Option<u128>)> {
    let mut keys = KeyList::default();
    let peer_keys = PeerKeys::new(&mut keys, |_| true);
    let values: Vec<_> =
        keys.names.iter().map(|name| find(&span.attributes, name).cloned()).collect();
    let unnamed = (PeerKind::Host, format!("{}/{}", group.service, group.span_name));
    let (kind, peer) = peer_keys.peer(&values).unwrap_or(unnamed);
    match (group.kind, kind) {
        (SpanKind::Server, _) if has_parent => {
            let service = group.service.clone();
            let external = group.external.clone();
            Some((
                Group { family: Family::Inbound, service, external, ..Group::default() },
                Some(0),
            ))
        }
        (SpanKind::Client | SpanKind::Producer, _) | (SpanKind::Consumer, PeerKind::Queue) => {
            let mut group = Group { family: Family::Dependencies, ..group.clone() };
            group.dimensions.set("peer", first_kib(&peer));
            group.dimensions.set("peer_kind", kind.name());
            Some((group, None))
        }
        _ => None,
    }
}

fn first_kib(text: &str) -> String {
    text[..text.floor_char_boundary(1024)].to_owned()
}

fn find<'a>(attributes: &'a [KeyValue], name: &str) -> Option<&'a AnyValue> {
    attributes.iter().find(|attribute| attribute.key == name)?.value.as_ref()
}
