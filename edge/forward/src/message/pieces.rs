//! Divides a request into smaller requests, one at a time.

use std::ops::Range;

use bytes::Bytes;
use tributary_otlp::fields::{fields, put_nested};
use tributary_otlp::wire::BrokenWire;

/// The protobuf field numbers that lead from an OTLP request to its items: through the block of a
/// resource, and the block of a scope.
const PATH: [u32; 3] = [1, 2, 2];
/// The maximum size of the key and the length of a field in `PATH`, in bytes.
const FRAME_BYTES: usize = 6;

/// Divides a request into pieces, each of which is a smaller request. A clone is cheap, and keeps
/// the current position.
///
/// A piece has several resources, or several scopes of one resource, or several items of one scope.
/// It repeats the **common fields** above them, such as the resource.
#[derive(Clone)]
pub(crate) struct Pieces<'a> {
    request: &'a [u8],
    max_common_bytes: usize,
    /// The stack of nested messages that are being divided: the request, then the block of the
    /// current resource, then that of the current scope.
    levels: Vec<Level>,
}

pub(crate) struct Piece {
    pub(crate) request: Vec<u8>,
    /// Whether the piece cannot be divided further. Only such a piece can exceed the limit.
    pub(crate) is_one_item: bool,
}

#[derive(Clone)]
struct Level {
    common: Bytes,
    /// The byte range in the request of this message's fields that have not been divided yet.
    rest: Range<usize>,
}

/// The byte ranges in the request of one nested message: the block of a resource, the block of a
/// scope, or an item.
struct Child {
    whole: Range<usize>,
    value: Range<usize>,
}

impl<'a> Pieces<'a> {
    /// Starts dividing a request at the offset `from`, which is 0 or an earlier [`Pieces::offset`].
    /// Items whose common fields have more than `max_common_bytes` are dropped, so that the pieces
    /// are not many times as large as the request.
    pub(crate) fn new(
        request: &'a [u8],
        from: usize,
        max_common_bytes: usize,
    ) -> Result<Self, BrokenWire> {
        let mut pieces = Pieces { request, max_common_bytes, levels: Vec::new() };
        pieces.enter(0..request.len())?;
        while let Some(child) = pieces.next_child()?
            && child.whole.start < from
        {
            pieces.skip_to(child.whole.end);
            if child.whole.end > from && pieces.levels.len() < PATH.len() {
                pieces.enter(child.value)?;
            }
        }
        Ok(pieces)
    }

    /// The offset in the request at which the last piece has ended.
    pub(crate) fn offset(&self) -> usize {
        self.levels.last().map_or(self.request.len(), |level| level.rest.start)
    }

    pub(crate) fn is_at_end(&self) -> bool {
        (0..self.levels.len()).all(|depth| self.children(depth).next().is_none())
    }

    /// Splits off the next piece of the request, which has at most `limit_bytes` unless it is a
    /// single item. Returns `None` at the end of the request.
    pub(crate) fn take(&mut self, limit_bytes: usize) -> Result<Option<Piece>, BrokenWire> {
        while let Some(depth) = self.levels.len().checked_sub(1) {
            let has_items = depth + 1 == PATH.len();
            let mut bytes = self.common_bytes() + depth * FRAME_BYTES;
            let mut count = 0;
            let mut end = self.offset();
            for child in self.children(depth) {
                let Child { whole, .. } = child?;
                if bytes + whole.len() > limit_bytes && (count > 0 || !has_items) {
                    break;
                }
                bytes += whole.len();
                count += 1;
                end = whole.end;
            }
            if count > 0 {
                let mut request = Vec::with_capacity(bytes);
                self.put(&mut request, 0, end)?;
                self.skip_to(end);
                return Ok(Some(Piece { request, is_one_item: has_items && count == 1 }));
            }
            match self.next_child()? {
                Some(child) => {
                    self.skip_to(child.whole.end);
                    self.enter(child.value)?;
                }
                None => self.levels.truncate(depth),
            }
        }
        Ok(None)
    }

    /// Encodes a piece into `out`: the common fields of each nesting level from `depth` on, and the
    /// children of the innermost level up to the offset `end`.
    fn put(&self, out: &mut Vec<u8>, depth: usize, end: usize) -> Result<(), BrokenWire> {
        out.extend_from_slice(&self.levels[depth].common);
        if depth + 1 < self.levels.len() {
            return put_nested(out, PATH[depth], |out| self.put(out, depth + 1, end));
        }
        for child in self.children(depth).flatten().take_while(|child| child.whole.end <= end) {
            out.extend_from_slice(&self.request[child.whole]);
        }
        Ok(())
    }

    /// Descends into the nested message at this byte range, so that its children are divided next.
    /// If its common fields would exceed `max_common_bytes`, the message is skipped, and its items
    /// are dropped.
    fn enter(&mut self, message: Range<usize>) -> Result<(), BrokenWire> {
        let number = PATH[self.levels.len()];
        let free_bytes = self.max_common_bytes - self.common_bytes();
        let mut common = Vec::new();
        for field in fields(&self.request[message.clone()]) {
            let field = field?;
            if !field.is(number) {
                if common.len() + field.whole.len() > free_bytes {
                    return Ok(());
                }
                common.extend_from_slice(field.whole);
            }
        }
        self.levels.push(Level { common: common.into(), rest: message });
        Ok(())
    }

    fn skip_to(&mut self, offset: usize) {
        self.levels.last_mut().expect("a child belongs to a level").rest.start = offset;
    }

    fn common_bytes(&self) -> usize {
        self.levels.iter().map(|level| level.common.len()).sum()
    }

    fn next_child(&self) -> Result<Option<Child>, BrokenWire> {
        let Some(depth) = self.levels.len().checked_sub(1) else { return Ok(None) };
        self.children(depth).next().transpose()
    }

    /// The remaining children of the message at nesting level `depth`: blocks of resources, blocks
    /// of scopes, or items.
    fn children(&self, depth: usize) -> impl Iterator<Item = Result<Child, BrokenWire>> {
        let rest = self.levels[depth].rest.clone();
        let mut end = rest.start;
        fields(&self.request[rest]).filter_map(move |field| {
            let child = field.map(|field| {
                end += field.whole.len();
                let whole = end - field.whole.len()..end;
                let value = end - field.value.len()..end;
                field.is(PATH[depth]).then_some(Child { whole, value })
            });
            child.transpose()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_model::Signal;
    use tributary_otlp::count_items;
    use tributary_otlp::testing::json_to_protobuf;

    use super::*;

    /// A request with 3 resources, 9 scopes and 36 log records, of which some are empty.
    fn request() -> Vec<u8> {
        let record = |length| json!({"severityText": "x".repeat(length)});
        let records = [json!({}), record(5), record(40), json!({})];
        let scope = json!({"scope": {"name": "lib"}, "logRecords": records, "schemaUrl": "s"});
        let block = json!({"resource": {}, "scopeLogs": [scope, scope, scope], "schemaUrl": "r"});
        let request = json!({"resourceLogs": [block, block, block]}).to_string();
        json_to_protobuf(Signal::Logs, request.as_bytes()).unwrap()
    }

    #[test]
    fn each_item_is_in_one_piece_also_if_the_division_begins_again_after_each() {
        let request = request();
        for limit_bytes in 0..request.len() + 1 {
            let mut pieces = Pieces::new(&request, 0, 100).unwrap();
            let mut items = 0;
            while !pieces.is_at_end() {
                let mut resumed = Pieces::new(&request, pieces.offset(), 100).unwrap();
                let piece = pieces.take(limit_bytes).unwrap().unwrap();
                assert_eq!(resumed.take(limit_bytes).unwrap().unwrap().request, piece.request);
                assert!(piece.is_one_item || piece.request.len() <= limit_bytes);
                items += count_items(Signal::Logs, &piece.request).unwrap();
            }
            assert_eq!(items, 36, "{limit_bytes}");
        }
    }

    #[test]
    fn items_with_too_large_common_fields_are_left_out() {
        let request = request();
        assert!(Pieces::new(&request, 0, 10).unwrap().take(60).unwrap().is_none());
    }
}
