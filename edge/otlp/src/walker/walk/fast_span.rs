//! Reads a span without decoding it, and finds its cached groups by its signature.

use std::ops::Range;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use prost::Message;
use tributary_model::{SpanKind, StatusCode};

use super::Walk;
use crate::exception::{ExceptionType, exception_types};
use crate::walker::Broken;
use crate::walker::cache::WalkerCache;
use crate::walker::found_values::FoundValues;
use crate::walker::grouping::Grouping;
use crate::walker::known::SignatureEntry;
use crate::walker::padded::{PaddedBytes, WINDOW_BYTES};
use crate::walker::pending::{MAX_PENDING, Measured, PendingSpan};
use crate::walker::signature::Signature;
use crate::walker::slow_path::SpanFields;
use crate::walker::span::{self, RawSpan};

/// The maximum size in bytes of a span that is copied because too few bytes follow it. Larger ones
/// take the slow path.
const MAX_COPIED_BYTES: usize = 64 << 10;

impl Walk<'_> {
    /// Reads a span that is too close to the end of the request, by copying it into a larger
    /// buffer.
    #[cold]
    #[inline(never)]
    pub(super) fn last_span(&mut self, span: &[u8], resource: u32) -> Result<(), Broken> {
        if span.len() > MAX_COPIED_BYTES {
            return self.slow_span(span, resource);
        }
        let copied = [span, &[0; WINDOW_BYTES]].concat();
        self.span(&copied, 0..span.len(), resource, &mut FoundValues::default())?;
        self.count_pending(&copied)
    }

    /// Reads a span and adds it to the pending spans. Counts these once there are enough.
    #[inline(always)]
    pub(super) fn span<'s>(
        &mut self,
        bytes: &'s [u8],
        range: Range<usize>,
        resource: u32,
        values: &mut FoundValues<'s>,
    ) -> Result<(), Broken> {
        values.clear();
        let class = self.cache.resources.class(resource);
        if let Some(raw) = read(bytes, &range, self.grouping, values)
            && !values.has_any(&self.grouping.model_markers)
            && let signature =
                &mut self.cache.pending.signatures[self.cache.pending.spans.len() % MAX_PENDING]
            && sign(signature, &raw, class, values, self.grouping)
        {
            let hash = self.cache.known.hash(signature.blocks());
            let measured = Measured::new(raw.start_ns, raw.end_ns, raw.parent, raw.trace_state);
            let ends_with_ids = raw.ends_with_ids;
            self.cache.pending.spans.push(PendingSpan {
                range,
                resource,
                hash,
                measured,
                ends_with_ids,
            });
            if self.cache.pending.spans.len() < MAX_PENDING {
                return Ok(());
            }
            return self.count_pending(bytes);
        }
        self.count_pending(bytes)?;
        self.slow_span(&bytes[range], resource)
    }

    /// Counts the pending spans, which are in `bytes`.
    #[inline(never)]
    pub(super) fn count_pending(&mut self, bytes: &[u8]) -> Result<(), Broken> {
        let WalkerCache { known, pending, .. } = &*self.cache;
        let mut found = [None; MAX_PENDING];
        for (found, span) in found.iter_mut().zip(&pending.spans) {
            *found = known.first_with(span.hash);
        }
        for (at, signature) in pending.signatures.iter().enumerate().take(pending.spans.len()) {
            found[at] = found[at].filter(|entry| known.is(*entry, signature.blocks()));
        }
        let mut spans = std::mem::take(&mut self.cache.pending.spans);
        for (at, span) in spans.drain(..).enumerate() {
            match found[at] {
                Some(SignatureEntry { known, .. }) if !self.cache.known.get(known).has_numbers => {
                    if self.admit(span.measured.end_ns) {
                        self.count(known, span.resource, span.measured, || {
                            span::ids(&bytes[span.range.clone()], span.ends_with_ids)
                        })?;
                    }
                }
                _ => self.count_decoded(bytes, &span, at)?,
            }
        }
        self.cache.pending.spans = spans;
        Ok(())
    }

    /// Counts a pending span whose attributes have to be decoded: it has numeric ones, or its group
    /// may not be cached.
    #[inline(never)]
    fn count_decoded(&mut self, bytes: &[u8], span: &PendingSpan, at: usize) -> Result<(), Broken> {
        let PendingSpan { ref range, resource, hash, measured, ends_with_ids } = *span;
        let grouping = self.grouping;
        let mut found = FoundValues::default();
        let raw = read(bytes, range, grouping, &mut found);
        let raw = match raw {
            Some(raw) if found.all().iter().all(|(_, value)| span::is_scalar(value.bytes())) => raw,
            _ => return self.slow_span(&bytes[range.clone()], resource),
        };
        if !self.admit(measured.end_ns) {
            return Ok(());
        }
        let known = self.cache.known.find(hash, self.cache.pending.signatures[at].blocks());
        self.values.clear();
        self.values.resize(grouping.span_keys.len(), None);
        for (key, value) in
            found.all().iter().filter(|(key, _)| known.is_none() || grouping.is_number(*key))
        {
            let Ok(decoded) = AnyValue::decode(value.bytes()) else {
                // The slow path admits the span again, and reads a text that is not UTF-8.
                self.walked.accepted -= 1;
                return self.slow_span(&bytes[range.clone()], resource);
            };
            self.values[*key] = Some(decoded);
        }
        let known = match known {
            Some(known) => known,
            None => {
                let groups = grouping.groups(
                    self.cache.resources.get(resource),
                    SpanFields {
                        name: raw.name.bytes(),
                        kind: raw.kind,
                        status: raw.status,
                        has_parent: raw.parent != [0; 8],
                    },
                    &self.values,
                );
                let known = self.cache_groups(groups, hash, at);
                self.cache.known.get_mut(known).has_numbers =
                    found.all().iter().any(|(key, _)| grouping.is_number(*key));
                known
            }
        };
        let measured = self.with_rate(measured);
        self.count(known, resource, measured, || span::ids(&bytes[range.clone()], ends_with_ids))
    }
}

/// Reads the span at `range` on the fast path, and stores in `values` the attributes that are
/// needed for its span kind. `None` if the fast path cannot read it.
#[inline(always)]
fn read<'s>(
    bytes: &'s [u8],
    range: &Range<usize>,
    grouping: &Grouping,
    values: &mut FoundValues<'s>,
) -> Option<RawSpan<'s>> {
    let raw =
        span::read(&bytes[range.start..], bytes.len() - range.end, &grouping.span_keys, values)?;
    if let Some(key) = grouping.key_for_exception(raw.status)
        && let Some(last_event) = raw.last_event
        && !values.has(key)
    {
        let span = PaddedBytes { from: &bytes[range.start..], len: range.len() };
        add_exception(span, last_event, key, values);
    }
    values.keep_keys_below(grouping.keys_of(raw.kind));
    Some(raw)
}

/// Adds the type of a span's last exception as the value of `key`. Like any other value, it then
/// becomes part of the span's signature.
#[cold]
#[inline(never)]
fn add_exception<'s>(
    span: PaddedBytes<'s>,
    last_event: &'s [u8],
    key: usize,
    values: &mut FoundValues<'s>,
) {
    // The exception is usually the last event, which saves a second pass over the span.
    let exception =
        ExceptionType::from_event(last_event).or_else(|| exception_types(span.bytes()).last());
    if let Some(exception) = exception {
        let at = exception.any_value.as_ptr().addr() - span.from.as_ptr().addr();
        values.add(key, PaddedBytes { from: &span.from[at..], len: exception.any_value.len() });
    }
}

/// Writes the signature of a span whose resource is of this class. Returns false if the span cannot
/// have one, for example because a field is too long.
#[inline(always)]
fn sign(
    signature: &mut Signature,
    raw: &RawSpan<'_>,
    class: u32,
    values: &FoundValues<'_>,
    grouping: &Grouping,
) -> bool {
    let kind = SpanKind::from_number(raw.kind).unwrap_or_default();
    let status = StatusCode::from_number(raw.status).unwrap_or_default();
    let number = u64::from(class) << 24
        | (values.all().len() as u64) << 16
        | u64::from(raw.parent != [0; 8]) << 15
        | (kind as u64) << 8
        | status as u64;
    signature.begin(number, 1 + 2 * values.all().len());
    let mut is_signed = signature.push(raw.name.from, raw.name.len);
    for (key, value) in values.all() {
        signature.push_number(*key as u16);
        is_signed &=
            grouping.signed(*key, *value).is_some_and(|part| signature.push(part.from, part.len));
    }
    signature.end();
    is_signed
}
