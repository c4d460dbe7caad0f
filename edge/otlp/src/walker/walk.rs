//! Counts the spans of one request: finds the group, the window and the cell of each.

use std::collections::HashMap;
use std::ops::Range;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use prost::Message;
use tributary_model::codec::Writer;
use tributary_model::{GroupId, SpanIds, SpanKind, StatusCode, Tenant, WindowEnd};

use super::admission::{AcceptedTimes, Admission};
use super::grouping::{DecodedGroup, Grouping};
use super::known::{KnownGroups, SignatureEntry};
use super::padded::{PaddedBytes, WINDOW_BYTES};
use super::pending::{MAX_PENDING, PendingSpan, PendingSpans};
use super::resources::{Resource, Resources};
use super::signature::{READ_BEHIND, Signature};
use super::slow_path::SpanView;
use super::slowest::Slowest;
use super::span::{self, RawSpan};
use super::{Broken, MAX_CELLS, MAX_GROUP_BYTES, Walked, slow_path};
use crate::config::Config;
use crate::group_table::{Generation, GroupIndex, GroupNumber, GroupTable, PastGeneration};
use crate::request_deltas::{Observation, RequestDeltas};
use crate::wire::{each_message, each_message_range};

/// Marks the number of a signature that is made from an encoded group instead of a span's fields.
const DECODED: u64 = 1 << 63;
/// The size in bytes of the parts into which an encoded group is split for its signature.
const ENCODED_PART_BYTES: usize = 32 << 10;
/// The maximum size in bytes of a span that is copied because too few bytes follow it. Larger ones take the
/// slow path.
const MAX_COPIED_BYTES: usize = 64 << 10;

const REQUEST_RESOURCE_SPANS: u32 = 1;
const RESOURCE_SPANS_RESOURCE: u32 = 1;
const RESOURCE_SPANS_SCOPE_SPANS: u32 = 2;
const SCOPE_SPANS_SPANS: u32 = 2;

/// The state of reading one request.
pub(super) struct Walk<'a> {
    config: &'a Config,
    pub(super) grouping: &'a Grouping,
    tenant: &'a Tenant,
    tenant_at: u32,
    cache: &'a mut WalkerCache,
    accepted_times: AcceptedTimes,
    window: CurrentWindow,
    /// The index of each window in the request's deltas.
    windows: HashMap<WindowEnd, u32>,
    /// The cells of groups that have several, by cached group and window.
    cells: HashMap<(u32, u32), u32>,
    /// The cached group of each cell.
    group_of_cell: Vec<u32>,
    /// Groups that are not in the edge's group table yet.
    new_groups: Vec<NewGroup>,
    /// The size of the encoded groups of all cells, in bytes.
    group_bytes: usize,
    /// The signature of a span on the slow path.
    signature: Signature,
    slowest: Slowest,
    walked: Walked,
}

struct NewGroup {
    known: u32,
    hash: u64,
    id: GroupId,
    encoded: Vec<u8>,
}

/// The window of the last span. The next span is usually in the same one.
#[derive(Default)]
struct CurrentWindow {
    start_ns: u64,
    /// The window's width, or zero before the first span.
    width_ns: u64,
    at: u32,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        config: &'a Config,
        grouping: &'a Grouping,
        tenant: &'a Tenant,
        cache: &'a mut WalkerCache,
        partial: RequestDeltas,
        arrival_ns: u64,
    ) -> Self {
        Walk {
            config,
            grouping,
            tenant,
            tenant_at: cache.tenant(tenant),
            cache,
            accepted_times: AcceptedTimes::around(arrival_ns, config),
            window: CurrentWindow::default(),
            windows: HashMap::new(),
            cells: HashMap::new(),
            group_of_cell: Vec::new(),
            new_groups: Vec::new(),
            group_bytes: 0,
            signature: Signature::new(),
            slowest: Slowest::new(config.exemplars),
            walked: Walked {
                partial,
                accepted: 0,
                late: 0,
                future: 0,
                shortened: 0,
                clamped: 0,
                overflowed: 0,
                left_out: 0,
                slow: 0,
                exemplars: Vec::new(),
            },
        }
    }
}

impl Walk<'_> {
    pub(super) fn protobuf(&mut self, bytes: &[u8]) -> Result<(), Broken> {
        let mut values = vec![None; self.grouping.span_keys.len()];
        each_message_range(bytes, 0..bytes.len(), REQUEST_RESOURCE_SPANS, |range| {
            let resource = self.resource(&bytes[range.clone()])?;
            each_message_range(bytes, range, RESOURCE_SPANS_SCOPE_SPANS, |range| {
                each_message_range(bytes, range, SCOPE_SPANS_SPANS, |range| {
                    if bytes.len() - range.end < WINDOW_BYTES {
                        self.count_pending(bytes)?;
                        return self.last_span(&bytes[range], resource);
                    }
                    self.span(bytes, range, resource, &mut values)
                })
            })
        })?;
        self.count_pending(bytes)
    }

    /// Reads a span that is too close to the end of the request, by copying it into a larger buffer.
    #[cold]
    #[inline(never)]
    fn last_span(&mut self, span: &[u8], resource: u32) -> Result<(), Broken> {
        if span.len() > MAX_COPIED_BYTES {
            return self.slow_span(span, resource);
        }
        let copied = [span, &[0; WINDOW_BYTES]].concat();
        self.span(
            &copied,
            0..span.len(),
            resource,
            &mut vec![None; self.grouping.span_keys.len()],
        )?;
        self.count_pending(&copied)
    }

    /// Finds or decodes the resource, wherever it is among the fields.
    fn resource(&mut self, resource_spans: &[u8]) -> Result<u32, Broken> {
        let mut first: Option<&[u8]> = None;
        // Protobuf allows a message to be split into several fields. Their concatenation is the message.
        let mut joined = Vec::new();
        each_message::<Broken>(resource_spans, RESOURCE_SPANS_RESOURCE, |piece| {
            match first {
                None => first = Some(piece),
                Some(first) => {
                    if joined.is_empty() {
                        joined.extend_from_slice(first);
                    }
                    joined.extend_from_slice(piece);
                }
            }
            Ok(())
        })?;
        let bytes = if joined.is_empty() { first.unwrap_or_default() } else { &joined };
        if let Some(known) = self.cache.resources.find(self.tenant_at, bytes) {
            return Ok(known);
        }
        let values = slow_path::attributes(
            bytes,
            slow_path::RESOURCE_ATTRIBUTES,
            &self.grouping.resource_keys,
        )?;
        let resource = Resource::of(&values, &self.grouping.attributes);
        Ok(self.cache.resources.add(self.tenant_at, bytes, resource))
    }

    /// Reads a span and adds it to the pending spans. Counts these once there are enough.
    #[inline(always)]
    fn span<'s>(
        &mut self,
        bytes: &'s [u8],
        range: Range<usize>,
        resource: u32,
        values: &mut [Option<PaddedBytes<'s>>],
    ) -> Result<(), Broken> {
        values.fill(None);
        let read = span::read(
            &bytes[range.start..],
            bytes.len() - range.end,
            &self.grouping.span_keys,
            values,
        );
        if let Some(raw) = read
            && let signature =
                &mut self.cache.pending.signatures[self.cache.pending.spans.len() % MAX_PENDING]
            && sign(signature, &raw, resource, values)
        {
            let hash = self.cache.known.hash(signature.blocks());
            let RawSpan { start_ns, end_ns, ends_with_ids, .. } = raw;
            self.cache.pending.spans.push(PendingSpan {
                range,
                resource,
                hash,
                start_ns,
                end_ns,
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
    fn count_pending(&mut self, bytes: &[u8]) -> Result<(), Broken> {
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
            if let Some(SignatureEntry { known, .. }) = found[at] {
                if self.admit(span.end_ns) {
                    let ids = || span::ids(&bytes[span.range.clone()], span.ends_with_ids);
                    self.count(known, span.start_ns, span.end_ns, ids)?;
                }
            } else {
                self.count_uncached(bytes, &span, at)?;
            }
        }
        self.cache.pending.spans = spans;
        Ok(())
    }

    /// Counts a span whose group is not the first with its hash, or not cached at all.
    #[cold]
    #[inline(never)]
    fn count_uncached(
        &mut self,
        bytes: &[u8],
        span: &PendingSpan,
        at: usize,
    ) -> Result<(), Broken> {
        let PendingSpan { ref range, resource, hash, start_ns, end_ns, ends_with_ids } = *span;
        let signature = self.cache.pending.signatures[at].blocks();
        let ids = || span::ids(&bytes[range.clone()], ends_with_ids);
        if let Some(known) = self.cache.known.find(hash, signature) {
            return if self.admit(end_ns) {
                self.count(known, start_ns, end_ns, ids)
            } else {
                Ok(())
            };
        }
        let mut values = vec![None; self.grouping.span_keys.len()];
        let from = &bytes[range.start..];
        let raw = span::read(from, bytes.len() - range.end, &self.grouping.span_keys, &mut values);
        let is_common = values.iter().flatten().all(|value| span::is_scalar(value.bytes()));
        let Some(raw) = raw.filter(|_| is_common) else {
            return self.slow_span(&bytes[range.clone()], resource);
        };
        if !self.admit(end_ns) {
            return Ok(());
        }
        let decoded = self.common_group(resource, &raw, &values)?;
        let signature = self.cache.pending.signatures[at].blocks();
        let Some(DecodedGroup { group, shortened }) = decoded else {
            let known = self.cache.known.add(hash, signature, 0, false);
            self.cache.known.get_mut(known).is_left_out = true;
            self.walked.left_out += 1;
            return Ok(());
        };
        let mut w = Writer::new();
        group.encode(&mut w);
        let (id, encoded) = (group.id(self.tenant), w.into_bytes());
        let known = self.cache.known.add(hash, signature, encoded.len(), shortened);
        self.new_groups.push(NewGroup { known, hash, id, encoded });
        self.count(known, start_ns, end_ns, ids)
    }

    /// Decodes the group of a span on the fast path.
    fn common_group(
        &self,
        resource: u32,
        raw: &RawSpan<'_>,
        values: &[Option<PaddedBytes<'_>>],
    ) -> Result<Option<DecodedGroup>, Broken> {
        let decode = |value: &Option<PaddedBytes<'_>>| {
            value.map(|v| AnyValue::decode(v.bytes())).transpose()
        };
        let values = values.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
        let resource = self.cache.resources.get(resource);
        self.grouping.group(resource, raw.name.bytes(), raw.kind, raw.status, &values)
    }

    #[cold]
    #[inline(never)]
    fn slow_span(&mut self, bytes: &[u8], resource: u32) -> Result<(), Broken> {
        self.walked.slow += 1;
        let span = slow_path::read_span(bytes)?;
        if !self.admit(span.end_ns) {
            return Ok(());
        }
        let values =
            slow_path::attributes(bytes, slow_path::SPAN_ATTRIBUTES, &self.grouping.span_keys)?;
        let resource = self.cache.resources.get(resource);
        let decoded = self.grouping.group(resource, span.name, span.kind, span.status, &values)?;
        self.decoded(decoded, &span)
    }

    /// Counts a span whose group was decoded.
    pub(super) fn decoded(
        &mut self,
        decoded: Option<DecodedGroup>,
        span: &SpanView<'_>,
    ) -> Result<(), Broken> {
        let Some(DecodedGroup { group, shortened }) = decoded else {
            self.walked.left_out += 1;
            return Ok(());
        };
        let mut w = Writer::new();
        group.encode(&mut w);
        let encoded = w.into_bytes();
        // Groups with and without shortened texts are cached separately, so that shortened spans are counted
        // correctly.
        let numbers = DECODED | u64::from(shortened) << 32 | u64::from(self.tenant_at);
        let parts = encoded.chunks(ENCODED_PART_BYTES);
        self.signature.begin(numbers, parts.len());
        for part in parts {
            let is_signed = self.signature.push(&[part, &[0; READ_BEHIND]].concat(), part.len());
            debug_assert!(is_signed, "short, and all that is read after it is there");
        }
        self.signature.end();
        let signature = self.signature.blocks();
        let hash = self.cache.known.hash(signature);
        let known = self.cache.known.find(hash, signature).unwrap_or_else(|| {
            let known = self.cache.known.add(hash, signature, encoded.len(), shortened);
            self.new_groups.push(NewGroup { known, hash, id: group.id(self.tenant), encoded });
            known
        });
        self.count(known, span.start_ns, span.end_ns, || span.ids)
    }

    /// Whether a span with this end time is accepted. Updates the counters of accepted and dropped spans.
    #[inline(always)]
    pub(super) fn admit(&mut self, end_ns: u64) -> bool {
        let admission = self.accepted_times.check(end_ns);
        match admission {
            Admission::Admitted => self.walked.accepted += 1,
            Admission::Late => self.walked.late += 1,
            Admission::Future => self.walked.future += 1,
        }
        matches!(admission, Admission::Admitted)
    }

    #[inline(always)]
    fn count(
        &mut self,
        known: u32,
        start_ns: u64,
        end_ns: u64,
        ids: impl FnOnce() -> Option<SpanIds>,
    ) -> Result<(), Broken> {
        if self.cache.known.get(known).is_left_out {
            self.walked.left_out += 1;
            return Ok(());
        }
        // An end before the start means that the clock was set back. The span is counted with a duration of
        // zero.
        let duration_ns = end_ns.saturating_sub(start_ns);
        self.walked.clamped += u64::from(end_ns < start_ns);
        let span = Observation::of_duration(&self.config.layout, duration_ns);
        let window = self.window(end_ns);
        let request = self.cache.request;
        let group = self.cache.known.get(known);
        self.walked.shortened += u64::from(group.shortened);
        if group.request == request {
            let cell = group.cell;
            if self.walked.partial.cells[cell as usize].window == window
                && self.walked.partial.observe(cell, span)
            {
                self.slowest.see(cell, duration_ns, end_ns, ids);
                return Ok(());
            }
        }
        let cell = self.other_cell(known, window, span)?;
        self.slowest.see(cell, duration_ns, end_ns, ids);
        Ok(())
    }

    /// Finds or adds a cell for a group whose latest cell is of another request or window, or full. Returns
    /// its index.
    fn other_cell(&mut self, known: u32, window: u32, span: Observation) -> Result<u32, Broken> {
        let partial = &mut self.walked.partial;
        let group = self.cache.known.get_mut(known);
        if group.request == self.cache.request {
            let last = partial.cells[group.cell as usize].window;
            self.cells.insert((known, last), group.cell);
            if let Some(&cell) = self.cells.get(&(known, window))
                && partial.observe(cell, span)
            {
                group.cell = cell;
                return Ok(cell);
            }
        }
        if partial.cells.len() == MAX_CELLS {
            return Err(Broken::TooMany);
        }
        // Each group contains the texts of its resource, so a small request can have large groups.
        self.group_bytes += group.encoded_len as usize;
        if self.group_bytes > MAX_GROUP_BYTES {
            return Err(Broken::TooManyBytes);
        }
        group.request = self.cache.request;
        let unknown = (GroupIndex(u32::MAX), GroupNumber(u32::MAX));
        group.cell = partial.add_cell(unknown.0, unknown.1, window, span);
        self.group_of_cell.push(known);
        self.slowest.add_cell();
        Ok(group.cell)
    }

    #[inline(always)]
    fn window(&mut self, end_ns: u64) -> u32 {
        let CurrentWindow { start_ns, width_ns, at } = self.window;
        if end_ns.wrapping_sub(start_ns) < width_ns {
            return at;
        }
        self.other_window(end_ns)
    }

    fn other_window(&mut self, end_ns: u64) -> u32 {
        let layout = &self.config.layout;
        let end = layout.window(end_ns);
        let partial = &mut self.walked.partial;
        let at = *self.windows.entry(end).or_insert_with(|| partial.add_window(end));
        let width_ns = u64::from(layout.window_ms()) * 1_000_000;
        self.window = CurrentWindow { start_ns: end_ns - end_ns % width_ns, width_ns, at };
        at
    }

    /// Adds new groups to the group table and sets the groups of all cells.
    pub(super) fn finish(self, groups: &GroupTable, generation: Generation) -> Walked {
        let Walk { mut walked, cache, new_groups, group_of_cell, tenant, slowest, .. } = self;
        walked.exemplars = slowest.finish();
        if !new_groups.is_empty() {
            let wanted = new_groups.iter().map(|group| (group.id, &group.encoded[..]));
            groups.intern(tenant, wanted, |at, interned| {
                cache.known.get_mut(new_groups[at].known).interned = interned;
            });
        }
        let Walked { partial, overflowed, .. } = &mut walked;
        for (at, known) in group_of_cell.into_iter().enumerate() {
            let interned = cache.known.get(known).interned;
            partial.cells[at].slot = interned.slot;
            partial.cells[at].number = interned.number;
            if interned.overflowed {
                *overflowed += u64::from(partial.cells[at].spans);
            }
        }
        // The generation was taken before the new groups were added, so it protects them too.
        partial.generation = Some(generation);
        for NewGroup { known, hash, .. } in new_groups {
            // The group may get its own entry next time, when there is room.
            if cache.known.get(known).interned.overflowed {
                cache.known.forget(known, hash);
            }
        }
        walked
    }
}

/// Writes the signature of a span. Returns false if a field is too long for it.
#[inline(always)]
fn sign(
    signature: &mut Signature,
    raw: &RawSpan<'_>,
    resource: u32,
    values: &[Option<PaddedBytes<'_>>],
) -> bool {
    let kind = SpanKind::from_number(raw.kind).unwrap_or_default();
    let status = StatusCode::from_number(raw.status).unwrap_or_default();
    let number = u64::from(resource) << 16 | (kind as u64) << 8 | status as u64;
    signature.begin(number, 1 + values.len());
    let mut is_signed = signature.push(raw.name.from, raw.name.len);
    for value in values {
        match value {
            Some(value) => is_signed &= signature.push(value.from, value.len),
            None => signature.push_absent(),
        }
    }
    signature.end();
    is_signed
}

/// The cache that a walker keeps between requests.
#[derive(Debug)]
pub(super) struct WalkerCache {
    /// A number for each tenant, which is part of the keys of the two caches.
    pub(super) tenants: HashMap<Tenant, u32>,
    pub(super) resources: Resources,
    pub(super) known: KnownGroups,
    pub(super) pending: PendingSpans,
    /// The generation for which the cached group indexes are valid.
    pub(super) generation: PastGeneration,
    /// The number of the current request. Cached groups use it to recognise cells of earlier requests.
    pub(super) request: u32,
}

impl WalkerCache {
    pub(super) fn begin(&mut self, generation: &Generation) {
        let held = self.known.bytes() + self.resources.bytes();
        let is_past = self.generation != *generation;
        if is_past || held > MAX_CACHE_BYTES || self.request == u32::MAX {
            self.known.clear();
            self.resources.clear();
            self.tenants.clear();
            self.generation = generation.past();
            self.request = 0;
        }
        self.request += 1;
        self.pending.clear();
    }

    pub(super) fn tenant(&mut self, tenant: &Tenant) -> u32 {
        let next = self.tenants.len() as u32;
        *self.tenants.entry(tenant.clone()).or_insert(next)
    }
}

/// The maximum size of a walker's cache, in bytes. If it is exceeded, the cache is cleared before the next
/// request.
pub(super) const MAX_CACHE_BYTES: usize = 16 << 20;
