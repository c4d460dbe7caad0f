//! A request that can be sent again and again as a new one.

use bytes::{Bytes, BytesMut};
use tributary_oracle::Tally;

use super::catalogue::GroupIndex;
use crate::Rng;

/// The size of the prefix of a gRPC message: a flag for compression, and the length.
const GRPC_HEAD_BYTES: usize = 5;

/// An encoded trace request with its gRPC prefix in one buffer, whose ids and times can be
/// rewritten in place.
#[derive(Clone)]
pub struct Request {
    framed: BytesMut,
    marks: Vec<Mark>,
}

/// The offsets of a span's changing fields, and its contribution to the counts.
#[derive(Clone, Copy, Default)]
pub struct Mark {
    pub trace_id: u32,
    pub span_id: u32,
    pub start: u32,
    pub end: u32,
    /// The offset of the parent's id, or 0 if the span has no parent.
    pub parent_id: u32,
    pub event_time: u32,
    pub link: u32,
    pub link_span: u32,
    pub begins_trace: bool,
    pub group: u32,
    pub duration_ns: u64,
    /// The time between the span's end and the request's end.
    pub before_ns: u64,
}

impl Mark {
    pub(super) fn moved(&self, base: u32) -> Self {
        let moved = |at: u32| if at == 0 { 0 } else { at + base };
        Mark {
            trace_id: self.trace_id + base,
            span_id: self.span_id + base,
            start: self.start + base,
            end: self.end + base,
            parent_id: moved(self.parent_id),
            event_time: moved(self.event_time),
            link: moved(self.link),
            link_span: moved(self.link_span),
            ..*self
        }
    }
}

impl Request {
    pub fn new(message: &[u8], marks: &[Mark]) -> Self {
        let mut framed = BytesMut::with_capacity(GRPC_HEAD_BYTES + message.len());
        framed.extend_from_slice(&[0]);
        framed.extend_from_slice(&(message.len() as u32).to_be_bytes());
        framed.extend_from_slice(message);
        let marks = marks.iter().map(|mark| mark.moved(GRPC_HEAD_BYTES as u32)).collect();
        Request { framed, marks }
    }

    pub fn spans(&self) -> usize {
        self.marks.len()
    }

    /// Returns the message without its gRPC header.
    pub fn body(&self) -> &[u8] {
        &self.framed[GRPC_HEAD_BYTES..]
    }

    /// Turns the request into a new one, with ids derived from `number`, and end times up to
    /// `end_ns`.
    pub fn stamp(&mut self, number: u64, end_ns: u64) {
        let mut ids = Rng::scattered(number);
        let mut trace = [0; 16];
        let mut caller = [0; 8];
        for mark in &self.marks {
            if mark.begins_trace {
                trace[..8].copy_from_slice(&ids.next_u64().to_le_bytes());
                trace[8..].copy_from_slice(&ids.next_u64().to_le_bytes());
                caller = ids.next_u64().to_le_bytes();
            }
            let end = end_ns - mark.before_ns;
            let id = ids.next_u64().to_le_bytes();
            write(&mut self.framed, mark.trace_id, trace);
            write(&mut self.framed, mark.span_id, id);
            write(&mut self.framed, mark.start, (end - mark.duration_ns).to_le_bytes());
            write(&mut self.framed, mark.end, end.to_le_bytes());
            if mark.parent_id != 0 {
                write(&mut self.framed, mark.parent_id, caller);
            }
            if mark.event_time != 0 {
                let within = end - mark.duration_ns / 2;
                write(&mut self.framed, mark.event_time, within.to_le_bytes());
            }
            if mark.link != 0 {
                let high = ids.next_u64().to_le_bytes();
                let low = ids.next_u64().to_le_bytes();
                write(&mut self.framed, mark.link, high);
                write(&mut self.framed, mark.link + 8, low);
                write(&mut self.framed, mark.link_span, ids.next_u64().to_le_bytes());
            }
            caller = id;
        }
    }

    /// Returns the group, the duration and the end of each span, in the order of the message.
    pub fn each_span(&self, end_ns: u64) -> impl Iterator<Item = (GroupIndex, u64, u64)> {
        self.marks
            .iter()
            .map(move |mark| (GroupIndex(mark.group), mark.duration_ns, end_ns - mark.before_ns))
    }

    /// Adds the request's spans to a tally, with the times that they have when it is stamped with
    /// `end_ns`.
    pub fn add_to(&self, tally: &mut Tally<GroupIndex>, end_ns: u64) {
        for (group, duration_ns, end_ns) in self.each_span(end_ns) {
            tally.add_span(group, end_ns, duration_ns);
        }
    }

    /// Lends out the request's bytes, with the gRPC prefix, for sending. The request is empty until
    /// [`Request::take_back`] returns them.
    pub fn lend(&mut self) -> Bytes {
        std::mem::take(&mut self.framed).freeze()
    }

    /// Takes back the bytes that [`Request::lend`] gave out. Returns true if that needed no copy,
    /// which requires that nothing else still holds them.
    pub fn take_back(&mut self, framed: Bytes) -> bool {
        match framed.try_into_mut() {
            Ok(bytes) => {
                self.framed = bytes;
                true
            }
            Err(shared) => {
                self.framed = BytesMut::from(&shared[..]);
                false
            }
        }
    }
}

fn write<const N: usize>(bytes: &mut [u8], at: u32, value: [u8; N]) {
    bytes[at as usize..at as usize + N].copy_from_slice(&value);
}
