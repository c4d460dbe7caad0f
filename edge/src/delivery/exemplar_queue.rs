//! The exemplars that wait for their shards. They are only kept in memory, through an outage too.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use tributary_model::{ExemplarsByGroup, decode_exemplars, encode_exemplars};
use tributary_proto::ShardId;

use crate::delivery::bundles::MAX_PAYLOAD_BYTES;

/// The maximum memory of all waiting exemplars, in bytes. It holds about 500,000, or five hours of
/// 1,000 label sets. Beyond it, the oldest exemplars of the shard with the longest queue are
/// dropped.
const MAX_BYTES: usize = 32 << 20;
/// The memory that a payload takes in addition to its own length, in bytes.
const ENTRY_BYTES: usize = 64;

#[derive(Default)]
pub(crate) struct ExemplarQueue(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    by_shard: BTreeMap<ShardId, VecDeque<Box<[u8]>>>,
    bytes: usize,
}

impl ExemplarQueue {
    /// Adds encoded exemplars. Returns how many were dropped for lack of memory.
    pub(crate) fn push(&self, shard: ShardId, payload: Vec<u8>) -> u64 {
        let mut waiting = self.0.lock();
        waiting.bytes += payload.len() + ENTRY_BYTES;
        waiting.by_shard.entry(shard).or_default().push_back(payload.into());
        let mut dropped = 0;
        while waiting.bytes > MAX_BYTES
            && let Some(shard) = waiting.longest_queue()
            && let Some(oldest) = waiting.pop_within(shard, usize::MAX)
        {
            let groups = decoded(&oldest).into_values().flat_map(BTreeMap::into_values);
            dropped += groups.map(|exemplars| exemplars.len() as u64).sum::<u64>();
        }
        dropped
    }

    /// Removes the oldest exemplars of a shard, and returns them as the payload of one message.
    pub(crate) fn take(&self, shard: ShardId) -> Option<Bytes> {
        let mut waiting = self.0.lock();
        let mut payloads = vec![waiting.pop_within(shard, usize::MAX)?];
        let mut space = MAX_PAYLOAD_BYTES.saturating_sub(payloads[0].len());
        while let Some(payload) = waiting.pop_within(shard, space) {
            space -= payload.len();
            payloads.push(payload);
        }
        drop(waiting);
        if payloads.len() == 1 {
            return payloads.pop().map(Bytes::from);
        }
        let mut merged = ExemplarsByGroup::new();
        for (tenant, groups) in payloads.iter().flat_map(|payload| decoded(payload)) {
            let merged_groups = merged.entry(tenant).or_default();
            for (id, exemplars) in groups {
                merged_groups.entry(id).or_default().merge(&exemplars);
            }
        }
        Some(encode_exemplars(&merged).into())
    }

    pub(crate) fn has_any(&self, shard: ShardId) -> bool {
        self.0.lock().by_shard.get(&shard).is_some_and(|payloads| !payloads.is_empty())
    }
}

impl Waiting {
    fn longest_queue(&self) -> Option<ShardId> {
        self.by_shard.iter().max_by_key(|(_, payloads)| payloads.len()).map(|(shard, _)| *shard)
    }

    /// Removes the oldest payload of a shard, unless it has more than `max_bytes`.
    fn pop_within(&mut self, shard: ShardId, max_bytes: usize) -> Option<Box<[u8]>> {
        let payloads = self.by_shard.get_mut(&shard)?;
        if payloads.front()?.len() > max_bytes {
            return None;
        }
        let oldest = payloads.pop_front()?;
        self.bytes -= oldest.len() + ENTRY_BYTES;
        Some(oldest)
    }
}

fn decoded(payload: &[u8]) -> ExemplarsByGroup {
    decode_exemplars(payload).expect("the edge has encoded it")
}

#[cfg(test)]
mod tests {
    use tributary_model::{Exemplar, Exemplars, GroupId, SpanIds, Tenant};
    use tributary_time::Timestamp;

    use super::*;

    const GROUPS: u128 = 1000;

    fn payload_for_minute(minute: i64) -> Vec<u8> {
        let mut exemplars = Exemplars::default();
        let ids = SpanIds { trace: [1; 16], span: [1; 8] };
        exemplars.add(Exemplar { duration_ns: 5, end: Timestamp::from_secs(minute * 60), ids });
        let groups = (0..GROUPS).map(|id| (GroupId(id), exemplars.clone()));
        encode_exemplars(&[(Tenant::default(), groups.collect())].into())
    }

    #[test]
    fn an_outage_keeps_the_latest_exemplars_and_counts_the_others() {
        let queue = ExemplarQueue::default();
        let shard = ShardId(1);
        let dropped: u64 =
            (0..800).map(|minute| queue.push(shard, payload_for_minute(minute))).sum();
        let dropped = dropped + queue.push(ShardId(2), payload_for_minute(0));
        assert!(queue.has_any(ShardId(2)), "a stuck shard takes nothing from the others");
        let mut minutes = Vec::new();
        while let Some(payload) = queue.take(shard) {
            assert!(payload.len() <= MAX_PAYLOAD_BYTES);
            let exemplars = &decoded(&payload)[&Tenant::default()][&GroupId(7)];
            minutes.extend(exemplars.iter().map(|(_, exemplar)| exemplar.end.as_secs() / 60));
        }
        assert!(dropped > 0 && !queue.has_any(shard));
        assert_eq!(minutes, (dropped as i64 / GROUPS as i64..800).collect::<Vec<_>>());
    }
}
