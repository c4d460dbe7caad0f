//! Counts a span that the fast path cannot read, or that may be a model call, by decoding its
//! fields and attributes.

use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;

use super::Walk;
use crate::exception::exception_types;
use crate::walker::Broken;
use crate::walker::grouping::SpanGroups;
use crate::walker::known::Derived;
use crate::walker::pending::Measured;
use crate::walker::slow_path::{self, MAX_ATTRIBUTE_BYTES, SpanView};

/// The maximum number of a request's slow-path spans that get into the sample of span names.
const MAX_ORIGINAL_NAMES: usize = 4096;

impl Walk<'_> {
    #[cold]
    #[inline(never)]
    pub(super) fn slow_span(&mut self, bytes: &[u8], resource: u32) -> Result<(), Broken> {
        let span = match slow_path::read_span(bytes) {
            Ok(span) => span,
            Err(problem) => {
                self.drop_span(problem.into());
                return Ok(());
            }
        };
        if !self.admit(span.end_ns) {
            return Ok(());
        }
        let values = slow_path::attributes(
            bytes,
            slow_path::SPAN_ATTRIBUTES,
            &self.grouping.span_keys,
            |key| key < self.grouping.keys_of(span.kind) || self.grouping.model_markers.has(key),
        );
        let mut values = match values {
            Ok(values) => values,
            Err(problem) => {
                self.walked.accepted -= 1;
                self.drop_span(problem);
                return Ok(());
            }
        };
        if let Some(key) = self.grouping.key_for_exception(span.status)
            && values[key].is_none()
            && let Some(exception) = exception_types(bytes).last()
        {
            let text = &exception.text[..exception.text.floor_char_boundary(MAX_ATTRIBUTE_BYTES)];
            values[key] = Some(AnyValue { value: Some(Value::StringValue(text.into())) });
        }
        let groups =
            self.grouping.groups(self.cache.resources.get(resource), span.fields(), &values);
        self.count_in(groups, resource, bytes, &span, values)
    }

    /// Counts a span of which all groups and attributes were decoded.
    fn count_in(
        &mut self,
        groups: Option<SpanGroups>,
        resource: u32,
        bytes: &[u8],
        span: &SpanView<'_>,
        values: Vec<Option<AnyValue>>,
    ) -> Result<(), Broken> {
        let Some(SpanGroups {
            group,
            shortened,
            weight,
            derived,
            instance,
            has_template,
            original,
        }) = groups
        else {
            self.walked.left_out += 1;
            return Ok(());
        };
        self.values = values;
        if self.walked.original_names.len() < MAX_ORIGINAL_NAMES {
            self.walked.original_names.extend(original.map(|original| (original, 1)));
        }
        let known = self.known_of(&group, shortened, has_template);
        let measured = self.with_rate(Measured::new(
            span.start_ns,
            span.end_ns,
            span.parent,
            span.trace_state,
        ));
        let counted = self.count_duration(known, measured, weight, || span.ids)?;
        for (group, contribution) in derived {
            let known = self.known_of(&group, false, has_template);
            self.count_derived(Derived { known, contribution }, counted, &measured, || span.ids)?;
        }
        if let Some(key) = instance {
            self.count_instance(resource, key, counted)?;
        }
        let is_marker = |(key, value): (usize, &Option<AnyValue>)| {
            value.is_some() && self.grouping.model_markers.has(key)
        };
        if self.values.iter().enumerate().any(is_marker) {
            self.collect_model_span(bytes, span, resource, group, counted.duration.weight)?;
        }
        Ok(())
    }
}
