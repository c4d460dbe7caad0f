//! Writes the rows of a new run.

use std::collections::BTreeMap;

use tributary_disk::Batch;
use tributary_time::Timestamp;

use super::chunk::ChunkBuilder;
use super::content::Stream;
use super::description::Run;
use super::slice::Slice;

/// The maximum size of a chunk in bytes, unless it has only one entry. A read of a single series
/// copies and checks this much.
const CHUNK_BYTES: usize = 8 << 10;

#[derive(Debug)]
pub(crate) struct RunBuilder {
    pub(crate) run: Run,
    /// The chunks that are not full yet, by stream and start of the slice.
    open: BTreeMap<(Stream, Timestamp), ChunkBuilder>,
}

impl RunBuilder {
    pub(crate) fn new(run: Run) -> Self {
        RunBuilder { run, open: BTreeMap::new() }
    }

    /// Adds an entry to the slice of `stream` that starts at `start`. Its id must be greater
    /// than all others in that slice. Full chunks go to `batch`.
    pub(crate) fn push(
        &mut self,
        batch: &mut Batch,
        stream: Stream,
        start: Timestamp,
        id: u128,
        entry: &[u8],
    ) {
        let chunk = self.open.entry((stream, start)).or_default();
        if chunk.bytes() + entry.len() > CHUNK_BYTES {
            put_chunk(&mut self.run, stream, start, chunk, batch);
        }
        chunk.push(id, entry);
        self.run.first_id = self.run.first_id.min(id);
        self.run.last_id = self.run.last_id.max(id);
        self.run.largest_entry = self.run.largest_entry.max(entry.len() as u64);
        self.run.entries += u64::from(stream == Stream::Values);
    }

    /// Writes the last chunk of each slice that has been begun.
    pub(crate) fn end_slices(&mut self, batch: &mut Batch) {
        for ((stream, start), mut chunk) in std::mem::take(&mut self.open) {
            put_chunk(&mut self.run, stream, start, &mut chunk, batch);
        }
    }
}

fn put_chunk(
    run: &mut Run,
    stream: Stream,
    start: Timestamp,
    chunk: &mut ChunkBuilder,
    batch: &mut Batch,
) {
    let Some(last_id) = chunk.last_id() else { return };
    let key = Slice { run, stream, start }.prefix().u128(last_id).done();
    let value = chunk.seal();
    run.stream_bytes[stream as usize] += value.len() as u64;
    batch.put(run.rows().family(), key, value);
}
