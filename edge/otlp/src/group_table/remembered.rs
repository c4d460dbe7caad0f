//! The groups that the edge has had today or yesterday. The cores have them already, so no limit of
//! a tenant or a service keeps them from coming back after a pause or a restart.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::GroupId;
use xxhash_rust::xxh3::xxh3_64;

/// The memory of one id in a `BTreeSet`, in bytes.
const ID_BYTES: usize = 16;

/// The groups that were active today or yesterday, which the limits of tenants and services do not
/// keep from coming back. Only the lower 64 bits of each id are stored.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RememberedGroups {
    /// The current day, counted from 1970.
    day: i64,
    today: BTreeSet<u64>,
    yesterday: BTreeSet<u64>,
    /// The number of today's ids that each tenant has added since the edge started.
    added: BTreeMap<u32, usize>,
}

impl RememberedGroups {
    pub(super) fn has(&self, id: GroupId) -> bool {
        [&self.today, &self.yesterday].iter().any(|ids| ids.contains(&(id.0 as u64)))
    }

    /// Remembers a group as active today. At `max_bytes` its id replaces one of yesterday's, or is
    /// dropped if none is left. If tenants share the edge, each may have only as many of today's
    /// ids as still fit.
    pub(super) fn add(&mut self, id: GroupId, tenant: u32, is_shared: bool, max_bytes: usize) {
        let own = self.added.get(&tenant).copied().unwrap_or(0);
        if is_shared && (self.today.len() + own) * ID_BYTES >= max_bytes {
            return;
        }
        if self.bytes() >= max_bytes && self.yesterday.pop_first().is_none() {
            return;
        }
        self.yesterday.remove(&(id.0 as u64));
        if self.today.insert(id.0 as u64) {
            self.added.insert(tenant, own + 1);
        }
    }

    pub(super) fn set_day(&mut self, day: i64) {
        if std::mem::replace(&mut self.day, day) != day {
            self.yesterday = std::mem::take(&mut self.today);
            self.added.clear();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        (self.today.len() + self.yesterday.len()) * ID_BYTES
    }

    /// Encodes the remembered ids as a list of 64-bit numbers: the day, the number of yesterday's
    /// ids, yesterday's ids, today's ids followed by the `active` ones, and a checksum.
    pub(super) fn encode(&self, active: impl Iterator<Item = GroupId>) -> Vec<u8> {
        let head = [self.day as u64, self.yesterday.len() as u64];
        let ids = self.yesterday.iter().chain(&self.today).copied();
        let numbers = head.into_iter().chain(ids).chain(active.map(|id| id.0 as u64));
        let mut encoded: Vec<_> = numbers.flat_map(u64::to_le_bytes).collect();
        encoded.extend(xxh3_64(&encoded).to_le_bytes());
        encoded
    }

    pub(super) fn decode(encoded: &[u8]) -> Option<Self> {
        let (numbers, _) = encoded
            .split_last_chunk()
            .filter(|(numbers, checksum)| xxh3_64(numbers).to_le_bytes() == **checksum)?;
        let mut numbers = numbers.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let day = numbers.next()? as i64;
        let yesterday_len = numbers.next()? as usize;
        let yesterday = numbers.by_ref().take(yesterday_len).collect();
        Some(RememberedGroups { day, yesterday, today: numbers.collect(), added: BTreeMap::new() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_tenant_leaves_capacity_for_the_groups_of_another() {
        let mut groups = RememberedGroups::default();
        for id in 0..=1000 {
            groups.add(GroupId(id.into()), id / 1000, true, 100 * ID_BYTES);
        }
        assert!(groups.has(GroupId(1000)));
    }
}
