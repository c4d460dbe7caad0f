//! Reads OTLP's JSON span by span, directly from the text.
//!
//! ```text
//! text ─▶ JsonTraceReader: resourceSpans ▸ scopeSpans ▸ spans ─▶ a span's fields, as pieces of the text
//!                                                                  └ accepted ─▶ decoded and counted
//! ```
//!
//! No tree of the request is built. Fields that are needed are kept as pieces of the text, and are
//! decoded only if the span is accepted; attributes have a maximum size. All other fields, known or
//! not, are skipped: they only have to be valid JSON. `null` means that a field is absent.

mod object;
mod reader;
mod scalar;
mod value;

use object::{AttributeValue, Piece};
use reader::{JsonSpan, JsonTraceReader, decoded};
use tributary_model::SpanIds;

use super::Broken;
use super::resources::Resource;
use super::slow_path::SpanView;
use super::walk::Walk;
use crate::json::json_text;
use crate::pod::FindPod;

impl Walk<'_> {
    pub(super) fn json(&mut self, bytes: &[u8], pods: Option<FindPod<'_>>) -> Result<(), Broken> {
        let text = json_text(bytes)?;
        let grouping = self.grouping;
        let keys = [&grouping.span_keys, &grouping.resource_keys];
        let complete =
            |resource: Resource| match pods.and_then(|find| grouping.pod_of(&resource, find)) {
                Some(pod) => resource.with_pod(&pod, &grouping.names),
                None => resource,
            };
        let reader = JsonTraceReader::new(
            text,
            keys,
            &grouping.names,
            &complete,
            |resource, span, values| self.json_span(text, resource, span, values),
        );
        reader.read()
    }

    fn json_span(
        &mut self,
        text: &str,
        resource: &Resource,
        span: &JsonSpan<'_>,
        values: &[AttributeValue<'_>],
    ) -> Result<(), Broken> {
        let end_ns = scalar::read(text, span.end_ns, scalar::long)?.unwrap_or(0);
        if !self.admit(end_ns) {
            return Ok(());
        }
        let name = scalar::read(text, span.name, scalar::beginning)?.unwrap_or_default();
        let trace_state =
            scalar::read(text, span.trace_state, scalar::beginning)?.unwrap_or_default();
        let view = SpanView {
            trace_state: trace_state.as_bytes(),
            name: name.as_bytes(),
            kind: scalar::read(text, span.kind, scalar::integer)?.unwrap_or(0),
            start_ns: scalar::read(text, span.start_ns, scalar::long)?.unwrap_or(0),
            end_ns,
            status: scalar::read(text, span.status.code, scalar::integer)?.unwrap_or(0),
            ids: ids(span),
            parent: id(span.parent_id).unwrap_or_default(),
        };
        let values = decoded(text, &values[..self.grouping.keys_of(view.kind)], |at| {
            &self.grouping.names[at]
        })?;
        let groups = self.grouping.groups(resource, view.fields(), &values)?;
        self.count_in(groups, &view, values)
    }
}

fn ids(span: &JsonSpan<'_>) -> Option<SpanIds> {
    SpanIds::new(id(span.trace_id)?, id(span.span_id)?)
}

/// An invalid id counts as absent.
fn id<const N: usize>(piece: Option<Piece<'_>>) -> Option<[u8; N]> {
    scalar::hexadecimal(&scalar::text(piece?.get())?)
}

#[cfg(test)]
#[path = "json_test.rs"]
mod tests;
