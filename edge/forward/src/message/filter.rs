//! Selects spans, log records and metrics by their name and their attributes.

use std::collections::BTreeMap;

use regex::bytes::Regex;
use serde::{Deserialize, Serialize};
use tributary_model::{SamplingPolicy, Signal};
use tributary_otlp::exception::{ERROR_TYPE, EXCEPTION_TYPE, ExceptionType, exception_types};
use tributary_otlp::fields::{fields, value, values};

use super::span::Span;

/// An item matches if it meets all conditions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Filter {
    /// The name of a span or a metric.
    name: Option<Pattern>,
    /// The body of a log record, if that is a text.
    body: Option<Pattern>,
    /// A log record matches if it has a severity, and that is lower.
    severity_below: Option<Severity>,
    /// Attributes of the item, or else of its resource. Metrics have only those of their resource.
    /// A span also has the `exception.type` of each of its events.
    attributes: BTreeMap<String, Pattern>,
}

/// The lowest severity number of each range.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(description = "The severity of a log record."))]
#[serde(rename_all = "lowercase")]
enum Severity {
    Debug = 5,
    Info = 9,
    Warn = 13,
    Error = 17,
    Fatal = 21,
}

/// A regular expression that has to match the whole text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
struct Pattern {
    text: String,
    regex: Regex,
}

/// A filter for the items of one resource, whose attributes it reads only once.
pub(crate) struct ResourceFilter<'a> {
    filter: &'a Filter,
    /// For each attribute condition of the filter, whether the resource has an attribute that
    /// matches it.
    in_resource: Vec<bool>,
}

impl Filter {
    /// Builds a filter from those conditions of a sampling policy that are regular expressions: the
    /// span name, the service and the attributes.
    pub(crate) fn from_policy(policy: &SamplingPolicy) -> Result<Self, regex::Error> {
        let service = policy.service.clone().map(|service| ("service.name".into(), service));
        let attributes = policy.attributes.clone().into_iter().chain(service);
        Ok(Filter {
            name: policy.span_name.clone().map(Pattern::try_from).transpose()?,
            attributes: attributes
                .map(|(key, text)| text.try_into().map(|pattern| (key, pattern)))
                .collect::<Result<_, _>>()?,
            ..Filter::default()
        })
    }

    pub fn is_empty(&self) -> bool {
        *self == Filter::default()
    }

    /// Whether items of this signal have all the fields that the filter tests.
    pub fn applies_to(&self, signal: Signal) -> bool {
        if signal == Signal::Logs {
            self.name.is_none()
        } else {
            self.body.is_none() && self.severity_below.is_none()
        }
    }

    pub(crate) fn for_resource(&self, resource: &[u8]) -> ResourceFilter<'_> {
        let in_resource = self
            .attributes
            .iter()
            .map(|(key, pattern)| pattern.matches_attribute(resource, 1, key) == Some(true))
            .collect();
        ResourceFilter { filter: self, in_resource }
    }
}

impl ResourceFilter<'_> {
    pub(crate) fn matches(&self, signal: Signal, item: &[u8]) -> bool {
        let Filter { name, body, severity_below, attributes } = self.filter;
        let name_field = match signal {
            Signal::Traces => Some(5),
            Signal::Logs => None,
            Signal::Metrics | Signal::Profiles => Some(1),
        };
        let is_log = signal == Signal::Logs;
        let severity =
            || fields(item).flatten().filter_map(|field| field.varint(2)).last().unwrap_or(0);
        name.as_ref().is_none_or(|name| {
            name_field.is_some_and(|field| name.regex.is_match(value(item, field)))
        }) && body.as_ref().is_none_or(|body| is_log && body.matches_value(value(item, 5)))
            && severity_below.is_none_or(|below| is_log && (1..below as u64).contains(&severity()))
            && attributes.iter().zip(&self.in_resource).all(|((key, pattern), in_resource)| {
                let in_item = match signal {
                    Signal::Traces => pattern.matches_span_attribute(item, key),
                    Signal::Logs => pattern.matches_attribute(item, 6, key),
                    Signal::Metrics | Signal::Profiles => None,
                };
                in_item.unwrap_or(*in_resource)
            })
    }
}

impl Pattern {
    /// Whether a span's attribute matches, or `None` if the span has no such attribute. Its
    /// `error.type` is the one that it has in the span metrics.
    fn matches_span_attribute(&self, span: &[u8], key: &str) -> Option<bool> {
        let own = self.matches_attribute(span, 9, key);
        let matches = |exception: ExceptionType| self.regex.is_match(exception.text.as_bytes());
        match key {
            EXCEPTION_TYPE => exception_types(span).map(matches).chain(own).max(),
            ERROR_TYPE if own.is_none() && Span::read(span).ok()?.has_failed() => {
                exception_types(span).last().map(matches)
            }
            _ => own,
        }
    }

    /// Whether the attribute `key` in the given field of a message matches, or `None` if the
    /// message has no such attribute.
    fn matches_attribute(&self, message: &[u8], field: u32, key: &str) -> Option<bool> {
        let attribute =
            values(message, field).find(|attribute| value(attribute, 1) == key.as_bytes())?;
        Some(self.matches_value(value(attribute, 2)))
    }

    fn matches_value(&self, any_value: &[u8]) -> bool {
        with_text(any_value, |text| self.regex.is_match(text)).unwrap_or(false)
    }
}

/// Calls `read` with the text of an `AnyValue` that is a string, a boolean or an integer.
pub(super) fn with_text<T>(any_value: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
    let field = fields(any_value).flatten().last()?;
    match (field.varint(2), field.varint(3)) {
        (Some(boolean), _) => Some(read(if boolean == 0 { b"false" } else { b"true" })),
        (_, Some(integer)) => Some(read((integer as i64).to_string().as_bytes())),
        _ if field.is(1) => Some(read(field.value)),
        _ => None,
    }
}

impl TryFrom<String> for Pattern {
    type Error = regex::Error;

    fn try_from(text: String) -> Result<Self, regex::Error> {
        Regex::new(&text)?;
        Ok(Pattern { regex: Regex::new(&format!("^(?s:{text})$"))?, text })
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> String {
        pattern.text
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
