//! Collects the spans of model calls, and counts the calls that they describe.

use std::ops::Range;

use tributary_model::{Family, Group, Weight};

use super::Walk;
use crate::fields::values;
use crate::walker::Broken;
use crate::walker::models::{GroupObservation, ModelSpan, SpanOrigin};
use crate::walker::slow_path::SpanView;

const SCOPE_SPANS_SCOPE: u32 = 1;
const SCOPE_NAME: u32 = 1;
/// The size in bytes at which the collected model spans are counted. Only the spans of one call
/// that are counted together can complete each other's labels.
const MAX_COLLECTED_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct ModelSpans<'a> {
    /// The resource that is being read, without the attributes of its pod.
    pub(super) resource: u32,
    /// The position of the scope's block that is being read.
    pub(super) block: Range<usize>,
    /// The name of the instrumentation scope that was looked up last, with the position at which
    /// its block starts. It is cached because finding it takes a pass over the block.
    scope: Option<(usize, &'a [u8])>,
    collected: Vec<ModelSpan>,
    collected_bytes: usize,
}

impl<'a> Walk<'a> {
    /// Collects a span of the current block if it describes a model call. `group` is its group in
    /// the span metrics.
    pub(super) fn collect_model_span(
        &mut self,
        bytes: &[u8],
        span: &SpanView<'_>,
        resource: u32,
        group: Group,
        weight: Weight,
    ) -> Result<(), Broken> {
        let Some(reader) = &self.grouping.models else { return Ok(()) };
        let scope = self.scope_name();
        let resources = &self.cache.resources;
        let resource_hash = resources.hash_of(self.models.resource);
        let origin = SpanOrigin { resource: resources.get(resource), resource_hash, scope };
        match reader.read(bytes, span, &origin, group, weight, &mut self.walked.invalid_numbers) {
            Ok(Some(span)) => {
                self.models.collected_bytes += size_of_val(&span) + span.call.text_bytes();
                self.models.collected.push(span);
            }
            Ok(None) => {}
            Err(_) => self.walked.invalid_numbers += 1,
        }
        if self.models.collected_bytes > MAX_COLLECTED_BYTES {
            self.count_model_calls()?;
        }
        Ok(())
    }

    pub(super) fn count_model_calls(&mut self) -> Result<(), Broken> {
        if self.models.collected.is_empty() {
            return Ok(());
        }
        self.models.collected_bytes = 0;
        let spans = std::mem::take(&mut self.models.collected);
        for addition in self.claimed.claim(spans, self.arrival) {
            let window = self.window(addition.call.end_ns);
            let mut group = Group {
                service: addition.call.service.clone(),
                external: self.config.external.clone(),
                ..Group::default()
            };
            for GroupObservation { family, dimensions, observation } in
                addition.observations(&self.config.layout)
            {
                // A tenant's own sum replaces the token metric with its name.
                if let Family::Sum(name) = &family
                    && self.config.sums.iter().any(|sum| sum.name == *name)
                {
                    continue;
                }
                group.family = family;
                group.dimensions = dimensions;
                let known = self.known_of(&group, false, false);
                self.observe(known, window, observation)?;
            }
        }
        Ok(())
    }

    fn scope_name(&mut self) -> &'a [u8] {
        let ModelSpans { block, scope, .. } = &mut self.models;
        scope.take_if(|(start, _)| *start != block.start);
        scope
            .get_or_insert_with(|| {
                let scopes = values(&self.bytes[block.clone()], SCOPE_SPANS_SCOPE);
                let name = scopes.flat_map(|scope| values(scope, SCOPE_NAME)).last();
                (block.start, name.unwrap_or_default())
            })
            .1
    }
}
