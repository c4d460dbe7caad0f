//! Decides whether a new group gets an entry of its own, or counts in an overflow group.

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Group, GroupId};

use super::table::{Interned, Table, TenantLimits, volatile_family};
use crate::overflow::{OverflowLevel, overflow_group};

/// The reserves of all tenants together are this fraction of the memory for groups, which they can
/// exceed by as much.
const RESERVE_FRACTION: usize = 16;
/// The memory of a group beside its encoding, with two open windows.
const USUAL_GROUP_BYTES: usize = 512;
/// Each volatile family gets at most this fraction of the table. A tenant may have the same
/// fraction of its limit in addition to it.
const VOLATILE_FRACTION: usize = 4;

/// The limits of the table at one moment.
#[derive(Clone, Copy)]
pub(super) struct Capacity {
    pub(super) groups: usize,
    pub(super) bytes: usize,
    pub(super) other_bytes: usize,
}

impl Table {
    pub(super) fn intern(
        &mut self,
        tenant: u32,
        id: GroupId,
        encoded: &[u8],
        capacity: Capacity,
    ) -> Interned {
        match self.find(id) {
            Some(slot) => self.interned(slot, false),
            None if self.has_room(tenant, volatile_family(encoded), capacity) => {
                let slot = self.add(tenant, id, encoded, None);
                self.interned(slot, false)
            }
            None => {
                let slot = self.overflow_slot(tenant, encoded);
                self.interned(slot, true)
            }
        }
    }

    pub(super) fn has_room(
        &self,
        tenant: u32,
        volatile: Option<usize>,
        capacity: Capacity,
    ) -> bool {
        let own = self.usage[tenant as usize];
        let TenantLimits { by_tenant, is_shared } = &self.tenant_limits;
        let used_bytes = self.bytes() + capacity.other_bytes;
        let free = capacity.groups.saturating_sub(self.by_id.len());
        let free_bytes = capacity.bytes.saturating_sub(used_bytes);
        let fits = if *is_shared {
            // All groups count alike for the memory that is not their encoding. So a tenant whose
            // spans fill very many open windows is charged too little, and each tenant has a
            // reserve that nothing can take from it.
            let bytes_of_each = (used_bytes - self.encoded_bytes) / self.by_id.len().max(1);
            let reserve_bytes = capacity.bytes / RESERVE_FRACTION / self.tenants.len();
            free > own.groups
                && (free_bytes > own.encoded_bytes + own.groups * bytes_of_each
                    || reserve_bytes > own.encoded_bytes + own.groups * USUAL_GROUP_BYTES)
        } else {
            free > 0 && free_bytes > 0
        };
        let limit = by_tenant.get(&self.tenants[tenant as usize]).copied().unwrap_or(usize::MAX);
        let Some(family) = volatile else {
            return fits && own.groups - own.volatile_groups.iter().sum::<usize>() < limit;
        };
        let room = capacity.groups.min(capacity.bytes / USUAL_GROUP_BYTES) / VOLATILE_FRACTION;
        let used = self.usage.iter().map(|usage| usage.volatile_groups[family]).sum();
        let own = own.volatile_groups[family];
        fits && own < limit / VOLATILE_FRACTION
            && room.saturating_sub(used) > if *is_shared { own } else { 0 }
    }

    /// Whether the labels of a volatile family may take so many more bytes.
    pub(super) fn has_bytes(
        &self,
        tenant: u32,
        family: usize,
        more: usize,
        capacity: Capacity,
    ) -> bool {
        let used: usize = self.usage.iter().map(|usage| usage.volatile_bytes[family]).sum();
        let own = self.usage[tenant as usize].volatile_bytes[family] + more;
        used + more + if self.tenant_limits.is_shared { own } else { 0 }
            <= capacity.bytes / VOLATILE_FRACTION
    }

    /// Finds or adds the overflow group that stands for an encoded group.
    fn overflow_slot(&mut self, tenant: u32, encoded: &[u8]) -> u32 {
        let group = Group::decode(&mut Reader::new(encoded)).expect("a walker has encoded it");
        let mut overflow = overflow_group(group);
        loop {
            let id = overflow.id(&self.tenants[tenant as usize]);
            if let Some(slot) = self.find(id) {
                return slot;
            }
            let level = OverflowLevel::of(&overflow);
            if self.usage[tenant as usize].overflow_groups[level as usize] < level.limit() {
                let mut w = Writer::new();
                overflow.encode(&mut w);
                return self.add(tenant, id, &w.into_bytes(), Some(level));
            }
            level.give_up(&mut overflow);
        }
    }
}
