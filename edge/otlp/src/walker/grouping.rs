//! Makes the groups of a span from its decoded fields: its own, that of its instance, that of its
//! end of a call, and one for each sum that it adds to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use tributary_model::codec::Writer;
use tributary_model::{
    AttributeSum, Family, Group, INSTANCE, InvalidWeight, Labels, NESTED, PEER, PEER_KIND,
    PeerKind, SpanKind, StatusCode, Weight,
};

use super::attribute_keys::AttributeKeys;
use super::attributes::{Attribute, KeyList};
use super::found_values::KeySet;
use super::known::{Contribution, InstanceKey};
use super::models::ModelReader;
use super::padded::PaddedBytes;
use super::peer::{PeerKeys, has_peer, origin_len};
use super::processing::{self, CompiledFilter, CompiledProcessing};
use super::resources::{Resource, SERVICE_NAME};
use super::slow_path::{MAX_ATTRIBUTE_BYTES, SpanFields};
use super::span;
use super::text_limit::TextLimit;
use crate::config::{Config, NAMESPACE_ATTRIBUTE};
use crate::exception::ERROR_TYPE;
use crate::pod::{FindPod, POD_IP, POD_NAME, POD_UID, Pod};
use crate::service_names::{OriginalName, ROUTE, ServiceNames};
use crate::text::text;

/// The resource attributes that can name an instance. The first one that is present counts.
const INSTANCE_ATTRIBUTES: [&str; 3] = [POD_NAME, "service.instance.id", HOST];
const HOST: &str = "host.name";

/// The compiled configuration that decides which attributes are read, and in which groups a span
/// counts.
#[derive(Debug)]
pub(super) struct Grouping {
    /// The keys of all attributes that are read, in this order: those on which groups depend, those
    /// that are read only as numbers, those that only name peers or mark model calls, and those
    /// that are read only from resources.
    pub(super) names: Vec<String>,
    /// The number of keys, at the start of `names`, on which groups depend.
    grouping_keys: usize,
    /// The number of keys, at the start of `names`, that are read from a span whose kind has no
    /// peer. Only client, producer and consumer spans have one.
    keys_without_peer: usize,
    /// The keys that name the peer of a call. `None` if calls to dependencies are not counted.
    peer: Option<PeerKeys>,
    pub(super) span_keys: AttributeKeys,
    pub(super) resource_keys: AttributeKeys,
    /// The attributes on which groups depend. The dimensions are the first ones.
    attributes: Vec<Attribute>,
    dimensions: usize,
    /// The index of the key `error.type`, or `None` if no group depends on that attribute.
    error_type: Option<usize>,
    rules: CompiledProcessing,
    service_names: Arc<BTreeMap<String, ServiceNames>>,
    service: usize,
    /// The keys of [`INSTANCE_ATTRIBUTES`], or none if instances are not counted.
    instance: Vec<usize>,
    /// The indexes of the keys of a pod's UID, IP address and name.
    pod: [usize; 3],
    sums: Vec<Sum>,
    /// The keys that mark a span as a possible call to a language model.
    pub(super) model_markers: KeySet,
    /// The reader for calls to language models. `None` if these are not counted.
    pub(super) models: Option<ModelReader>,
    /// The attribute that has the sampling rate.
    pub(super) rate: Option<Attribute>,
    /// The greatest weight that a span or a resource can state.
    max_weight: Weight,
    service_weights: BTreeMap<String, Weight>,
    external: Labels,
    has_job: bool,
}

#[derive(Debug)]
struct Sum {
    family: Family,
    value: Attribute,
    labels: Vec<String>,
    keep: Option<CompiledFilter>,
    drop: Vec<CompiledFilter>,
}

/// The groups in which a span counts.
pub(super) struct SpanGroups {
    pub(super) group: Group,
    /// True if the group's service, span name or a dimension was truncated to the length limit.
    pub(super) shortened: bool,
    /// The weight of the span, unless it states its own.
    pub(super) weight: Weight,
    /// The groups of other metric families in which the span counts too, except its instance's
    /// group.
    pub(super) derived: Vec<(Group, Contribution)>,
    /// The key of the span's group in the instance metrics. `None` if its resource names no
    /// instance.
    pub(super) instance: Option<InstanceKey>,
    pub(super) has_template: bool,
    /// The span's name before templates were applied. `None` unless the names of its service are
    /// sampled.
    pub(super) original: Option<Arc<OriginalName>>,
}

impl Grouping {
    /// Compiles a configuration. `globbed` are further dimensions, which globs have matched. No
    /// other attribute stands in for one of them, or a span's labels would depend on the keys of
    /// other spans.
    pub(super) fn new(config: &Config, globbed: &BTreeSet<String>) -> Self {
        let mut keys = KeyList::default();
        let mut attributes: Vec<_> = globbed
            .iter()
            .map(|name| Attribute { name: name.clone(), keys: vec![keys.index(name)] })
            .collect();
        let sum_attributes = config.sums.iter().flat_map(AttributeSum::grouping_attributes);
        for name in config
            .dimensions
            .iter()
            .map(String::as_str)
            .chain(processing::attributes(&config.rules))
            .chain(sum_attributes)
            .chain((!config.names.is_empty()).then_some(ROUTE))
        {
            if attributes.iter().all(|known| known.name != name) {
                attributes.push(keys.attribute(name));
            }
        }
        let grouping_keys = keys.names.len();
        let error_type = keys.names.iter().position(|name| name == ERROR_TYPE);
        let sum = |sum: &AttributeSum| {
            Some(Sum {
                family: Family::sum(&sum.name)?,
                value: keys.attribute(&sum.attribute),
                labels: sum.labels.clone(),
                keep: sum.keep.as_ref().map(CompiledFilter::new),
                drop: sum.drop.iter().map(CompiledFilter::new).collect(),
            })
        };
        let sums = config.sums.iter().filter_map(sum).collect();
        let rate = config.sampling.attribute.as_ref().map(|name| keys.attribute(name));
        let keys_without_peer = keys.names.len();
        let is_signed = |key| !(grouping_keys..keys_without_peer).contains(&key);
        let peer = config.dependencies.then(|| PeerKeys::new(&mut keys, is_signed));
        let model_markers =
            if config.model_calls { ModelReader::markers(&mut keys) } else { KeySet::default() };
        let span_keys = AttributeKeys::new(keys.names.iter().map(String::as_str));
        let service_weights = config
            .sampling
            .services
            .iter()
            .filter_map(|(service, rate)| Some((service.clone(), Weight::from_rate(*rate).ok()?)))
            .collect();
        Grouping {
            service: keys.index(SERVICE_NAME),
            instance: if config.instances {
                INSTANCE_ATTRIBUTES.iter().map(|name| keys.index(name)).collect()
            } else {
                Vec::new()
            },
            pod: [POD_UID, POD_IP, POD_NAME].map(|name| keys.index(name)),
            model_markers,
            models: config.model_calls.then(|| ModelReader::new(&mut keys)),
            resource_keys: AttributeKeys::new(keys.names.iter().map(String::as_str)),
            names: keys.names,
            grouping_keys,
            keys_without_peer,
            peer,
            span_keys,
            dimensions: attributes
                .iter()
                .filter(|attribute| {
                    config.dimensions.contains(&attribute.name) || globbed.contains(&attribute.name)
                })
                .count(),
            attributes,
            error_type,
            rules: CompiledProcessing::new(&config.rules),
            service_names: config.names.clone(),
            sums,
            rate,
            max_weight: config.sampling.max_weight(),
            service_weights,
            external: config.external.clone(),
            has_job: config.has_job,
        }
    }

    pub(super) fn pod_of(&self, resource: &Resource, find: FindPod<'_>) -> Option<Arc<Pod>> {
        let [uid, ip, name] = self.pod.map(|key| resource.get(key).map(|(text, _)| text));
        Pod::from_resource(uid, ip, name, find)
    }

    /// Encodes the class of a resource: the number of its tenant, and everything that
    /// [`Self::groups`] takes from the resource.
    pub(super) fn class_of(&self, tenant_at: u32, resource: &Resource) -> Vec<u8> {
        let mut w = Writer::new();
        w.varint(tenant_at);
        w.u8(self.instance_name(resource).is_some().into());
        resource.encode(|key| key < self.keys_without_peer || key == self.service, &mut w);
        w.into_bytes()
    }

    /// The weight that the sampling rate of a resource states, without the tenant's limit. `None` if it
    /// has no rate.
    pub(super) fn stated_weight(
        &self,
        resource: &Resource,
    ) -> Option<Result<Weight, InvalidWeight>> {
        let (rate, _) = self.rate.as_ref()?.in_resource(resource)?;
        Some(Weight::from_rate(rate.parse().unwrap_or(f64::NAN)))
    }

    /// Fails if a weight is greater than the tenant lets a span or a resource state.
    #[inline(always)]
    pub(super) fn limited(&self, weight: Weight) -> Result<Weight, InvalidWeight> {
        if weight.0 <= self.max_weight.0 { Ok(weight) } else { Err(InvalidWeight) }
    }

    /// Whether the attribute with this key index is read as a number: the value of a sum, or the
    /// sampling rate.
    pub(super) fn is_number(&self, key: usize) -> bool {
        self.sums
            .iter()
            .map(|sum| &sum.value)
            .chain(&self.rate)
            .any(|attribute| attribute.keys.contains(&key))
    }

    /// Returns the key of `error.type` if a span with this status takes a missing value from its
    /// last exception. That needs a failed span, and groups that depend on the key.
    #[inline(always)]
    pub(super) fn key_for_exception(&self, status: i32) -> Option<usize> {
        if status == StatusCode::Error as i32 { self.error_type } else { None }
    }

    /// The number of attribute keys, at the start of `names`, that are read from a span of this
    /// kind.
    #[inline(always)]
    pub(super) fn keys_of(&self, kind: i32) -> usize {
        let has_peer = SpanKind::from_number(kind).is_some_and(has_peer);
        if has_peer { self.span_keys.len() } else { self.keys_without_peer }
    }

    /// Returns the part of an encoded value that goes into the span's signature, because the groups
    /// depend on it. `None` if it can only be told by decoding the value.
    #[inline(always)]
    pub(super) fn signed<'a>(&self, key: usize, value: PaddedBytes<'a>) -> Option<PaddedBytes<'a>> {
        if key < self.grouping_keys {
            Some(value)
        } else if key < self.keys_without_peer {
            Some(PaddedBytes { len: 0, ..value })
        } else if self.peer.as_ref().is_some_and(|peer| peer.url.contains(&key)) {
            let url = span::text_of(value)?;
            Some(PaddedBytes { len: origin_len(url.bytes()), ..url })
        } else {
            Some(value)
        }
    }

    /// Builds all groups in which a span counts. `values` are the span's values of `span_keys`.
    /// Returns `None` if span processing drops the span.
    pub(super) fn groups(
        &self,
        resource: &Resource,
        SpanFields { name, kind, status, has_parent }: SpanFields<'_>,
        values: &[Option<AnyValue>],
    ) -> Option<SpanGroups> {
        let (service, any_shortened) = resource.get(self.service).unwrap_or_default();
        let mut limit = TextLimit { any_shortened };
        let name = String::from_utf8_lossy(&name[..name.len().min(MAX_ATTRIBUTE_BYTES)]);
        let mut dimensions = Labels::default();
        for (at, attribute) in self.attributes.iter().enumerate() {
            let mut value_limit = TextLimit::default();
            if let Some((_, value)) = attribute.find(values) {
                dimensions.set(&attribute.name, value_limit.shorten(text(value)));
            } else if let Some((text, is_shortened)) = attribute.in_resource(resource) {
                value_limit.any_shortened = is_shortened;
                dimensions.set(&attribute.name, text);
            }
            limit.any_shortened |= value_limit.any_shortened && at < self.dimensions;
        }
        let mut group = Group {
            family: Family::Spans,
            service: service.into(),
            span_name: limit.shorten(name.into_owned()),
            // Kinds that this version of the protocol does not know count as unspecified.
            kind: SpanKind::from_number(kind).unwrap_or_default(),
            status: StatusCode::from_number(status).unwrap_or_default(),
            dimensions,
            external: self.external.clone(),
        };
        self.rules.rename(&mut group);
        if self.rules.leaves_out(&group) {
            return None;
        }
        let mut derived: Vec<_> =
            self.sums.iter().filter_map(|sum| sum.group(&group, values)).collect();
        group.span_name = limit.shorten(group.span_name);
        let (has_template, original) = self.apply_template(&mut group);
        group.dimensions.retain(|name| {
            self.attributes[..self.dimensions].iter().any(|dimension| dimension.name == name)
        });
        self.rules.add_defaults(&mut group);
        derived.extend(self.call_group(&group, has_parent, values));
        let is_nested = has_parent && !matches!(group.kind, SpanKind::Server | SpanKind::Consumer);
        group.dimensions.set(NESTED, if is_nested { "true" } else { "" });
        let key = InstanceKey { kind: group.kind, status: group.status, is_nested };
        self.rules.exclude(&mut group);
        let instance = self.instance_name(resource).map(|_| key);
        let stated =
            self.stated_weight(resource).and_then(|weight| self.limited(weight.ok()?).ok());
        let weight =
            stated.or_else(|| self.service_weights.get(service).copied()).unwrap_or(Weight::ONE);
        Some(SpanGroups {
            group,
            shortened: limit.any_shortened,
            weight,
            derived,
            instance,
            has_template,
            original,
        })
    }

    /// Applies the service's templates to the group's span name. Returns whether the name has a
    /// template, and the original name if it is sampled.
    fn apply_template(&self, group: &mut Group) -> (bool, Option<Arc<OriginalName>>) {
        let Some(names) = self.service_names.get(&group.service) else { return (false, None) };
        let route = if group.kind == SpanKind::Server { group.dimensions.get(ROUTE) } else { None };
        let original = names.is_sampled.then(|| group.span_name.clone());
        let has_template = names.rename(&mut group.span_name, route);
        group.span_name = TextLimit::default().shorten(std::mem::take(&mut group.span_name));
        let original = original.map(|name| OriginalName {
            service: group.service.clone(),
            name,
            has_template,
        });
        (has_template, original.map(Arc::new))
    }

    /// Builds the dependency group or the inbound group of a span that is one end of a call. `None`
    /// for other spans, and if dependencies are not counted.
    fn call_group(
        &self,
        span_group: &Group,
        has_parent: bool,
        values: &[Option<AnyValue>],
    ) -> Option<(Group, Contribution)> {
        let keys = self.peer.as_ref()?;
        if span_group.kind == SpanKind::Server && has_parent {
            let service = span_group.service.clone();
            let external = span_group.external.clone();
            let mut group =
                Group { family: Family::Inbound, service, external, ..Group::default() };
            if self.has_job {
                let namespace = span_group.dimensions.get(NAMESPACE_ATTRIBUTE);
                group.dimensions.set(NAMESPACE_ATTRIBUTE, namespace.unwrap_or_default());
            }
            return Some((group, Contribution::InboundCall));
        }
        if !has_peer(span_group.kind) {
            return None;
        }
        let (kind, peer) = keys.peer(values).unwrap_or_else(|| {
            (PeerKind::Host, format!("{}/{}", span_group.service, span_group.span_name))
        });
        // A consumer's peer is its caller. Without a queue's name, nothing would join it to the
        // producer.
        if span_group.kind == SpanKind::Consumer && kind != PeerKind::Queue {
            return None;
        }
        let mut group = Group { family: Family::Dependencies, ..span_group.clone() };
        group.dimensions.set(PEER, TextLimit::default().shorten(peer));
        group.dimensions.set(PEER_KIND, kind.name());
        let is_address = kind == PeerKind::Host;
        Some((group, if is_address { Contribution::OutboundCall } else { Contribution::Duration }))
    }

    fn instance_name<'r>(&self, resource: &'r Resource) -> Option<&'r str> {
        let texts = self.instance.iter().filter_map(|key| resource.get(*key));
        texts.map(|(text, _)| text).find(|text| !text.is_empty())
    }

    /// Builds the group of a resource's instance. It also has the dimensions of its resource, such
    /// as the version, which do not multiply its groups.
    pub(super) fn instance_group(&self, resource: &Resource, key: InstanceKey) -> Group {
        let text = |key: usize| resource.get(key).map_or("", |(text, _)| text);
        let name = self.instance_name(resource).unwrap_or_default();
        let dimensions = self.attributes[..self.dimensions].iter();
        let dimensions = dimensions
            .filter_map(|attribute| Some((&*attribute.name, attribute.in_resource(resource)?.0)));
        let host = self.instance.last().map(|key| (HOST, text(*key)));
        let host = host.filter(|(_, host)| !host.is_empty());
        let nested = if key.is_nested { "true" } else { "" };
        Group {
            family: Family::Instances,
            service: text(self.service).into(),
            span_name: String::new(),
            kind: key.kind,
            status: key.status,
            dimensions: Labels::from_pairs(
                dimensions.chain(host).chain([(INSTANCE, name), (NESTED, nested)]),
            ),
            external: self.external.clone(),
        }
    }
}

impl Sum {
    /// Builds the group in which a span adds to this sum. `None` if the span lacks the attribute or
    /// is filtered out. `span_group` has all attributes on which groups depend as its dimensions.
    fn group(
        &self,
        span_group: &Group,
        values: &[Option<AnyValue>],
    ) -> Option<(Group, Contribution)> {
        let (key, _) = self.value.find(values)?;
        let is_counted = self.keep.iter().all(|filter| filter.matches(span_group))
            && !self.drop.iter().any(|filter| filter.matches(span_group));
        if !is_counted {
            return None;
        }
        let labels = span_group
            .dimensions
            .iter()
            .filter(|(name, _)| self.labels.iter().any(|label| label == name));
        let group = Group {
            family: self.family.clone(),
            service: span_group.service.clone(),
            dimensions: Labels::from_pairs(labels),
            external: span_group.external.clone(),
            ..Group::default()
        };
        Some((group, Contribution::Attribute(key)))
    }
}
