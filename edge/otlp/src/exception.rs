//! Reads the types of the exceptions that a span has recorded as events.
//!
//! Most instrumentation records an exception, and sets no `error.type`. So the type of a failed
//! span's last exception stands in for that attribute. Earlier exceptions may have been handled.

use crate::fields::{fields, value, values};

pub const ERROR_TYPE: &str = "error.type";
pub const EXCEPTION_TYPE: &str = "exception.type";

const SPAN_EVENTS: u32 = 11;
const EVENT_ATTRIBUTES: u32 = 3;
const KEY_VALUE_KEY: u32 = 1;
const KEY_VALUE_VALUE: u32 = 2;
const ANY_VALUE_STRING: u32 = 1;
/// The highest field number among the alternatives of an `AnyValue`.
const ANY_VALUE_LAST: u32 = 8;

/// The `exception.type` of one event.
#[derive(Clone, Copy, Debug)]
pub struct ExceptionType<'a> {
    pub text: &'a str,
    /// An encoded `AnyValue` that has only this text. It is a part of the span.
    pub(crate) any_value: &'a [u8],
}

/// Returns the exception types of an encoded span, in the order of its events. Only valid,
/// non-empty text counts as a type, so a malformed event never makes a span invalid.
pub fn exception_types(span: &[u8]) -> impl Iterator<Item = ExceptionType<'_>> {
    values(span, SPAN_EVENTS).filter_map(ExceptionType::from_event)
}

impl<'a> ExceptionType<'a> {
    pub(crate) fn from_event(event: &'a [u8]) -> Option<Self> {
        let attribute = values(event, EVENT_ATTRIBUTES)
            .find(|attribute| value(attribute, KEY_VALUE_KEY) == EXCEPTION_TYPE.as_bytes())?;
        // A value may be split into several fields, and its last alternative counts.
        let alternatives = values(attribute, KEY_VALUE_VALUE).flat_map(fields).flatten();
        let last = alternatives.filter(|field| field.key().field() <= ANY_VALUE_LAST).last()?;
        if !last.is(ANY_VALUE_STRING) || last.value.is_empty() {
            return None;
        }
        Some(ExceptionType { text: str::from_utf8(last.value).ok()?, any_value: last.whole })
    }
}
