//! Reads the spans of one request, and finds the groups of each. `counting` then adds them to the
//! request's deltas.

mod counting;

use std::collections::HashMap;
use std::ops::Range;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use prost::Message;
use tributary_model::codec::Writer;
use tributary_model::{Family, Group, GroupId, SpanKind, StatusCode, Tenant, Weight, WindowEnd};

use self::counting::CurrentWindow;
use super::found_values::FoundValues;
use super::grouping::{Grouping, SpanFields, SpanGroups};
use super::known::{Derived, KnownGroups, SignatureEntry};
use super::outcome::MAX_RESOURCE_BYTES;
use super::padded::{PaddedBytes, WINDOW_BYTES};
use super::pending::{MAX_PENDING, Measured, PendingSpan, PendingSpans};
use super::resources::{Resource, Resources};
use super::signature::{READ_BEHIND, Signature};
use super::slow_path::{MAX_ATTRIBUTE_BYTES, SpanView};
use super::slowest::Slowest;
use super::span::{self, RawSpan};
use super::timeliness::{AcceptedTimes, Timeliness};
use super::{Broken, Walked, slow_path};
use crate::config::Config;
use crate::exception::{ExceptionType, exception_types};
use crate::group_table::{Generation, GroupIndex, GroupTable, PastGeneration};
use crate::pod::FindPod;
use crate::request_deltas::RequestDeltas;
use crate::wire::{each_message, each_message_range};

/// Marks the number of a signature that is made from an encoded group instead of a span's fields.
const DECODED: u64 = 1 << 63;
/// The size in bytes of the parts into which an encoded group is split for its signature.
const ENCODED_PART_BYTES: usize = 32 << 10;
/// The maximum size in bytes of a span that is copied because too few bytes follow it. Larger ones
/// take the slow path.
const MAX_COPIED_BYTES: usize = 64 << 10;

const REQUEST_RESOURCE_SPANS: u32 = 1;
const RESOURCE_SPANS_RESOURCE: u32 = 1;
const RESOURCE_SPANS_SCOPE_SPANS: u32 = 2;
const SCOPE_SPANS_SPANS: u32 = 2;

/// The state of reading one request.
pub(super) struct Walk<'a> {
    config: &'a Config,
    grouping: &'a Grouping,
    tenant: &'a Tenant,
    tenant_at: u32,
    cache: &'a mut WalkerCache,
    accepted_times: AcceptedTimes,
    window: CurrentWindow,
    /// The index of each window in the request's deltas.
    windows: HashMap<WindowEnd, u32>,
    /// The cells of groups that have several, by cached group, window and weight.
    cells: HashMap<(u32, u32, Weight), u32>,
    /// The cached group of each cell.
    group_of_cell: Vec<u32>,
    /// The decoded attributes of the span that is being counted, if it has numeric ones.
    values: Vec<Option<AnyValue>>,
    /// Groups that are not in the edge's group table yet.
    new_groups: Vec<NewGroup>,
    /// The size of the encoded groups of all cells, in bytes.
    group_bytes: usize,
    /// The signature of a span on the slow path.
    signature: Signature,
    slowest: Slowest,
    /// What was wrong with the first invalid span or resource.
    first_problem: Option<Broken>,
    walked: Walked,
}

struct NewGroup {
    known: u32,
    hash: u64,
    id: GroupId,
    encoded: Vec<u8>,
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
            values: Vec::new(),
            new_groups: Vec::new(),
            group_bytes: 0,
            signature: Signature::new(),
            slowest: Slowest::new(config.exemplars),
            first_problem: None,
            walked: Walked {
                partial,
                accepted: 0,
                late: 0,
                future: 0,
                invalid: 0,
                shortened: 0,
                clamped: 0,
                overflowed: 0,
                left_out: 0,
                invalid_numbers: 0,
                slow: 0,
                exemplars: Vec::new(),
            },
        }
    }
}

impl Walk<'_> {
    pub(super) fn request(
        &mut self,
        bytes: &[u8],
        pods: Option<FindPod<'_>>,
    ) -> Result<(), Broken> {
        let mut values = FoundValues::default();
        let max_cached_bytes = self.cache.resources.bytes() + MAX_RESOURCE_BYTES;
        each_message_range(bytes, 0..bytes.len(), REQUEST_RESOURCE_SPANS, |range| {
            let mut resource = match self.resource(&bytes[range.clone()]) {
                Ok(resource) => resource,
                Err(problem) => return self.drop_block(&bytes[range], problem),
            };
            let resources = &mut self.cache.resources;
            if resources.bytes() > max_cached_bytes {
                return Err(Broken::TooManyResources);
            }
            if let Some(pod) =
                pods.and_then(|find| self.grouping.pod_of(resources.get(resource), find))
            {
                resource = resources.with_pod(resource, &pod, &self.grouping.names);
            }
            let stated = self.grouping.stated_weight(resources.get(resource));
            self.walked.invalid_numbers += u64::from(matches!(stated, Some(Err(_))));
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
        self.count_pending(bytes)?;
        let Walked { accepted, late, future, .. } = self.walked;
        match self.first_problem.take() {
            Some(problem) if accepted + late + future == 0 => Err(problem),
            _ => Ok(()),
        }
    }

    /// Drops the spans of a resource that cannot be read.
    #[cold]
    fn drop_block(&mut self, resource_spans: &[u8], problem: Broken) -> Result<(), Broken> {
        self.first_problem.get_or_insert(problem);
        each_message(resource_spans, RESOURCE_SPANS_SCOPE_SPANS, |scope_spans| {
            each_message(scope_spans, SCOPE_SPANS_SPANS, |_| {
                self.walked.invalid += 1;
                Ok(())
            })
        })
    }

    #[cold]
    fn drop_span(&mut self, problem: Broken) {
        self.first_problem.get_or_insert(problem);
        self.walked.invalid += 1;
    }

    /// Reads a span that is too close to the end of the request, by copying it into a larger
    /// buffer.
    #[cold]
    #[inline(never)]
    fn last_span(&mut self, span: &[u8], resource: u32) -> Result<(), Broken> {
        if span.len() > MAX_COPIED_BYTES {
            return self.slow_span(span, resource);
        }
        let copied = [span, &[0; WINDOW_BYTES]].concat();
        self.span(&copied, 0..span.len(), resource, &mut FoundValues::default())?;
        self.count_pending(&copied)
    }

    /// Finds or decodes the resource, wherever it is among the fields.
    fn resource(&mut self, resource_spans: &[u8]) -> Result<u32, Broken> {
        let mut first: Option<&[u8]> = None;
        // Protobuf allows a message to be split into several fields. Their concatenation is the
        // message.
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
            usize::MAX,
        )?;
        let resource = Resource::of(&values);
        Ok(self.cache.resources.add(self.tenant_at, bytes, resource))
    }

    /// Reads a span and adds it to the pending spans. Counts these once there are enough.
    #[inline(always)]
    fn span<'s>(
        &mut self,
        bytes: &'s [u8],
        range: Range<usize>,
        resource: u32,
        values: &mut FoundValues<'s>,
    ) -> Result<(), Broken> {
        values.clear();
        if let Some(raw) = read(bytes, &range, self.grouping, values)
            && let signature =
                &mut self.cache.pending.signatures[self.cache.pending.spans.len() % MAX_PENDING]
            && sign(signature, &raw, resource, values, self.grouping)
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
            match found[at] {
                Some(SignatureEntry { known, .. }) if !self.cache.known.get(known).has_numbers => {
                    if self.admit(span.measured.end_ns) {
                        self.count(known, span.measured, || {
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
        self.count(known, measured, || span::ids(&bytes[range.clone()], ends_with_ids))
    }

    /// Caches the groups of the pending span with this hash and index.
    #[cold]
    fn cache_groups(&mut self, groups: Option<SpanGroups>, hash: u64, at: usize) -> u32 {
        let Some(SpanGroups { group, shortened, weight, derived }) = groups else {
            let known = self.cache.known.add(
                hash,
                self.cache.pending.signatures[at].blocks(),
                0,
                false,
                &[],
            );
            self.cache.known.get_mut(known).is_left_out = true;
            return known;
        };
        let derived = derived.into_iter().map(|(group, contribution)| Derived {
            known: self.known_of(&group, false),
            contribution,
        });
        let derived = Vec::from_iter(derived);
        let encoded = encode(&group);
        let known = self.cache.known.add(
            hash,
            self.cache.pending.signatures[at].blocks(),
            encoded.len(),
            shortened,
            &derived,
        );
        self.cache.known.get_mut(known).weight = weight;
        self.new_groups.push(NewGroup { known, hash, id: group.id(self.tenant), encoded });
        known
    }

    #[cold]
    #[inline(never)]
    fn slow_span(&mut self, bytes: &[u8], resource: u32) -> Result<(), Broken> {
        self.walked.slow += 1;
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
            self.grouping.keys_of(span.kind),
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
        self.count_in(groups, &span, values)
    }

    /// Counts a span of which all groups and attributes were decoded.
    fn count_in(
        &mut self,
        groups: Option<SpanGroups>,
        span: &SpanView<'_>,
        values: Vec<Option<AnyValue>>,
    ) -> Result<(), Broken> {
        let Some(SpanGroups { group, shortened, weight, derived }) = groups else {
            self.walked.left_out += 1;
            return Ok(());
        };
        self.values = values;
        let known = self.known_of(&group, shortened);
        let measured = self.with_rate(Measured::new(
            span.start_ns,
            span.end_ns,
            span.parent,
            span.trace_state,
        ));
        let (window, duration) = self.count_duration(known, measured, weight, || span.ids)?;
        for (group, contribution) in derived {
            let known = self.known_of(&group, false);
            self.count_derived(
                Derived { known, contribution },
                (window, duration),
                &measured,
                || span.ids,
            )?;
        }
        Ok(())
    }

    /// Finds or adds the cached group whose signature is the encoding of this one.
    fn known_of(&mut self, group: &Group, shortened: bool) -> u32 {
        let encoded = encode(group);
        // Groups with and without shortened texts are cached separately, so that shortened spans
        // are counted correctly.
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
        self.cache.known.find(hash, signature).unwrap_or_else(|| {
            let known = self.cache.known.add(hash, signature, encoded.len(), shortened, &[]);
            self.new_groups.push(NewGroup { known, hash, id: group.id(self.tenant), encoded });
            known
        })
    }

    /// Whether a span with this end time is accepted. Updates the counters of accepted and dropped
    /// spans.
    #[inline(always)]
    fn admit(&mut self, end_ns: u64) -> bool {
        let admission = self.accepted_times.check(end_ns);
        match admission {
            Timeliness::Admitted => self.walked.accepted += 1,
            Timeliness::Late => self.walked.late += 1,
            Timeliness::Future => self.walked.future += 1,
        }
        matches!(admission, Timeliness::Admitted)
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
            // A span counts once here, though it may also overflow in groups of other families.
            if interned.overflowed && is_of_spans(groups, interned.slot) {
                *overflowed += u64::from(partial.cells[at].spans);
            }
        }
        // The generation was taken before the new groups were added, so it protects them too.
        partial.generation = Some(generation);
        for NewGroup { known, hash, .. } in new_groups {
            // The group may get its own entry next time, when there is room.
            let has_overflowed = |known| cache.known.get(known).interned.overflowed;
            if has_overflowed(known)
                || cache
                    .known
                    .get(known)
                    .derived()
                    .any(|at| has_overflowed(cache.known.derived[at].known))
            {
                cache.known.forget(known, hash);
            }
        }
        walked
    }
}

fn is_of_spans(groups: &GroupTable, slot: GroupIndex) -> bool {
    Family::of_encoded(groups.read().get(slot).encoded) == Some(Family::Spans)
}

fn encode(group: &Group) -> Vec<u8> {
    let mut w = Writer::new();
    group.encode(&mut w);
    w.into_bytes()
}

/// Reads a span on the fast path, with the attributes that are read of its kind.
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
        ExceptionType::of_event(last_event).or_else(|| exception_types(span.bytes()).last());
    if let Some(exception) = exception {
        let at = exception.any_value.as_ptr().addr() - span.from.as_ptr().addr();
        values.add(key, PaddedBytes { from: &span.from[at..], len: exception.any_value.len() });
    }
}

/// Writes the signature of a span. Returns false if the span cannot have one, for example because a
/// field is too long.
#[inline(always)]
fn sign(
    signature: &mut Signature,
    raw: &RawSpan<'_>,
    resource: u32,
    values: &FoundValues<'_>,
    grouping: &Grouping,
) -> bool {
    let kind = SpanKind::from_number(raw.kind).unwrap_or_default();
    let status = StatusCode::from_number(raw.status).unwrap_or_default();
    let number = u64::from(resource) << 24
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
    /// The number of the current request. Cached groups use it to recognise cells of earlier
    /// requests.
    pub(super) request: u32,
}

impl WalkerCache {
    pub(super) fn begin(&mut self, generation: &Generation) {
        if self.generation != *generation || self.request == u32::MAX {
            self.clear();
            self.generation = generation.past();
        }
        self.request += 1;
        self.pending.clear();
    }

    /// Frees the cache if a request has made it too large. The walker may stay idle for long.
    pub(super) fn end(&mut self) {
        if self.known.bytes() + self.resources.bytes() > MAX_CACHE_BYTES {
            self.clear();
        }
    }

    fn clear(&mut self) {
        self.known.clear();
        self.resources.clear();
        self.tenants.clear();
        self.request = 0;
    }

    pub(super) fn tenant(&mut self, tenant: &Tenant) -> u32 {
        let next = self.tenants.len() as u32;
        *self.tenants.entry(tenant.clone()).or_insert(next)
    }
}

/// The maximum size of a walker's cache, in bytes. If it is exceeded, the cache is cleared after
/// the request.
pub(super) const MAX_CACHE_BYTES: usize = 16 << 20;
