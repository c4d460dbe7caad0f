//! The expected contents of a log of streams, as a plain map, for tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::streams::{
    Index, MetadataKey, Options, Recovered, Result, StreamError, StreamId, StreamOp, StreamReader,
    Streams,
};
use tributary_disk::memory::MemoryDisk;

/// Small segments, so that a short history fills many. The table of five streams still fits.
pub(crate) const SMALL: Options =
    Options { segment_bytes: 2000, max_bytes: 1 << 20, queue_bytes: 1 << 20 };

pub(crate) async fn open(disk: &MemoryDisk) -> Result<(Streams, Recovered)> {
    Streams::open(Arc::new(disk.clone()), "log", SMALL).await
}

pub(crate) fn append(stream: u32, first: u64, records: &[&str]) -> StreamOp {
    let records = records.iter().map(|text| Bytes::copy_from_slice(text.as_bytes())).collect();
    StreamOp::Append { stream: StreamId(stream), first: Index(first), records }
}

pub(crate) fn truncate(stream: u32, from: u64) -> StreamOp {
    StreamOp::Truncate { stream: StreamId(stream), from: Index(from) }
}

pub(crate) fn purge(stream: u32, before: u64) -> StreamOp {
    StreamOp::Purge { stream: StreamId(stream), before: Index(before) }
}

pub(crate) fn restart(stream: u32, next: u64) -> StreamOp {
    StreamOp::Restart { stream: StreamId(stream), next: Index(next) }
}

pub(crate) fn put(stream: u32, key: u8, value: &str) -> StreamOp {
    let value = Bytes::copy_from_slice(value.as_bytes());
    StreamOp::PutMetadata { stream: StreamId(stream), key: MetadataKey(key), value }
}

pub(crate) fn drop_stream(stream: u32) -> StreamOp {
    StreamOp::Drop { stream: StreamId(stream) }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Model(pub(crate) BTreeMap<u32, ModelStream>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ModelStream {
    pub(crate) first: u64,
    pub(crate) records: Vec<Bytes>,
    pub(crate) metadata: BTreeMap<u8, Bytes>,
}

impl ModelStream {
    pub(crate) fn next(&self) -> u64 {
        self.first + self.records.len() as u64
    }
}

impl Model {
    /// Applies one operation. Adds to `steps` the state after each record that the operation
    /// writes.
    pub(crate) fn apply(&mut self, op: &StreamOp, steps: &mut Vec<Model>) -> Result<()> {
        match op {
            StreamOp::Append { stream, first, records } => {
                let new = ModelStream { first: first.0, ..ModelStream::default() };
                let known = self.0.contains_key(&stream.0);
                if known {
                    let next = Index(self.0[&stream.0].next());
                    if next != Index(0) && next != *first {
                        return Err(StreamError::NotNext { stream: *stream, given: *first, next });
                    }
                }
                if records.is_empty() {
                    return Ok(());
                }
                let contents = self.0.entry(stream.0).or_insert(new);
                if contents.next() != first.0 {
                    contents.first = first.0;
                    steps.push(self.clone());
                }
                for record in records {
                    self.0.get_mut(&stream.0).unwrap().records.push(record.clone());
                    steps.push(self.clone());
                }
            }
            StreamOp::Truncate { stream, from } => {
                let Some(contents) = self.0.get_mut(&stream.0) else { return Ok(()) };
                let Some(keep) = from.0.checked_sub(contents.first) else {
                    let given = *from;
                    let first = Index(contents.first);
                    return Err(StreamError::Purged { stream: *stream, given, first });
                };
                contents.records.truncate(keep as usize);
            }
            StreamOp::Purge { stream, before } => {
                let Some(contents) = self.0.get_mut(&stream.0) else { return Ok(()) };
                let before = before.0.clamp(contents.first, contents.next());
                contents.records.drain(..(before - contents.first) as usize);
                contents.first = before;
            }
            StreamOp::Restart { stream, next } => {
                let new = ModelStream { first: next.0, ..ModelStream::default() };
                let contents = self.0.entry(stream.0).or_insert(new);
                if next.0 < contents.first {
                    let given = *next;
                    let first = Index(contents.first);
                    return Err(StreamError::Purged { stream: *stream, given, first });
                }
                contents.records.clear();
                steps.push(self.clone());
                self.0.get_mut(&stream.0).unwrap().first = next.0;
            }
            StreamOp::PutMetadata { stream, key, value } => {
                self.0.entry(stream.0).or_default().metadata.insert(key.0, value.clone());
            }
            StreamOp::Drop { stream } => drop(self.0.remove(&stream.0)),
        }
        steps.push(self.clone());
        Ok(())
    }

    pub(crate) async fn read(reader: &StreamReader, page_bytes: usize) -> Result<Model> {
        let mut model = Model::default();
        for stream in reader.streams() {
            let bounds = reader.bounds(stream).expect("it was listed");
            let mut contents = ModelStream { first: bounds.start.0, ..ModelStream::default() };
            while contents.next() < bounds.end.0 {
                let from = Index(contents.next());
                let page = reader.read(stream, from..bounds.end, page_bytes).await?;
                assert!(!page.is_empty(), "stream {stream}: nothing at {from}");
                for (index, record) in page {
                    assert_eq!(index.0, contents.next(), "stream {stream} has a gap");
                    contents.records.push(record);
                }
            }
            for key in (0..=255).map(MetadataKey) {
                if let Some(value) = reader.metadata(stream, key)? {
                    contents.metadata.insert(key.0, value);
                }
            }
            model.0.insert(stream.0, contents);
        }
        Ok(model)
    }
}

/// The acknowledged state, and the states that are possible instead after batches that failed or
/// were cancelled.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expected {
    pub(crate) acked: Model,
    pub(crate) possible: Vec<Model>,
}

impl Expected {
    /// Writes a batch, and updates the expected state. Returns whether the write succeeded.
    pub(crate) async fn write(&mut self, streams: &mut Streams, ops: &[StreamOp]) -> bool {
        let mut after = self.acked.clone();
        let mut steps = Vec::new();
        let answers: Vec<_> = ops.iter().map(|op| after.apply(op, &mut steps)).collect();
        self.possible.append(&mut steps);
        match streams.write(ops).await {
            Ok(found) => {
                assert_eq!(texts(&found), texts(&answers), "{ops:?}");
                self.acked = after;
                self.possible.clear();
                true
            }
            Err(error) => {
                assert!(error.is_retryable(), "{error}");
                false
            }
        }
    }

    /// Updates the expected state after a cancelled batch: either the whole batch counts, or
    /// nothing of it.
    pub(crate) fn dropped(&mut self, found: Model) -> std::result::Result<(), String> {
        if found != self.acked {
            if self.possible.last() != Some(&found) {
                return Err(format!("found {found:#?}"));
            }
            self.settle(found)?;
        }
        Ok(())
    }

    /// Updates the expected state after a restart: it must be one of the possible states.
    pub(crate) fn settle(&mut self, found: Model) -> std::result::Result<(), String> {
        if found != self.acked && !self.possible.contains(&found) {
            let near = self.possible.last();
            return Err(format!("found {found:?}\nacked {:?}\nor {near:?}", self.acked));
        }
        self.acked = found;
        self.possible.clear();
        Ok(())
    }
}

fn texts(answers: &[Result<()>]) -> Vec<Option<String>> {
    answers.iter().map(|answer| answer.as_ref().err().map(ToString::to_string)).collect()
}
