//! Finds the spans of a JSON request.
//!
//! A resource may follow its spans in the text. The spans are then skipped at first, and read once
//! the resource is known.

use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Error, MapAccess, SeqAccess};
use serde_json::Deserializer;

use super::super::Broken;
use super::super::attribute_keys::AttributeKeys;
use super::super::resources::Resource;
use super::object::{AttributeValue, Fields, Items, List, Object, Piece, object};
use super::{scalar, value};
use crate::json::JsonError;
use crate::walker::slow_path::MAX_ATTRIBUTE_BYTES;

/// Reads a request and passes each span to `take`, with its resource and its attribute values.
pub(super) struct JsonTraceReader<'de, F> {
    text: &'de str,
    span_keys: &'de AttributeKeys,
    resource_keys: &'de AttributeKeys,
    names: &'de [String],
    /// Adds the attributes of a resource's pod.
    complete: &'de dyn Fn(Resource) -> Resource,
    take: F,
    /// The attribute values of the current span.
    values: Vec<AttributeValue<'de>>,
    /// The error that stopped the reader, unless it is an error of serde_json.
    stopped_by: Option<Broken>,
}

/// The fields of a span that are needed, not decoded yet.
#[derive(Default)]
pub(super) struct JsonSpan<'de> {
    pub(super) trace_id: Option<Piece<'de>>,
    pub(super) span_id: Option<Piece<'de>>,
    pub(super) parent_id: Option<Piece<'de>>,
    pub(super) trace_state: Option<Piece<'de>>,
    pub(super) name: Option<Piece<'de>>,
    pub(super) kind: Option<Piece<'de>>,
    pub(super) start_ns: Option<Piece<'de>>,
    pub(super) end_ns: Option<Piece<'de>>,
    pub(super) status: Status<'de>,
}

#[derive(Default)]
pub(super) struct Status<'de> {
    pub(super) code: Option<Piece<'de>>,
}

impl<'de, F> JsonTraceReader<'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    /// The keys are those of span attributes and of resource attributes.
    pub(super) fn new(
        text: &'de str,
        [span_keys, resource_keys]: [&'de AttributeKeys; 2],
        names: &'de [String],
        complete: &'de dyn Fn(Resource) -> Resource,
        take: F,
    ) -> Self {
        let values = vec![None; span_keys.len()];
        JsonTraceReader {
            text,
            span_keys,
            resource_keys,
            names,
            complete,
            take,
            values,
            stopped_by: None,
        }
    }

    pub(super) fn read(mut self) -> Result<(), Broken> {
        let mut json = Deserializer::from_str(self.text);
        let read = match Object(&mut JsonRequest(&mut self)).deserialize(&mut json) {
            // There must be nothing after the object.
            Ok(true) => json.end(),
            Ok(false) => return Err(JsonError::wrong_type().into()),
            Err(error) => Err(error),
        };
        read.map_err(|error| self.stopped_by.take().unwrap_or_else(|| JsonError::of(&error).into()))
    }

    /// Stores the error of a failed result and stops the JSON parser.
    fn stop<T, E: Error>(&mut self, result: Result<T, Broken>) -> Result<T, E> {
        result.map_err(|broken| {
            self.stopped_by.get_or_insert(broken);
            E::custom("refused")
        })
    }

    /// Reads the spans that preceded their resource.
    fn delayed_spans<E: Error>(&mut self, piece: Piece<'de>, resource: &Resource) -> Result<(), E> {
        let mut list = ScopeSpans { reader: self, resource };
        let read = List(&mut list).deserialize(&mut Deserializer::from_str(piece.get()));
        let fault = |error| JsonError::of(&error).within(self.text, piece.get()).into();
        let read = read.map_err(fault);
        self.stop(read)
    }

    fn resource<E: Error>(&mut self, values: &[AttributeValue<'de>]) -> Result<Resource, E> {
        let names = self.names;
        self.stop(decoded(self.text, values, |at| &names[at]))
            .map(|values| (self.complete)(Resource::of(&values)))
    }
}

struct JsonRequest<'r, 'de, F>(&'r mut JsonTraceReader<'de, F>);

impl<'de, F> Fields<'de> for JsonRequest<'_, 'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    const NAMES: &'static [&'static str] = &["resourceSpans"];

    fn field<A: MapAccess<'de>>(&mut self, _: &str, map: &mut A) -> Result<(), A::Error> {
        map.next_value_seed(List(self))
    }
}

impl<'de, F> Items<'de> for JsonRequest<'_, 'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    fn item<A: SeqAccess<'de>>(&mut self, list: &mut A) -> Result<bool, A::Error> {
        let mut item = ResourceSpans { reader: self.0, resource: None, delayed_spans: None };
        if !object(list, &mut item)? {
            return Ok(false);
        }
        if let ResourceSpans { delayed_spans: Some(piece), resource, .. } = item {
            let resource = match resource {
                Some(resource) => resource,
                None => self.0.resource(&vec![None; self.0.resource_keys.len()])?,
            };
            self.0.delayed_spans(piece, &resource)?;
        }
        Ok(true)
    }
}

struct ResourceSpans<'r, 'de, F> {
    reader: &'r mut JsonTraceReader<'de, F>,
    resource: Option<Resource>,
    delayed_spans: Option<Piece<'de>>,
}

impl<'de, F> Fields<'de> for ResourceSpans<'_, 'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    const NAMES: &'static [&'static str] = &["resource", "scopeSpans"];

    fn field<A: MapAccess<'de>>(&mut self, name: &str, map: &mut A) -> Result<(), A::Error> {
        match (name, &self.resource) {
            ("resource", _) => {
                let keys = self.reader.resource_keys;
                let mut values = vec![None; keys.len()];
                map.next_value_seed(Object(&mut WithAttributes(keys, &mut values)))?;
                self.resource = Some(self.reader.resource(&values)?);
            }
            (_, Some(resource)) => {
                let mut list = ScopeSpans { reader: self.reader, resource };
                map.next_value_seed(List(&mut list))?;
            }
            (_, None) => self.delayed_spans = map.next_value()?,
        }
        Ok(())
    }
}

struct ScopeSpans<'r, 'de, F> {
    reader: &'r mut JsonTraceReader<'de, F>,
    resource: &'r Resource,
}

impl<'de, F> Items<'de> for ScopeSpans<'_, 'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    fn item<A: SeqAccess<'de>>(&mut self, list: &mut A) -> Result<bool, A::Error> {
        object(list, &mut Spans { reader: self.reader, resource: self.resource })
    }
}

/// The spans of one instrumentation scope. The scope itself is not needed.
struct Spans<'r, 'de, F> {
    reader: &'r mut JsonTraceReader<'de, F>,
    resource: &'r Resource,
}

impl<'de, F> Fields<'de> for Spans<'_, 'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    const NAMES: &'static [&'static str] = &["spans"];

    fn field<A: MapAccess<'de>>(&mut self, _: &str, map: &mut A) -> Result<(), A::Error> {
        map.next_value_seed(List(self))
    }
}

impl<'de, F> Items<'de> for Spans<'_, 'de, F>
where
    F: FnMut(&Resource, &JsonSpan<'de>, &[AttributeValue<'de>]) -> Result<(), Broken>,
{
    fn item<A: SeqAccess<'de>>(&mut self, list: &mut A) -> Result<bool, A::Error> {
        let JsonTraceReader { span_keys, values, .. } = &mut *self.reader;
        values.fill(None);
        let mut span =
            SpanFields { span: JsonSpan::default(), of_span: WithAttributes(span_keys, values) };
        if !object(list, &mut span)? {
            return Ok(false);
        }
        let span = span.span;
        let counted = (self.reader.take)(self.resource, &span, &self.reader.values);
        self.reader.stop(counted)?;
        Ok(true)
    }
}

struct SpanFields<'r, 'de> {
    span: JsonSpan<'de>,
    of_span: WithAttributes<'r, 'de>,
}

impl<'de> Fields<'de> for SpanFields<'_, 'de> {
    const NAMES: &'static [&'static str] = &[
        "traceId",
        "spanId",
        "parentSpanId",
        "traceState",
        "name",
        "kind",
        "startTimeUnixNano",
        "endTimeUnixNano",
        "attributes",
        "status",
    ];

    fn field<A: MapAccess<'de>>(&mut self, name: &str, map: &mut A) -> Result<(), A::Error> {
        match name {
            "traceId" => self.span.trace_id = map.next_value()?,
            "spanId" => self.span.span_id = map.next_value()?,
            "parentSpanId" => self.span.parent_id = map.next_value()?,
            "traceState" => self.span.trace_state = map.next_value()?,
            "name" => self.span.name = map.next_value()?,
            "kind" => self.span.kind = map.next_value()?,
            "startTimeUnixNano" => self.span.start_ns = map.next_value()?,
            "endTimeUnixNano" => self.span.end_ns = map.next_value()?,
            "attributes" => self.of_span.field(name, map)?,
            _ => _ = map.next_value_seed(Object(&mut self.span.status))?,
        }
        Ok(())
    }
}

impl<'de> Fields<'de> for Status<'de> {
    const NAMES: &'static [&'static str] = &["code"];

    fn field<A: MapAccess<'de>>(&mut self, _: &str, map: &mut A) -> Result<(), A::Error> {
        self.code = map.next_value()?;
        Ok(())
    }
}

/// Reads the attributes of an object and keeps the values of the keys that are needed.
struct WithAttributes<'r, 'de>(&'r AttributeKeys, &'r mut [AttributeValue<'de>]);

impl<'de> Fields<'de> for WithAttributes<'_, 'de> {
    const NAMES: &'static [&'static str] = &["attributes"];

    fn field<A: MapAccess<'de>>(&mut self, _: &str, map: &mut A) -> Result<(), A::Error> {
        map.next_value_seed(List(self))
    }
}

impl<'de> Items<'de> for WithAttributes<'_, 'de> {
    fn item<A: SeqAccess<'de>>(&mut self, list: &mut A) -> Result<bool, A::Error> {
        let mut attribute = Attribute::default();
        if !object(list, &mut attribute)? {
            return Ok(false);
        }
        let key = attribute.key.map(|key| {
            let of_kind = scalar::beginning(key.get());
            of_kind.ok_or_else(|| A::Error::custom("an attribute key that is not a text"))
        });
        if let Some(at) = self.0.find(key.transpose()?.unwrap_or_default().as_bytes()) {
            self.1[at].get_or_insert(attribute.value);
        }
        Ok(true)
    }
}

#[derive(Default)]
struct Attribute<'de> {
    key: Option<Piece<'de>>,
    value: Option<Piece<'de>>,
}

impl<'de> Fields<'de> for Attribute<'de> {
    const NAMES: &'static [&'static str] = &["key", "value"];

    fn field<A: MapAccess<'de>>(&mut self, name: &str, map: &mut A) -> Result<(), A::Error> {
        let piece = map.next_value()?;
        match name {
            "key" => self.key = piece,
            _ => self.value = piece,
        }
        Ok(())
    }
}

/// Decodes the attribute values. `key` returns an attribute's key, for the error message about one
/// that is too large.
pub(super) fn decoded<'k>(
    text: &str,
    values: &[AttributeValue<'_>],
    key: impl Fn(usize) -> &'k str,
) -> Result<Vec<Option<AnyValue>>, Broken> {
    let decode = |(at, found): (usize, &AttributeValue<'_>)| {
        let Some(value) = found.flatten() else { return Ok(None) };
        if value.get().len() > MAX_ATTRIBUTE_BYTES {
            let key = key(at).to_owned();
            let limit_bytes = MAX_ATTRIBUTE_BYTES;
            let text = large_text(value).ok_or(Broken::LargeAttribute { key, limit_bytes })?;
            return Ok(Some(AnyValue { value: Some(Value::StringValue(text)) }));
        }
        let fault = |error| JsonError::of(&error).within(text, value.get());
        Ok(Some(value::any(value).map_err(fault)?))
    };
    values.iter().enumerate().map(decode).collect()
}

/// If a value holds nothing but one text, returns the beginning of the text, which is longer than
/// the part that is kept.
pub(super) fn large_text(value: Piece<'_>) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    struct OneText<'a> {
        #[serde(borrow)]
        string_value: Piece<'a>,
    }
    let OneText { string_value } = serde_json::from_str(value.get()).ok()?;
    let text = scalar::beginning(string_value.get())?;
    Some(text[..text.floor_char_boundary(MAX_ATTRIBUTE_BYTES)].to_owned())
}
