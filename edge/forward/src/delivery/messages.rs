//! Turns the entries of a round into the messages for a destination. No IO.
//!
//! A request that fits into one message becomes one, and if no setting changes it, its bytes are
//! sent as they arrived. Any other is edited in pieces. A piece that outgrows a message is halved,
//! so no step needs more memory than a message, however much the edits add.

use bytes::Bytes;
use tributary_model::Signal;
use tributary_otlp::{count_items, is_well_formed};

use super::reading::Input;
use super::step::{Items, Step};
use crate::destination::{Compression, Destination, Export};
use crate::entry::Entry;
use crate::message::editor::EditError;
use crate::message::gzip;
use crate::message::pieces::Pieces;
use crate::queue::{Bookmark, Plan};

/// The size limit of one round of sending, in bytes. Once its messages have reached this size, no
/// further message is added.
const ROUND_BYTES: usize = 2 << 20;
/// The maximum size to which edits may grow one request, in bytes. It limits the work that a
/// hostile request causes.
const MAX_EDITED_BYTES: usize = 96 << 20;
/// The maximum size of a resource with its scope, in bytes, if a request is split for a destination
/// with edits. Each piece repeats them, so they are edited again for each.
const MAX_EDITED_COMMON_BYTES: usize = 4 << 20;

/// A builder that turns queue entries into the messages of one round of sending.
struct Messages<'a> {
    destination: &'a Destination,
    steps: Vec<Step>,
    bytes: usize,
}

/// A message after its edits, before compression.
#[derive(Default)]
struct Draft {
    request: Vec<u8>,
    items: Items,
}

/// Why a request, or a piece of one, cannot be turned into a single message.
enum Unfit {
    TooLarge,
    Malformed(String),
}

/// The maximum memory of one round's messages for this destination, in bytes.
pub(super) fn max_bytes(destination: &Destination) -> usize {
    ROUND_BYTES + destination.message_bytes
}

/// Turns the queue entries in `input` into messages for a destination, as many as fit into one
/// round. Each step has one message, and the counts of its kept and dropped items.
pub(super) fn prepare(destination: &Destination, plan: &Plan, input: &Input) -> Vec<Step> {
    let mut messages = Messages { destination, steps: Vec::new(), bytes: 0 };
    let end = Bookmark::at(input.end);
    if plan.may_join
        && let Some(joined) = input.joined()
        && (destination.exporter.rejects_malformed() || is_well_formed(joined.signal, &joined.body))
        && let Some(step) = messages.in_one_message(&joined, end)
    {
        return vec![Step { is_joined: true, ..step }];
    }
    for (index, entry) in &input.entries {
        let start = if *index == plan.start.index { plan.start } else { Bookmark::at(*index) };
        if messages.bytes >= ROUND_BYTES || !messages.add_entry(entry, start) {
            return messages.steps;
        }
    }
    messages.push(Step::new(None, Items::default(), end));
    messages.steps
}

impl Messages<'_> {
    /// Turns a queue entry into messages, beginning at the position `at`, and adds them to the
    /// round. Returns `true` if the entry is finished, and `false` if it needs another round.
    fn add_entry(&mut self, entry: &Entry, mut at: Bookmark) -> bool {
        let end = Bookmark::at(at.index.next());
        if at.offset == 0
            && let Some(step) = self.in_one_message(entry, end)
        {
            self.push(step);
            return true;
        }
        let mut draft = Draft::default();
        let result = self.add_pieces(entry, &mut at, &mut draft);
        let rest = u64::from(entry.items).saturating_sub(at.items);
        let is_done = result != Ok(false);
        if is_done {
            let unfit = match result {
                Ok(_) => Unfit::TooLarge,
                Err(failure) => Unfit::Malformed(failure),
            };
            draft.items.add(unfit.dropped_items(rest));
        }
        self.push(self.finish(entry, draft, if is_done { end } else { at }));
        is_done
    }

    fn in_one_message(&self, entry: &Entry, end: Bookmark) -> Option<Step> {
        let Destination { edits, message_bytes, .. } = self.destination;
        if entry.plain_bytes as usize > *message_bytes {
            return None;
        }
        let items = u64::from(entry.items);
        let may_send_unchanged =
            self.is_gzip(entry) == entry.is_gzip && entry.body.len() <= *message_bytes;
        let unchanged = || {
            let message = self.export(entry, entry.body.clone());
            Step::new(Some(message), Items { kept: items, ..Items::default() }, end)
        };
        if may_send_unchanged && edits.is_empty() {
            return Some(unchanged());
        }
        let plain = entry.plain().ok()?;
        if edits.is_empty() {
            let items = Items { kept: items, ..Items::default() };
            if plain.len() > self.limit_bytes(entry) {
                return None;
            }
            return Some(Step::new(Some(self.compress(entry, plain)), items, end));
        }
        let draft = self.edit(entry.signal, &plain, items, *message_bytes).ok()?;
        if may_send_unchanged && draft.request == plain[..] {
            return Some(unchanged());
        }
        if draft.request.len() > self.limit_bytes(entry) {
            return None;
        }
        Some(self.finish(entry, draft, end))
    }

    /// Splits an entry's request into pieces from `at` on, applies the destination's edits to each,
    /// and collects them in `draft` until that is large enough for a message. Returns `false` if
    /// the round is full before the last piece.
    fn add_pieces(
        &mut self,
        entry: &Entry,
        at: &mut Bookmark,
        draft: &mut Draft,
    ) -> Result<bool, String> {
        let has_edits = !self.destination.edits.is_empty();
        let limit_bytes = self.limit_bytes(entry);
        if at.offset == 0 {
            at.piece_bytes = if has_edits { limit_bytes / 2 } else { limit_bytes };
        }
        let common_bytes =
            (limit_bytes / 2).max(if has_edits { MAX_EDITED_COMMON_BYTES } else { 0 });
        let plain = entry.plain().map_err(text)?;
        let mut pieces = Pieces::new(&plain, at.offset, common_bytes).map_err(text)?;
        while !pieces.is_at_end() && (!has_edits || at.edited_bytes <= MAX_EDITED_BYTES) {
            if self.bytes + draft.request.len() >= ROUND_BYTES {
                return Ok(false);
            }
            let before = pieces.clone();
            let Some(piece) = pieces.take(at.piece_bytes.min(limit_bytes)).map_err(text)? else {
                break;
            };
            let piece_bytes = piece.request.len();
            let items = count_items(entry.signal, &piece.request)?;
            let (edited, work_bytes) = match self.edit_piece(entry, piece.request, items) {
                Ok(edited) => {
                    let bytes = edited.request.len();
                    if bytes <= limit_bytes / 4 {
                        at.piece_bytes = at.piece_bytes.max(2 * piece_bytes);
                    }
                    (edited, bytes)
                }
                Err(_) if !piece.is_one_item => {
                    at.piece_bytes = piece_bytes / 2;
                    pieces = before;
                    continue;
                }
                Err(unfit) => {
                    let bytes = if matches!(unfit, Unfit::TooLarge) { limit_bytes } else { 0 };
                    (Draft { request: Vec::new(), items: unfit.dropped_items(items) }, bytes)
                }
            };
            if draft.request.len() + edited.request.len() > limit_bytes {
                self.push(self.finish(entry, std::mem::take(draft), *at));
            }
            draft.append(edited);
            at.offset = pieces.offset();
            at.items += items;
            at.edited_bytes += work_bytes.max(piece_bytes);
            // Profiles cannot be joined, because they refer to a dictionary by position.
            if draft.request.len() > limit_bytes / 4 || entry.signal == Signal::Profiles {
                self.push(self.finish(entry, std::mem::take(draft), *at));
            }
        }
        Ok(true)
    }

    fn edit_piece(&self, entry: &Entry, piece: Vec<u8>, items: u64) -> Result<Draft, Unfit> {
        let limit_bytes = self.limit_bytes(entry);
        if !self.destination.edits.is_empty() {
            return self.edit(entry.signal, &piece, items, limit_bytes);
        }
        if piece.len() > limit_bytes {
            return Err(Unfit::TooLarge);
        }
        Ok(Draft { request: piece, items: Items { kept: items, ..Items::default() } })
    }

    fn edit(
        &self,
        signal: Signal,
        request: &[u8],
        items: u64,
        max_bytes: usize,
    ) -> Result<Draft, Unfit> {
        let edited = self.destination.edits.apply(signal, request, max_bytes)?;
        let kept = count_items(signal, &edited.request).map_err(Unfit::Malformed)?;
        let items = Items {
            kept,
            filtered: items.saturating_sub(kept + edited.failed),
            edit_failed: edited.failed,
            failure: edited.failure.map(text).unwrap_or_default(),
            ..Items::default()
        };
        Ok(Draft { request: edited.request, items })
    }

    fn finish(&self, entry: &Entry, draft: Draft, next: Bookmark) -> Step {
        let Draft { mut request, items } = draft;
        request.shrink_to_fit();
        let message = (items.kept > 0).then(|| self.compress(entry, request.into()));
        Step::new(message, items, next)
    }

    fn compress(&self, entry: &Entry, plain: Bytes) -> Export {
        self.export(entry, if self.is_gzip(entry) { gzip(&plain).into() } else { plain })
    }

    fn export(&self, entry: &Entry, body: Bytes) -> Export {
        let is_gzip = self.is_gzip(entry);
        Export { signal: entry.signal, tenant: entry.tenant.clone(), body, is_gzip }
    }

    fn push(&mut self, step: Step) {
        self.bytes += step.bytes();
        self.steps.push(step);
    }

    /// Whether the messages of an entry are compressed.
    fn is_gzip(&self, entry: &Entry) -> bool {
        match self.destination.compression {
            Compression::AsReceived => entry.is_gzip,
            Compression::Gzip => true,
            Compression::None => false,
        }
    }

    /// The maximum size of a message before compression, in bytes. With gzip it is lower, since
    /// gzip makes random bytes a little longer.
    fn limit_bytes(&self, entry: &Entry) -> usize {
        let bytes = self.destination.message_bytes;
        if self.is_gzip(entry) { bytes - bytes / 8 } else { bytes }
    }
}

impl Draft {
    fn append(&mut self, other: Draft) {
        if self.request.is_empty() {
            self.request = other.request;
        } else {
            self.request.extend_from_slice(&other.request);
        }
        self.items.add(other.items);
    }
}

impl Unfit {
    /// Returns counts in which `items` items are dropped for this reason.
    fn dropped_items(self, items: u64) -> Items {
        match self {
            Unfit::TooLarge => Items { too_large: items, ..Items::default() },
            Unfit::Malformed(failure) => Items { malformed: items, failure, ..Items::default() },
        }
    }
}

impl From<EditError> for Unfit {
    fn from(error: EditError) -> Self {
        match error {
            EditError::TooLarge => Unfit::TooLarge,
            EditError::Malformed(_) => Unfit::Malformed(error.to_string()),
        }
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// Prepares all rounds of an entry, and checks the size of each message and the sum of the items.
#[cfg(feature = "fuzzing")]
pub(crate) fn check_rounds(destination: &Destination, entry: Entry) {
    use tributary_wal::Index;

    let items = u64::from(entry.items);
    let input = Input { entries: vec![(Index(0), entry)], end: Index(1) };
    let mut plan =
        Plan { start: Bookmark::default(), end: input.end, is_new: true, may_join: true };
    let mut settled = 0;
    while plan.start.index < plan.end {
        for step in prepare(destination, &plan, &input) {
            assert!(step.message.is_none_or(|sent| sent.body.len() <= destination.message_bytes));
            settled += step.items.total();
            plan.start = step.next;
        }
    }
    assert_eq!(settled, items, "each item is sent or counted as dropped, once");
}
