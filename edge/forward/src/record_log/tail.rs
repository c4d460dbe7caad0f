//! The latest records of a log, in memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use tributary_runtime::Gauge;
use tributary_wal::Index;

/// How long records stay in memory. It is short, so that the memory goes to the logs that are being
/// written.
const KEEP_FOR: Duration = Duration::from_secs(1);
/// The memory of a record beside its content, in bytes.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// The memory budget that several logs share for the in-memory copies of their latest records. The
/// default budget is zero.
#[derive(Default)]
pub(crate) struct TailMemory {
    limit_bytes: u64,
    used_bytes: Gauge,
}

pub(super) struct Tail {
    memory: Arc<TailMemory>,
    writes: VecDeque<Write>,
}

/// The records of one append. They share one allocation, so they are freed together.
struct Write {
    first: Index,
    records: Vec<Bytes>,
    bytes: u64,
    time: Instant,
}

impl TailMemory {
    pub(crate) fn new(limit_bytes: u64) -> Self {
        TailMemory { limit_bytes, used_bytes: Gauge::default() }
    }
}

impl Tail {
    pub(super) fn new(memory: Arc<TailMemory>) -> Self {
        Tail { memory, writes: VecDeque::new() }
    }

    /// Adds the records of one append. If the shared memory is full, this tail evicts its oldest
    /// records, and finally the new ones.
    pub(super) fn add(&mut self, first: Index, records: Vec<Bytes>) {
        let bytes =
            records.iter().map(|record| (record.len() + RECORD_OVERHEAD_BYTES) as u64).sum();
        self.memory.used_bytes.add(bytes);
        self.writes.push_back(Write { first, records, bytes, time: Instant::now() });
        self.remove_while(|_, memory| memory.used_bytes.get() > memory.limit_bytes);
    }

    pub(super) fn expire(&mut self) {
        self.remove_while(|oldest, _| oldest.time.elapsed() >= KEEP_FOR);
    }

    pub(super) fn get(&self, index: Index) -> Option<Bytes> {
        let later = self.writes.partition_point(|write| write.first <= index);
        let write = &self.writes[later.checked_sub(1)?];
        write.records.get((index.0 - write.first.0) as usize).cloned()
    }

    fn remove_while(&mut self, is_due: impl Fn(&Write, &TailMemory) -> bool) {
        while let Some(oldest) = self.writes.front()
            && is_due(oldest, &self.memory)
        {
            self.memory.used_bytes.sub(oldest.bytes);
            self.writes.pop_front();
        }
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.remove_while(|_, _| true);
    }
}
