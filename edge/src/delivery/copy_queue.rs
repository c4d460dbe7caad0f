//! The messages of an edge that wait for its local copy (decision 0112).
//!
//! The edge never waits for the copy. If the queue is full, its oldest messages are dropped.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tributary_proto::ProducerMessage;
use tributary_runtime::Counter;

/// The maximum memory of all waiting messages, in bytes.
const MAX_BYTES: usize = 32 << 20;
/// The memory that a message takes in addition to its payload, in bytes.
const ENTRY_BYTES: usize = 128;

#[derive(Debug, Default)]
pub struct CopyQueue {
    waiting: Mutex<Waiting>,
    filled: Notify,
    needs_labels: AtomicBool,
    dropped: Counter,
}

#[derive(Debug, Default)]
struct Waiting {
    messages: VecDeque<ProducerMessage>,
    bytes: usize,
}

impl CopyQueue {
    /// Removes and returns up to `limit` of the oldest messages. They may be for any shard, and
    /// from several producers. A watermark follows all batches that it covers.
    pub fn take(&self, limit: usize) -> Vec<ProducerMessage> {
        let mut waiting = self.waiting.lock();
        std::iter::from_fn(|| waiting.pop()).take(limit).collect()
    }

    /// Waits until messages were added since the last call.
    pub async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Makes the edge's next flush send the labels of each series again, instead of only its id.
    /// The local copy gets the same batches as the cores, so they receive the labels too.
    pub fn ask_for_labels(&self) {
        self.needs_labels.store(true, Ordering::Relaxed);
    }

    /// The number of messages that were dropped.
    pub fn dropped(&self) -> u64 {
        self.dropped.get()
    }

    pub(crate) fn take_need_for_labels(&self) -> bool {
        self.needs_labels.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn push(&self, message: ProducerMessage) {
        let mut waiting = self.waiting.lock();
        waiting.bytes += message.payload_bytes() + ENTRY_BYTES;
        waiting.messages.push_back(message);
        while waiting.bytes > MAX_BYTES && waiting.pop().is_some() {
            self.dropped.add(1);
        }
        self.filled.notify_one();
    }
}

impl Waiting {
    fn pop(&mut self) -> Option<ProducerMessage> {
        self.messages
            .pop_front()
            .inspect(|oldest| self.bytes -= oldest.payload_bytes() + ENTRY_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use tributary_proto::{BootId, EdgeId, ProducerId};

    use super::*;

    #[test]
    fn copy_that_takes_nothing_costs_a_fixed_amount_of_memory() {
        let queue = CopyQueue::default();
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) };
        for number in 0..40 {
            queue.push(ProducerMessage::Exemplars {
                producer,
                payload: vec![number; 1 << 20].into(),
            });
        }
        let [ProducerMessage::Exemplars { payload, .. }] = &queue.take(1)[..] else { panic!() };
        assert_eq!((payload[0], queue.dropped(), queue.take(99).len()), (9, 9, 30));
    }
}
