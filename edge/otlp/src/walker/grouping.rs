//! Makes the group of a span from its decoded fields, by the dimensions and the span processing of the configuration.

use opentelemetry_proto::tonic::common::v1::AnyValue;
use tributary_model::{Group, Labels, SpanKind, StatusCode};

use super::Broken;
use super::attribute_keys::AttributeKeys;
use super::resources::Resource;
use super::text_limit::TextLimit;
use crate::config::Config;
use crate::text::text;
use crate::walker::processing::CompiledProcessing;

#[derive(Debug)]
pub(super) struct Grouping {
    /// The attributes that are read: first the dimensions, and then those that only span processing needs.
    pub(super) attributes: Vec<String>,
    dimensions: usize,
    pub(super) span_keys: AttributeKeys,
    pub(super) resource_keys: AttributeKeys,
    rules: CompiledProcessing,
    external: Labels,
}

pub(super) struct DecodedGroup {
    pub(super) group: Group,
    /// Whether a text of the group was shortened.
    pub(super) shortened: bool,
}

impl Grouping {
    pub(super) fn new(config: &Config) -> Self {
        let mut attributes = config.dimensions.clone();
        for name in super::processing::attributes(&config.rules) {
            if !attributes.iter().any(|known| known == name) {
                attributes.push(name.to_owned());
            }
        }
        Grouping {
            dimensions: config.dimensions.len(),
            span_keys: AttributeKeys::new(attributes.iter().map(String::as_str)),
            resource_keys: Resource::keys(&attributes),
            attributes,
            rules: CompiledProcessing::new(&config.rules),
            external: config.external.clone(),
        }
    }

    /// `values` are the span's values of `attributes`. Returns `None` if span processing drops the span.
    pub(super) fn group(
        &self,
        resource: &Resource,
        name: &[u8],
        kind: i32,
        status: i32,
        values: &[Option<AnyValue>],
    ) -> Result<Option<DecodedGroup>, Broken> {
        let mut limit = TextLimit { any_shortened: resource.service_shortened };
        let name = str::from_utf8(name).map_err(|_| Broken::Text)?;
        let mut dimensions = Labels::default();
        for (at, attribute) in self.attributes.iter().enumerate() {
            let mut of_value = TextLimit::default();
            if let Some(value) = values.get(at).and_then(Option::as_ref) {
                dimensions.set(attribute.as_str(), of_value.shorten(text(value)));
            } else if let Some(text) = resource.dimensions.get(at).and_then(Option::as_ref) {
                of_value.any_shortened = resource.shortened >> at & 1 == 1;
                dimensions.set(attribute.as_str(), text.as_str());
            }
            limit.any_shortened |= of_value.any_shortened && at < self.dimensions;
        }
        let mut group = Group {
            service: resource.service.clone(),
            span_name: limit.shorten(name.to_owned()),
            // Kinds that this version of the protocol does not know count as unspecified.
            kind: SpanKind::from_number(kind).unwrap_or_default(),
            status: StatusCode::from_number(status).unwrap_or_default(),
            dimensions,
            external: self.external.clone(),
        };
        self.rules.rename(&mut group);
        if self.rules.leaves_out(&group) {
            return Ok(None);
        }
        group.span_name = limit.shorten(group.span_name);
        for attribute in &self.attributes[self.dimensions..] {
            group.dimensions.remove(attribute);
        }
        Ok(Some(DecodedGroup { group, shortened: limit.any_shortened }))
    }
}
