//! Reads what a span says about a model call, in any of the [conventions](super::conventions).

use std::borrow::Cow;
use std::num::NonZeroU32;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tributary_model::{
    DEFAULT_DIMENSIONS, Group, ModelLabel, NESTED, StatusCode, TokenKind, Weight,
};
use xxhash_rust::xxh3::xxh3_64;

use super::call::{ModelCall, ModelSpan, RATE_LIMIT, Usage};
use super::conventions::{
    ATTRIBUTES, CALL_ROLES, FINISH_REASONS, Fact, INPUT_WITHOUT_CACHE, LABELS, MARKERS,
    OUTER_OPERATIONS, RATE_LIMITS,
};
use crate::exception::exception_types;
use crate::fields::values;
use crate::text::text;
use crate::walker::Broken;
use crate::walker::attribute_keys::AttributeKeys;
use crate::walker::attributes::{Attribute, KeyList, number};
use crate::walker::found_values::KeySet;
use crate::walker::resources::Resource;
use crate::walker::slow_path::{self, SpanView};
use crate::walker::text_limit::TextLimit;

/// The most tokens of one kind in a call. The sum of all kinds still fits into a delta.
const MAX_TOKENS: f64 = (1u64 << 50) as f64;
const SPAN_STATUS: u32 = 15;
const STATUS_MESSAGE: u32 = 2;
/// The number of bytes at the start of an error message that are searched for a rate limit.
const MESSAGE_BYTES: usize = 200;

#[derive(Debug)]
pub(in crate::walker) struct ModelReader {
    keys: AttributeKeys,
    /// The rows of [`ATTRIBUTES`], with their keys resolved.
    rows: Vec<FactSource>,
    /// For each of [`LABELS`], the attribute of the resource that stands in for it.
    resource_fallbacks: Vec<Attribute>,
}

/// A span attribute from which a `Fact` about a model call can be read.
#[derive(Debug)]
struct FactSource {
    fact: Fact,
    /// The index of the attribute's key.
    key: usize,
    /// The JSON pointer into the attribute's text, if the fact is only a part of it.
    pointer: Option<&'static str>,
}

/// The resource and the instrumentation scope of a span.
pub(in crate::walker) struct SpanOrigin<'a> {
    pub(in crate::walker) resource: &'a Resource,
    /// The hash of the resource as it was sent.
    pub(in crate::walker) resource_hash: u128,
    /// The name of the instrumentation scope.
    pub(in crate::walker) scope: &'a [u8],
}

/// The decoded attributes of one span, looked up by the [`Fact`] that they report.
struct Facts<'a> {
    reader: &'a ModelReader,
    values: Vec<Option<AnyValue>>,
}

impl ModelReader {
    /// Adds the keys that mark the spans of calls, and returns their indexes.
    pub(in crate::walker) fn markers(keys: &mut KeyList) -> KeySet {
        let mut markers = KeySet::default();
        for name in MARKERS {
            markers.insert(keys.index(name));
        }
        markers
    }

    /// Builds the reader, and adds the resource attributes that it needs to `resource_keys`.
    pub(in crate::walker) fn new(resource_keys: &mut KeyList) -> Self {
        let mut keys = KeyList::default();
        let rows = ATTRIBUTES
            .iter()
            .map(|&(fact, name)| match name.split_once('#') {
                Some((name, pointer)) => {
                    FactSource { fact, key: keys.index(name), pointer: Some(pointer) }
                }
                None => FactSource { fact, key: keys.index(name), pointer: None },
            })
            .collect();
        ModelReader {
            rows,
            keys: AttributeKeys::new(keys.names.iter().map(String::as_str)),
            resource_fallbacks: LABELS
                .iter()
                .map(|(_, name)| resource_keys.attribute(name))
                .collect(),
        }
    }

    /// Reads what a span says about a model call. Returns `None` if the span is no call. `group` is
    /// its group in the span metrics, and numbers that cannot be used are counted in
    /// `invalid_numbers`.
    pub(in crate::walker) fn read(
        &self,
        bytes: &[u8],
        span: &SpanView<'_>,
        origin: &SpanOrigin<'_>,
        group: Group,
        weight: Weight,
        invalid_numbers: &mut u64,
    ) -> Result<Option<ModelSpan>, Broken> {
        let values =
            slow_path::attributes(bytes, slow_path::SPAN_ATTRIBUTES, &self.keys, |_| true)?;
        let facts = Facts { reader: self, values };
        let Group { service, dimensions: mut labels, .. } = group.without_churning_labels();
        labels.retain(|name| name != NESTED && !DEFAULT_DIMENSIONS.contains(&name));
        for ((fact, name), attribute) in LABELS.into_iter().zip(&self.resource_fallbacks) {
            if let Some(value) = facts
                .text(fact)
                .or_else(|| Some(attribute.in_resource(origin.resource)?.0.to_owned()))
            {
                labels.set(name, value);
            }
        }
        let operation = labels.get(ModelLabel::OPERATION);
        if operation.is_some_and(|name| OUTER_OPERATIONS.iter().any(|word| name.contains(word))) {
            return Ok(None);
        }
        if let Some(role) = facts.text(Fact::Role) {
            let Some((_, implied)) = CALL_ROLES.iter().find(|(end, _)| role.ends_with(end)) else {
                return Ok(None);
            };
            if operation.is_none() {
                labels.set(ModelLabel::OPERATION, implied);
            }
        } else if operation.or(labels.get(ModelLabel::REQUEST_MODEL)).is_none() {
            // Older instrumentation gives agents the tokens of their calls, and nothing else.
            return Ok(None);
        }
        let mut usage = facts.usage(invalid_numbers);
        let provider = labels.get(ModelLabel::PROVIDER).unwrap_or_default();
        let input = usage.count(TokenKind::Input);
        if input < usage.cached() || (usage.cached() > 0 && facts.lacks_cache(origin, provider)) {
            usage.tokens[TokenKind::Input as usize] = Some(input + usage.cached());
        }
        let has_failed = span.status == StatusCode::Error as i32;
        let call = ModelCall {
            service,
            labels,
            has_failed,
            error_type: if has_failed { facts.error_type(bytes) } else { String::new() },
            finish_reason: facts.finish_reason(),
            start_ns: span.start_ns,
            end_ns: span.end_ns,
            weight,
            usage,
        };
        Ok(Some(ModelSpan {
            call,
            scope: NonZeroU32::MIN | xxh3_64(origin.scope) as u32,
            resource: origin.resource_hash,
            response: facts.text(Fact::ResponseId).map(|id| xxh3_64(id.as_bytes())),
            ids: span.ids,
            parent: span.parent,
        }))
    }
}

impl Facts<'_> {
    fn value(&self, wanted: Fact) -> Option<Cow<'_, AnyValue>> {
        let mut rows = self.reader.rows.iter().filter(|row| row.fact == wanted);
        rows.find_map(|FactSource { key, pointer, .. }| {
            let value = self.values[*key].as_ref()?;
            let Some(pointer) = pointer else { return Some(Cow::Borrowed(value)) };
            let json: serde_json::Value = serde_json::from_str(&text(value)).ok()?;
            let found = match json.pointer(pointer)? {
                serde_json::Value::String(text) => Value::StringValue(text.clone()),
                other => Value::DoubleValue(other.as_f64()?),
            };
            Some(Cow::Owned(AnyValue { value: Some(found) }))
        })
    }

    fn text(&self, fact: Fact) -> Option<String> {
        let found = text(&*self.value(fact)?);
        if found.is_empty() {
            return None;
        }
        Some(TextLimit::default().shorten(found))
    }

    fn usage(&self, invalid_numbers: &mut u64) -> Usage {
        let mut read = |fact, limit: f64| {
            let valid = number(&*self.value(fact)?).filter(|found| (0.0..=limit).contains(found));
            *invalid_numbers += u64::from(valid.is_none());
            valid
        };
        let tokens = TokenKind::ALL.map(|kind| Some(read(Fact::Tokens(kind), MAX_TOKENS)? as u64));
        let seconds = read(Fact::FirstTokenSeconds, f64::MAX)
            .or_else(|| Some(read(Fact::FirstTokenMs, f64::MAX)? / 1000.0));
        Usage { tokens, first_token_ns: seconds.map(|seconds| (seconds * 1e9) as u64) }
    }

    /// Whether the span's library is known to leave the tokens of the cache out of the input.
    fn lacks_cache(&self, origin: &SpanOrigin<'_>, provider: &str) -> bool {
        let has_attribute = |name: &str| {
            self.reader.keys.find(name.as_bytes()).is_some_and(|key| self.values[key].is_some())
        };
        let is_library = |(scope, when_fixed): &(&str, Option<&str>)| {
            origin.scope == scope.as_bytes() && !when_fixed.is_some_and(has_attribute)
        };
        provider.contains("anthropic") && INPUT_WITHOUT_CACHE.iter().any(is_library)
    }

    fn finish_reason(&self) -> &'static str {
        let reported = self.text(Fact::FinishReason).unwrap_or_default().to_lowercase();
        let known = FINISH_REASONS.iter().find(|(_, words)| has_any(&reported, words));
        let is_empty = !reported.contains(char::is_alphanumeric);
        known.map_or(if is_empty { "" } else { "other" }, |(reason, _)| reason)
    }

    fn error_type(&self, span: &[u8]) -> String {
        let status = self.text(Fact::HttpStatus).unwrap_or_default();
        let name = self
            .text(Fact::ErrorType)
            .or_else(|| exception_types(span).last().map(|found| found.text.to_owned()))
            .unwrap_or_else(|| status.clone());
        let name = TextLimit::default().shorten(name);
        let message =
            values(span, SPAN_STATUS).flat_map(|status| values(status, STATUS_MESSAGE)).last();
        let message = message.map(|text| &text[..text.len().min(MESSAGE_BYTES)]);
        let words = format!("{name}.{}", String::from_utf8_lossy(message.unwrap_or_default()));
        let words = words.to_lowercase().replace(['_', ' '], "");
        if status == "429" || name == "429" || has_any(&words, &RATE_LIMITS) {
            RATE_LIMIT.into()
        } else {
            name
        }
    }
}

fn has_any(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| text.contains(word))
}
