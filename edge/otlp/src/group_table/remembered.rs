//! The groups that the edge has had today or yesterday. The cores have them already, so no limit of
//! a tenant or a service keeps them from coming back after a pause or a restart.

use std::collections::BTreeSet;

use tributary_model::GroupId;
use xxhash_rust::xxh3::xxh3_64;

/// The memory of an id in a set.
const ID_BYTES: usize = 16;

/// The lower halves of the ids of groups, by the last day on which they were active.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RememberedGroups {
    /// The days since 1970.
    day: i64,
    today: BTreeSet<u64>,
    yesterday: BTreeSet<u64>,
}

impl RememberedGroups {
    pub(super) fn has(&self, id: GroupId) -> bool {
        [&self.today, &self.yesterday].iter().any(|ids| ids.contains(&(id.0 as u64)))
    }

    pub(super) fn add(&mut self, id: GroupId, max_bytes: usize) {
        if self.bytes() >= max_bytes && self.yesterday.pop_first().is_none() {
            return;
        }
        self.yesterday.remove(&(id.0 as u64));
        self.today.insert(id.0 as u64);
    }

    pub(super) fn set_day(&mut self, day: i64) {
        if std::mem::replace(&mut self.day, day) != day {
            self.yesterday = std::mem::take(&mut self.today);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        (self.today.len() + self.yesterday.len()) * ID_BYTES
    }

    /// Writes numbers of 8 bytes: the day, the number of yesterday's ids, these ids, those of today
    /// with the `active` ones, and a checksum.
    pub(super) fn encode(&self, active: impl Iterator<Item = GroupId>) -> Vec<u8> {
        let head = [self.day as u64, self.yesterday.len() as u64];
        let ids = self.yesterday.iter().chain(&self.today).copied();
        let numbers = head.into_iter().chain(ids).chain(active.map(|id| id.0 as u64));
        let mut encoded = Vec::from_iter(numbers.flat_map(u64::to_le_bytes));
        encoded.extend(xxh3_64(&encoded).to_le_bytes());
        encoded
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        let (numbers, _) = encoded
            .split_last_chunk()
            .filter(|(numbers, checksum)| xxh3_64(numbers).to_le_bytes() == **checksum)?;
        let mut numbers = numbers.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let day = numbers.next()? as i64;
        let of_yesterday = numbers.next()? as usize;
        let yesterday = numbers.by_ref().take(of_yesterday).collect();
        Some(RememberedGroups { day, yesterday, today: numbers.collect() })
    }
}
