//! Reads what tail sampling needs of a span, and copies the spans that it keeps.

use bytes::Bytes;
use tributary_model::{Threshold, TraceState};
use tributary_otlp::fields::{fields, put_level, put_message, value};
use tributary_otlp::wire::{BrokenWire, Cursor, FIXED64, Key, LENGTH, each_message};

pub(crate) type TraceId = [u8; 16];

const TRACE_ID: Key = Key::new(1, LENGTH);
const TRACE_STATE: Key = Key::new(3, LENGTH);
const START: Key = Key::new(7, FIXED64);
const END: Key = Key::new(8, FIXED64);
const STATUS: Key = Key::new(15, LENGTH);
const STATUS_CODE_ERROR: u64 = 2;

#[derive(Default)]
pub(crate) struct Span<'a> {
    pub(crate) encoded: &'a [u8],
    /// The span's trace id, or all zeros if it has no valid one.
    pub(crate) trace: TraceId,
    state: &'a [u8],
    status: &'a [u8],
    start_ns: u64,
    end_ns: u64,
}

impl<'a> Span<'a> {
    #[inline]
    pub(super) fn read(encoded: &'a [u8]) -> Result<Self, BrokenWire> {
        let mut span = Span { encoded, ..Span::default() };
        let mut cursor = Cursor::new(encoded);
        while !cursor.is_empty() {
            match cursor.key()? {
                TRACE_ID => span.trace = cursor.bytes()?.try_into().unwrap_or_default(),
                TRACE_STATE => span.state = cursor.bytes()?,
                START => span.start_ns = cursor.fixed64()?,
                END => span.end_ns = cursor.fixed64()?,
                STATUS => span.status = cursor.bytes()?,
                other => cursor.skip(other)?,
            }
        }
        Ok(span)
    }

    pub(crate) fn randomness(&self) -> u64 {
        TraceState(self.state).randomness(self.trace)
    }

    pub(crate) fn duration_ns(&self) -> u64 {
        self.end_ns.saturating_sub(self.start_ns)
    }

    pub(crate) fn has_failed(&self) -> bool {
        fields(self.status).flatten().filter_map(|field| field.varint(3)).last()
            == Some(STATUS_CODE_ERROR)
    }

    fn put(&self, out: &mut Vec<u8>, threshold: Threshold) {
        if self.state.is_empty() {
            out.extend_from_slice(self.encoded);
        } else {
            for field in fields(self.encoded).flatten() {
                if !field.is(TRACE_STATE.field()) {
                    out.extend_from_slice(field.whole);
                }
            }
        }
        put_message(out, TRACE_STATE.field(), &TraceState(self.state).after_sampling(threshold));
    }
}

/// Calls `visit` for each span of a request, with what `read_resource` has returned for its
/// resource. It skips the spans that cannot be read, which the edge has rejected.
pub(crate) fn each_span<R>(
    request: &[u8],
    read_resource: impl Fn(&[u8]) -> R,
    mut visit: impl FnMut(&R, &Span),
) -> Result<(), BrokenWire> {
    each_message(request, 1, |block| {
        let mut resource = None;
        each_message(block, 2, |scope| {
            each_message(scope, 2, |span| {
                let resource = resource.get_or_insert_with(|| read_resource(value(block, 1)));
                if let Ok(span) = Span::read(span) {
                    visit(resource, &span);
                }
                Ok(())
            })
        })
    })
}

/// Copies a trace request, keeping only the spans for which `select` returns a sampling threshold.
/// That threshold is written to each span's trace state. If no span is kept, the result is empty.
pub(crate) fn select_spans(
    request: &[u8],
    mut select: impl FnMut(&Span) -> Option<Threshold>,
) -> Result<Bytes, BrokenWire> {
    let mut out = Vec::new();
    let copy = |out: &mut Vec<u8>, field: &[u8]| {
        out.extend_from_slice(field);
        Ok::<_, BrokenWire>(())
    };
    let has_span = put_level(&mut out, request, 1, copy, |out, block| {
        put_level(out, block, 2, copy, |out, scope| {
            put_level(out, scope, 2, copy, |out, span| {
                let Ok(span) = Span::read(span) else { return Ok(false) };
                let Some(threshold) = select(&span) else { return Ok(false) };
                span.put(out, threshold);
                Ok(true)
            })
        })
    })?;
    Ok(if has_span { out.into_boxed_slice().into() } else { Bytes::new() })
}
