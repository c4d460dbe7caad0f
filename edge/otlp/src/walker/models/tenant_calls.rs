//! The recent calls of one tenant, and the search for the call that a span describes.
//!
//! A call has at most one span of each instrumentation scope. A further span belongs to it by the
//! first [`Evidence`] that holds. Where several calls fit, it joins the one that ended first, which
//! leaves the most partners for the spans that follow.
//!
//! The index is sorted by the scopes that a call has. So a search skips all calls that have the
//! span's own scope at once, even if thousands of them are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::num::NonZeroU32;
use std::ops::Bound::{Excluded, Included, Unbounded};

use tributary_model::{ModelLabel, TokenKind};
use tributary_time::NanoTimestamp;
use xxhash_rust::xxh3::Xxh3Default;

use super::call::{Addition, ModelCall, ModelSpan, Parts};

/// The maximum number of spans that can describe one call.
const MAX_SCOPES: usize = 4;
/// A limit on the search for a span's call: the most groups of candidates that it examines for each
/// [`Evidence`]. Candidates are grouped by the set of instrumentation scopes that have described
/// them.
const MAX_SCOPE_SETS: usize = 8;
/// A limit on the search for a span's call: the most candidates that it examines among those with
/// the same set of instrumentation scopes. It examines this many from the earliest on, and as many
/// backwards from the span's end.
const MAX_CANDIDATES: usize = 64;
/// The greatest gap between two spans with the same response id that are taken for one call, in
/// nanoseconds.
const RESPONSE_GAP_NS: u64 = 10_000_000_000;
/// The difference below which the end times of two spans count as the same, in nanoseconds.
const SAME_END_NS: u64 = 100_000_000;

#[derive(Debug, Default)]
pub(super) struct TenantCalls {
    /// The remembered calls by their numbers, which ascend with their arrival.
    calls: BTreeMap<u64, Remembered>,
    index: BTreeSet<IndexEntry>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Remembered {
    call: ModelCall,
    pub(super) arrival: NanoTimestamp,
    /// The parts of the call that requests have counted. Some are missing if a request was refused.
    counted: Parts,
    described: Described,
    /// The hashes under which the call is indexed.
    keys: Vec<u64>,
}

/// A summary of the spans that have described a call: their scopes, and whether any had a response
/// id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Described {
    scopes: [Option<NonZeroU32>; MAX_SCOPES],
    has_response_id: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry {
    key: u64,
    described: Described,
    end_ns: u64,
    number: u64,
}

/// A reason to take two spans of one service, whose times overlap, for the same call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Evidence {
    ResponseId,
    /// The new span is the parent of a span of the call, and both or neither have failed. They also
    /// end together, or their input tokens do not differ. The end alone is enough because some
    /// libraries estimate the tokens, and make response ids of their own. A parent without tokens
    /// may even be of the same instrumentation scope, as the AI SDK's span around embeddings is.
    Parent,
    /// The new span is the child of a span of the call, which has arrived first. The other
    /// conditions are those of `Parent`.
    Child,
    /// The spans have the same trace and tokens, one lacks a response id, and both or neither have
    /// failed. Without output tokens, they also have the same model.
    Trace,
    /// The spans have the same resource, and meet the other conditions of `Trace`. Without any
    /// tokens, they also have the same provider.
    Resource,
}

const EVIDENCE: [Evidence; 5] =
    [Evidence::ResponseId, Evidence::Parent, Evidence::Child, Evidence::Trace, Evidence::Resource];

impl TenantCalls {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn oldest(&self) -> Option<(u64, &Remembered)> {
        self.calls.first_key_value().map(|(number, oldest)| (*number, oldest))
    }

    /// The number of the call that a span describes, if that is known.
    pub(super) fn find(&self, span: &ModelSpan) -> Option<u64> {
        EVIDENCE.into_iter().find_map(|evidence| {
            let key = evidence.key(span, false)?;
            let sets = self.scope_sets(key).filter(|described| described.admits(span, evidence));
            let found = sets.filter_map(|described| self.first_of(key, described, span, evidence));
            found.min_by_key(|entry| entry.end_ns).map(|entry| entry.number)
        })
    }

    pub(super) fn add(&mut self, number: u64, span: &ModelSpan, arrival: NanoTimestamp) {
        let mut new = Remembered {
            call: span.call.clone(),
            arrival,
            counted: Parts::default(),
            described: Described::default(),
            keys: Vec::new(),
        };
        new.note(span);
        self.insert(number, new);
    }

    /// Adds a span to the call that [`Self::find`] has returned, and fills in the call's missing
    /// token counts and times from it. Missing labels are filled in only if the call has not been
    /// counted yet.
    pub(super) fn join(&mut self, number: u64, span: &ModelSpan, is_counted: bool) {
        let mut known = self.remove(number).expect("it was just found");
        known.note(span);
        known.call.usage.complete(&span.call.usage);
        if !is_counted {
            known.call.complete_labels(&span.call);
        }
        self.insert(number, known);
    }

    /// Takes a span out of a call. The call stays if it has others, so that the span's retry finds
    /// it.
    pub(super) fn leave(&mut self, number: u64, scope: NonZeroU32) {
        let Some(mut known) = self.remove(number) else { return };
        let scopes = &mut known.described.scopes;
        scopes.iter_mut().find_map(|slot| slot.take_if(|own| *own == scope));
        scopes.sort();
        if scopes.iter().any(Option::is_some) {
            self.insert(number, known);
        }
    }

    /// Returns the parts of a call that no request has counted yet, and marks them as counted.
    pub(super) fn take_uncounted(&mut self, number: u64) -> Addition {
        let known = self.calls.get_mut(&number).expect("it was just added or joined");
        let all = Parts::all(&known.call.usage);
        let parts = all.without(std::mem::replace(&mut known.counted, all));
        Addition { call: known.call.clone(), parts }
    }

    /// Marks parts of a call as uncounted again, so that the next span of the call counts them.
    pub(super) fn give_back(&mut self, number: u64, parts: Parts) {
        if let Some(known) = self.calls.get_mut(&number) {
            known.counted = known.counted.without(parts);
        }
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Remembered> {
        let known = self.calls.remove(&number)?;
        for entry in known.entries(number) {
            self.index.remove(&entry);
        }
        self.bytes -= known.bytes();
        Some(known)
    }

    fn insert(&mut self, number: u64, known: Remembered) {
        self.index.extend(known.entries(number));
        self.bytes += known.bytes();
        self.calls.insert(number, known);
    }

    /// Returns the distinct sets of instrumentation scopes that have described the calls indexed
    /// under `key`, at most `MAX_SCOPE_SETS`.
    fn scope_sets(&self, key: u64) -> impl Iterator<Item = Described> {
        let next =
            move |from| self.index.range((from, Unbounded)).next().filter(|entry| entry.key == key);
        let first = next(Included(IndexEntry { key, ..IndexEntry::default() }));
        std::iter::successors(first, move |last| {
            next(Excluded(IndexEntry { end_ns: u64::MAX, number: u64::MAX, ..**last }))
        })
        .take(MAX_SCOPE_SETS)
        .map(|entry| entry.described)
    }

    fn first_of(
        &self,
        key: u64,
        described: Described,
        span: &ModelSpan,
        evidence: Evidence,
    ) -> Option<&IndexEntry> {
        let gap_ns = if evidence == Evidence::ResponseId { RESPONSE_GAP_NS } else { 0 };
        let end_ns = span.call.start_ns.saturating_sub(gap_ns);
        let first = IndexEntry { key, described, end_ns, number: 0 };
        let last = IndexEntry { end_ns: u64::MAX, number: u64::MAX, ..first };
        // Many calls that only one library describes may come first. The span's own ends near it.
        let near =
            IndexEntry { end_ns: span.call.end_ns.saturating_add(SAME_END_NS).max(end_ns), ..last };
        let earliest = self.index.range(first..=last).take(MAX_CANDIDATES);
        let nearest = self.index.range(first..=near).rev().take(MAX_CANDIDATES);
        earliest.chain(nearest).find(|entry| {
            let call = &self.calls[&entry.number].call;
            call.start_ns <= span.call.end_ns.saturating_add(gap_ns)
                && evidence.holds(call, &span.call)
        })
    }
}

impl Remembered {
    fn note(&mut self, span: &ModelSpan) {
        let Described { scopes, has_response_id } = &mut self.described;
        // Free slots sort first.
        scopes[0] = Some(span.scope);
        scopes.sort();
        *has_response_id |= span.response.is_some();
        for key in EVIDENCE.into_iter().filter_map(|evidence| evidence.key(span, true)) {
            if !self.keys.contains(&key) {
                self.keys.push(key);
            }
        }
    }

    fn entries(&self, number: u64) -> impl Iterator<Item = IndexEntry> {
        let entry =
            IndexEntry { key: 0, described: self.described, end_ns: self.call.end_ns, number };
        self.keys.iter().map(move |key| IndexEntry { key: *key, ..entry })
    }

    /// Estimates the call's memory in bytes. The nodes of the two trees can be half empty, so their
    /// entries count twice.
    fn bytes(&self) -> usize {
        2 * (size_of::<Self>() + self.keys.len() * size_of::<IndexEntry>()) + self.call.text_bytes()
    }
}

impl Described {
    fn admits(&self, span: &ModelSpan, evidence: Evidence) -> bool {
        let ids_differ = self.has_response_id && span.response.is_some();
        let is_wrapper =
            evidence == Evidence::Parent && span.call.usage.count(TokenKind::Input) == 0;
        self.scopes[0].is_none()
            && (is_wrapper || !self.scopes.contains(&Some(span.scope)))
            && !(ids_differ && matches!(evidence, Evidence::Trace | Evidence::Resource))
    }
}

impl Evidence {
    /// Hashes the fields that two spans must share for this evidence. `is_stored` is true for the
    /// key that goes into the index, and false for that of a search.
    fn key(self, span: &ModelSpan, is_stored: bool) -> Option<u64> {
        let call = &span.call;
        let alike = (call.has_failed, call.usage.count(TokenKind::Input));
        let hasher = &mut Xxh3Default::new();
        (self, &call.service).hash(hasher);
        match self {
            Evidence::ResponseId => span.response?.hash(hasher),
            Evidence::Parent | Evidence::Child => {
                let ids = span.ids?;
                let is_parent = (self == Evidence::Parent) != is_stored;
                let parent = if is_parent { ids.span } else { span.parent };
                if parent == [0; 8] {
                    return None;
                }
                (ids.trace, parent, call.has_failed).hash(hasher);
            }
            Evidence::Trace => (span.ids?.trace, alike).hash(hasher),
            Evidence::Resource => (span.resource, alike).hash(hasher),
        }
        Some(hasher.finish())
    }

    /// Checks the conditions of this evidence that [`Self::key`] does not cover.
    fn holds(self, first: &ModelCall, second: &ModelCall) -> bool {
        let inputs = [first, second].map(|call| call.usage.count(TokenKind::Input));
        match self {
            Evidence::ResponseId => true,
            Evidence::Parent | Evidence::Child => {
                inputs[0] == inputs[1]
                    || inputs.contains(&0)
                    || first.end_ns.abs_diff(second.end_ns) < SAME_END_NS
            }
            Evidence::Trace => are_alike(first, second),
            Evidence::Resource => {
                are_alike(first, second) && (inputs[0] > 0 || provider(first) == provider(second))
            }
        }
    }
}

/// Whether two descriptions may be of the same model call: their output tokens and cache tokens
/// agree, where both report them. The output may differ by one, since OpenLLMetry can count one
/// token too many. The model's name is compared only if an output count is missing, because
/// libraries differ in what they call the model.
fn are_alike(first: &ModelCall, second: &ModelCall) -> bool {
    let both =
        |kind: TokenKind| first.usage.tokens[kind as usize].zip(second.usage.tokens[kind as usize]);
    let models =
        [first, second].map(|call| call.labels.get(ModelLabel::REQUEST_MODEL).unwrap_or_default());
    let is_same_cache = |kind| both(kind).is_none_or(|(first, second)| first == second);
    let is_same_response = match both(TokenKind::Output) {
        Some((first @ 1.., second @ 1..)) => first.abs_diff(second) <= 1,
        _ => models[0].contains(models[1]) || models[1].contains(models[0]),
    };
    is_same_response && is_same_cache(TokenKind::CacheRead) && is_same_cache(TokenKind::CacheWrite)
}

/// The provider of a call, without the name of the API that the AI SDK appends, as in
/// `openai.chat`.
fn provider(call: &ModelCall) -> Option<&str> {
    call.labels.get(ModelLabel::PROVIDER)?.split('.').next()
}
