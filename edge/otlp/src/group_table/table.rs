//! The entries of the group table: adds them, retires them, and reuses their indexes.

use std::sync::Arc;

use hashbrown::HashTable;
use tributary_model::{Family, Group, GroupId, Tenant};

use super::generation::Generation;
use super::limits::TenantLimits;
use super::remembered::RememberedGroups;
use super::service_counts::{Admission, Candidates, ServiceCounts};
use crate::overflow::{OverflowLevel, overflow_weight};

/// A group's index in this process's tables. It may be reused once the group is retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupIndex(pub u32);

/// A group's number in the journal, unique within one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupNumber(pub u32);

/// The result of looking up a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interned {
    pub slot: GroupIndex,
    pub number: GroupNumber,
    /// True if a limit was reached, so that this group lacks labels of the one that was wanted.
    pub overflowed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) by_id: HashTable<u32>,
    pub(super) entries: Vec<GroupEntry>,
    pub(super) tenants: Vec<Tenant>,
    /// The share of the table that each of `tenants` uses.
    pub(super) usage: Vec<TenantUsage>,
    /// For each of `tenants`, the span counts of label values that a cardinality limit has refused.
    /// A value is admitted once it turns out to be frequent.
    pub(super) candidates: Vec<Candidates>,
    pub(super) tenant_limits: TenantLimits,
    pub(super) services: ServiceCounts,
    pub(super) remembered: RememberedGroups,
    pub(super) free: Vec<u32>,
    pub(super) retired: Vec<RetiredGroups>,
    pub(super) next_number: u32,
    pub(super) encoded_bytes: usize,
}

/// The number and size of a tenant's active groups.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TenantUsage {
    pub(super) groups: usize,
    /// The number of the tenant's overflow groups at each level.
    pub(super) overflow_groups: [usize; OverflowLevel::COUNT],
    /// The number of the tenant's groups in each volatile family.
    pub(super) volatile_groups: [usize; Family::VOLATILE.len()],
    /// The part of `encoded_bytes` that belongs to each volatile family.
    pub(super) volatile_bytes: [usize; Family::VOLATILE.len()],
    pub(super) encoded_bytes: usize,
}

#[derive(Debug)]
pub(super) struct GroupEntry {
    pub(super) id: GroupId,
    /// The id of the group's aggregate, or its own if it has none. An `Option` would take twice the
    /// memory.
    pub(super) aggregate: GroupId,
    /// The encoded [`Group`].
    pub(super) encoded: Box<[u8]>,
    pub(super) tenant: u32,
    pub(super) number: GroupNumber,
    pub(super) state: SlotState,
    admission: Admission,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlotState {
    Active,
    Retired,
    Free,
}

/// Indexes that were retired together, and the generation whose requests may still refer to them.
#[derive(Debug)]
pub(super) struct RetiredGroups {
    pub(super) generation: Generation,
    pub(super) slots: Vec<u32>,
}

impl Table {
    pub(super) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<GroupEntry>()
            + self.by_id.allocation_size()
            + self.encoded_bytes
            + self.services.bytes()
            + self.remembered.bytes()
            + self.candidates.iter().map(Candidates::bytes).sum::<usize>()
    }

    pub(super) fn tenant(&mut self, tenant: &Tenant) -> u32 {
        let found = self.tenants.iter().position(|known| known == tenant);
        let at = found.unwrap_or_else(|| {
            self.tenants.push(tenant.clone());
            self.usage.push(TenantUsage::default());
            self.candidates.push(Candidates::default());
            self.tenants.len() - 1
        });
        at as u32
    }

    pub(super) fn find(&self, id: GroupId) -> Option<u32> {
        let entries = &self.entries;
        self.by_id.find(hash(id), |&slot| entries[slot as usize].id == id).copied()
    }

    pub(super) fn find_or_add(&mut self, tenant: u32, id: GroupId, encoded: &[u8]) -> Interned {
        let slot =
            self.find(id).unwrap_or_else(|| self.add(tenant, id, encoded, Admission::Ordinary));
        self.interned(slot, false)
    }

    pub(super) fn interned(&self, slot: u32, overflowed: bool) -> Interned {
        let number = self.entries[slot as usize].number;
        Interned { slot: GroupIndex(slot), number, overflowed }
    }

    pub(super) fn add(
        &mut self,
        tenant: u32,
        id: GroupId,
        encoded: &[u8],
        admission: Admission,
    ) -> u32 {
        let number = GroupNumber(self.next_number);
        self.next_number = self.next_number.checked_add(1).expect("fewer than 2^32 groups a start");
        let entry = GroupEntry {
            id,
            aggregate: Group::aggregate_id(&self.tenants[tenant as usize], encoded).unwrap_or(id),
            encoded: encoded.into(),
            tenant,
            number,
            state: SlotState::Active,
            admission,
        };
        self.encoded_bytes += encoded.len();
        let slot = match self.free.pop() {
            Some(slot) => {
                self.entries[slot as usize] = entry;
                slot
            }
            None => {
                self.entries.push(entry);
                (self.entries.len() - 1) as u32
            }
        };
        self.index(slot);
        slot
    }

    fn index(&mut self, slot: u32) {
        let entries = &self.entries;
        let entry = &entries[slot as usize];
        let id = entry.id;
        self.usage[entry.tenant as usize].update(entry, |count, by| *count += by);
        self.services.update(entry.tenant, &entry.encoded, entry.admission, 1);
        self.by_id.insert_unique(hash(id), slot, |&slot| hash(entries[slot as usize].id));
    }

    pub(super) fn revive(&mut self, slot: GroupIndex) -> GroupIndex {
        let entry = &mut self.entries[slot.0 as usize];
        if entry.state == SlotState::Active {
            return slot;
        }
        debug_assert_eq!(entry.state, SlotState::Retired, "no request refers to a free slot");
        let id = entry.id;
        if let Some(again) = self.find(id) {
            return GroupIndex(again);
        }
        self.entries[slot.0 as usize].state = SlotState::Active;
        self.index(slot.0);
        slot
    }

    pub(super) fn retire(&mut self, is_used: &mut impl FnMut(GroupIndex) -> bool) -> Vec<u32> {
        let mut slots = Vec::new();
        for slot in 0..self.entries.len() as u32 {
            if self.entries[slot as usize].state == SlotState::Active && !is_used(GroupIndex(slot))
            {
                self.entries[slot as usize].state = SlotState::Retired;
                let entries = &self.entries;
                let entry = &entries[slot as usize];
                let id = entry.id;
                self.usage[entry.tenant as usize].update(entry, |count, by| *count -= by);
                self.services.update(entry.tenant, &entry.encoded, entry.admission, -1);
                if let Ok(found) =
                    self.by_id.find_entry(hash(id), |&slot| entries[slot as usize].id == id)
                {
                    found.remove();
                }
                slots.push(slot);
            }
        }
        slots
    }

    /// Frees the indexes of retired groups to which no request can refer any more. It goes from the
    /// oldest generation on, since a request of an older generation may also refer to indexes that
    /// were retired later.
    pub(super) fn free_retired(&mut self) {
        while let Some(oldest) = self.retired.first()
            && Arc::strong_count(&oldest.generation.0) == 1
        {
            for slot in self.retired.remove(0).slots {
                let entry = &mut self.entries[slot as usize];
                if entry.state == SlotState::Retired {
                    entry.state = SlotState::Free;
                    self.encoded_bytes -= entry.encoded.len();
                    entry.encoded = Box::default();
                    self.free.push(slot);
                }
            }
        }
    }
}

impl TenantUsage {
    /// Updates the tenant's usage for a group that is added or removed. `change` adds an amount to
    /// a counter, or subtracts it.
    fn update(&mut self, entry: &GroupEntry, change: impl Fn(&mut usize, usize)) {
        let encoded = &*entry.encoded;
        change(&mut self.encoded_bytes, encoded.len());
        if let Admission::Overflow(level) = entry.admission {
            change(&mut self.overflow_groups[level as usize], overflow_weight(encoded));
            return;
        }
        change(&mut self.groups, 1);
        if let Some(family) = volatile_family(encoded) {
            change(&mut self.volatile_groups[family], 1);
            change(&mut self.volatile_bytes[family], encoded.len());
        }
    }
}

/// The index of a group's family among the volatile ones.
pub(super) fn volatile_family(encoded: &[u8]) -> Option<usize> {
    let family = Family::from_encoded(encoded)?;
    Family::VOLATILE.iter().position(|volatile| *volatile == family)
}

/// The hash table's hash of a group: the low half of its id, which is already a hash.
fn hash(id: GroupId) -> u64 {
    id.0 as u64
}
