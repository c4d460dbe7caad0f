//! The table of an edge's active groups.
//!
//! A group is looked up by its id once. Afterwards it is referred to by a [`GroupIndex`], an index
//! into tables, and in the journal by a [`GroupNumber`]. Indexes are reused. Numbers are never
//! reused within a process, so a number in a journal record always means the same group.
//!
//! **Limit.** Once the table or a tenant is full, new groups are counted in
//! [overflow groups](crate::overflow). So the rate, errors and durations of each service stay
//! exact, and only span names and most dimensions are lost. Instances and the addresses of
//! dependencies come and go in any number, so each of these gets at most a quarter of the room.
//! Groups that are no longer used are retired, which makes room again.
//!
//! **Retiring while requests are in progress.** A request that was read before a group was retired
//! may still refer to its index. So the index is not reused until the last request of its
//! [`Generation`] is gone. If such a request names the group, the group becomes active again.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use hashbrown::HashTable;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tributary_model::codec::{Reader, Writer};
use tributary_model::{Family, Group, GroupId, Tenant};

use crate::overflow::{OverflowLevel, overflow_group, overflow_weight};

/// A group's index in this process's tables. It may be reused once the group is retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupIndex(pub u32);

/// A group's number in the journal, unique within one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupNumber(pub u32);

/// Keeps indexes from being reused while a request that refers to them is in progress. A new
/// generation begins whenever groups are retired.
#[derive(Clone, Debug)]
pub struct Generation(Arc<()>);

impl PartialEq for Generation {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Identifies a generation without keeping its indexes from being reused.
#[derive(Clone, Debug)]
pub struct PastGeneration(Weak<()>);

impl Generation {
    pub fn past(&self) -> PastGeneration {
        PastGeneration(Arc::downgrade(&self.0))
    }
}

impl PartialEq<Generation> for PastGeneration {
    fn eq(&self, other: &Generation) -> bool {
        // The weak pointer keeps its address from being reused, so comparing addresses is safe.
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&other.0))
    }
}

/// The result of looking up a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interned {
    pub slot: GroupIndex,
    pub number: GroupNumber,
    /// The table or the tenant was full, so this is an overflow group.
    pub overflowed: bool,
}

/// The reserves of all tenants together are this fraction of the memory for groups, which they can
/// exceed by as much.
const RESERVE_FRACTION: usize = 16;
/// The memory of a group beside its encoding, with two open windows.
const USUAL_GROUP_BYTES: usize = 512;
/// Each volatile family gets at most this fraction of the table. A tenant may have the same
/// fraction of its limit in addition to it.
const VOLATILE_FRACTION: usize = 4;

/// The maximum number of groups that each tenant may have in the table.
#[derive(Clone, Debug, Default)]
pub struct TenantLimits {
    pub by_tenant: BTreeMap<Tenant, usize>,
    /// Whether a tenant may have only as many groups, and bytes of groups, as the table has room
    /// left, so that others find room too.
    pub is_shared: bool,
}

#[derive(Debug)]
pub struct GroupTable {
    limit: usize,
    /// See [`GroupTable::set_memory`].
    limit_bytes: AtomicUsize,
    other_bytes: AtomicUsize,
    table: RwLock<Table>,
    /// The current generation; it changes only under the table's write lock. It has its own lock so
    /// that requests without new groups need not wait for the table.
    generation: Mutex<Generation>,
}

#[derive(Debug)]
struct Table {
    by_id: HashTable<u32>,
    entries: Vec<GroupEntry>,
    tenants: Vec<Tenant>,
    /// The share of the table that each of `tenants` uses.
    usage: Vec<TenantUsage>,
    tenant_limits: TenantLimits,
    free: Vec<u32>,
    retired: Vec<RetiredGroups>,
    next_number: u32,
    encoded_bytes: usize,
}

/// The active groups of a tenant.
#[derive(Clone, Copy, Debug, Default)]
struct TenantUsage {
    groups: usize,
    /// The number of the tenant's overflow groups at each level.
    overflow_groups: [usize; OverflowLevel::COUNT],
    /// The number of the tenant's groups in each volatile family.
    volatile_groups: [usize; Family::VOLATILE.len()],
    /// The part of `encoded_bytes` that each of these families has.
    volatile_bytes: [usize; Family::VOLATILE.len()],
    encoded_bytes: usize,
}

/// The limits of the table at one moment.
#[derive(Clone, Copy)]
struct Capacity {
    groups: usize,
    bytes: usize,
    other_bytes: usize,
}

#[derive(Debug)]
struct GroupEntry {
    id: GroupId,
    /// The id of the group's aggregate, or its own if it has none. An `Option` would take twice the
    /// memory.
    aggregate: GroupId,
    /// The encoded [`Group`].
    encoded: Box<[u8]>,
    tenant: u32,
    number: GroupNumber,
    state: SlotState,
    overflow: Option<OverflowLevel>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SlotState {
    Active,
    Retired,
    Free,
}

/// Indexes that were retired together, and the generation whose requests may still refer to them.
#[derive(Debug)]
struct RetiredGroups {
    generation: Generation,
    slots: Vec<u32>,
}

/// A group in the table.
#[derive(Clone, Copy, Debug)]
pub struct Definition<'a> {
    pub id: GroupId,
    /// The id of the group's aggregate, which is not in the table itself.
    pub aggregate: Option<GroupId>,
    pub number: GroupNumber,
    pub tenant: &'a Tenant,
    /// The tenant's index, which never changes.
    pub tenant_at: u32,
    pub encoded: &'a [u8],
}

impl GroupTable {
    pub fn new(limit: usize) -> Self {
        let table = Table {
            by_id: HashTable::new(),
            entries: Vec::new(),
            tenants: Vec::new(),
            usage: Vec::new(),
            tenant_limits: TenantLimits::default(),
            free: Vec::new(),
            retired: Vec::new(),
            next_number: 0,
            encoded_bytes: 0,
        };
        GroupTable {
            limit,
            limit_bytes: AtomicUsize::new(usize::MAX),
            other_bytes: AtomicUsize::new(0),
            table: RwLock::new(table),
            generation: Mutex::new(Generation(Arc::default())),
        }
    }

    pub fn generation(&self) -> Generation {
        self.generation.lock().clone()
    }

    pub fn read(&self) -> Definitions<'_> {
        Definitions(self.table.read())
    }

    /// Limits the memory of the groups. `other_bytes` is what they take outside the table, in
    /// totals and open windows.
    pub fn set_memory(&self, limit_bytes: usize, other_bytes: usize) {
        self.limit_bytes.store(limit_bytes, Relaxed);
        self.other_bytes.store(other_bytes, Relaxed);
    }

    /// Changes the limits of tenants. They apply only to new groups.
    pub fn set_tenant_limits(&self, limits: TenantLimits) {
        self.table.write().tenant_limits = limits;
    }

    /// The memory that the table uses, in bytes.
    pub fn bytes(&self) -> usize {
        self.table.read().bytes()
    }

    /// The number of active groups.
    pub fn len(&self) -> usize {
        self.table.read().by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Looks up groups of one tenant by id and encoding. Adds those that are missing, up to the
    /// limit.
    pub fn intern<'a>(
        &self,
        tenant: &Tenant,
        wanted: impl Iterator<Item = (GroupId, &'a [u8])>,
        mut found: impl FnMut(usize, Interned),
    ) {
        let mut table = self.table.write();
        let tenant_at = table.tenant(tenant);
        let capacity = self.capacity();
        for (at, (id, encoded)) in wanted.enumerate() {
            found(at, table.intern(tenant_at, id, encoded, capacity));
        }
    }

    /// Looks up groups of a volatile family that belong together, such as the buckets of a
    /// histogram. If there is room for one more, and for the labels of all, those that are missing
    /// are added. Otherwise it returns `None`, and uses no overflow group.
    pub fn intern_together(
        &self,
        tenant: &Tenant,
        wanted: &[(GroupId, Vec<u8>)],
    ) -> Option<Vec<Interned>> {
        let mut table = self.table.write();
        let tenant_at = table.tenant(tenant);
        let missing = wanted.iter().filter(|(id, _)| table.find(*id).is_none());
        let capacity = self.capacity();
        let bytes = missing.map(|(_, encoded)| encoded.len()).sum();
        let family = volatile_family(&wanted.first()?.1)?;
        if bytes > 0
            && !(table.has_room(tenant_at, Some(family), capacity)
                && table.has_bytes(tenant_at, family, bytes, capacity))
        {
            return None;
        }
        Some(
            wanted.iter().map(|(id, encoded)| table.find_or_add(tenant_at, *id, encoded)).collect(),
        )
    }

    /// Looks up groups and adds those that are missing, regardless of the limit. Replaying a
    /// journal uses this, so that each group stays what it was.
    pub fn intern_all<'a>(
        &self,
        tenant: &Tenant,
        wanted: impl Iterator<Item = (GroupId, &'a [u8])>,
        mut found: impl FnMut(usize, Interned),
    ) {
        let mut table = self.table.write();
        let tenant_at = table.tenant(tenant);
        for (at, (id, encoded)) in wanted.enumerate() {
            found(at, table.find_or_add(tenant_at, id, encoded));
        }
    }

    /// Makes the group of a request active again if it was retired meanwhile, and returns its
    /// current index.
    pub fn revive(&self, slot: GroupIndex) -> GroupIndex {
        self.table.write().revive(slot)
    }

    /// Retires all groups that `is_used` returns false for, and returns how many.
    pub fn retire(&self, mut is_used: impl FnMut(GroupIndex) -> bool) -> usize {
        let mut table = self.table.write();
        table.free_retired();
        let slots = table.retire(&mut is_used);
        let retired = slots.len();
        if retired > 0 {
            let generation =
                std::mem::replace(&mut *self.generation.lock(), Generation(Arc::default()));
            table.retired.push(RetiredGroups { generation, slots });
        }
        retired
    }

    fn capacity(&self) -> Capacity {
        Capacity {
            groups: self.limit,
            bytes: self.limit_bytes.load(Relaxed),
            other_bytes: self.other_bytes.load(Relaxed),
        }
    }
}

/// Read access to the table. Writers wait while it is held.
pub struct Definitions<'a>(RwLockReadGuard<'a, Table>);

impl Definitions<'_> {
    pub fn get(&self, slot: GroupIndex) -> Definition<'_> {
        let &GroupEntry { id, aggregate, number, tenant: tenant_at, ref encoded, .. } =
            &self.0.entries[slot.0 as usize];
        let tenant = &self.0.tenants[tenant_at as usize];
        let aggregate = (aggregate != id).then_some(aggregate);
        Definition { id, aggregate, number, tenant, tenant_at, encoded }
    }

    /// All tenants. They are never removed.
    pub fn tenants(&self) -> &[Tenant] {
        &self.0.tenants
    }

    /// The index of an active group.
    pub fn find(&self, id: GroupId) -> Option<GroupIndex> {
        self.0.find(id).map(GroupIndex)
    }

    /// The number that the next new group gets. All existing groups have lower numbers.
    pub fn next_number(&self) -> GroupNumber {
        GroupNumber(self.0.next_number)
    }

    /// The length of the table: one more than the highest index.
    pub fn slots(&self) -> usize {
        self.0.entries.len()
    }

    pub fn is_known(&self, slot: GroupIndex) -> bool {
        self.0.entries.get(slot.0 as usize).is_some_and(|entry| entry.state == SlotState::Active)
    }
}

impl Table {
    fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<GroupEntry>()
            + self.by_id.allocation_size()
            + self.encoded_bytes
    }

    fn tenant(&mut self, tenant: &Tenant) -> u32 {
        let found = self.tenants.iter().position(|known| known == tenant);
        let at = found.unwrap_or_else(|| {
            self.tenants.push(tenant.clone());
            self.usage.push(TenantUsage::default());
            self.tenants.len() - 1
        });
        at as u32
    }

    fn find(&self, id: GroupId) -> Option<u32> {
        let entries = &self.entries;
        self.by_id.find(hash(id), |&slot| entries[slot as usize].id == id).copied()
    }

    fn intern(&mut self, tenant: u32, id: GroupId, encoded: &[u8], capacity: Capacity) -> Interned {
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

    fn find_or_add(&mut self, tenant: u32, id: GroupId, encoded: &[u8]) -> Interned {
        let slot = self.find(id).unwrap_or_else(|| self.add(tenant, id, encoded, None));
        self.interned(slot, false)
    }

    fn has_room(&self, tenant: u32, volatile: Option<usize>, capacity: Capacity) -> bool {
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
    fn has_bytes(&self, tenant: u32, family: usize, more: usize, capacity: Capacity) -> bool {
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

    fn interned(&self, slot: u32, overflowed: bool) -> Interned {
        let number = self.entries[slot as usize].number;
        Interned { slot: GroupIndex(slot), number, overflowed }
    }

    fn add(
        &mut self,
        tenant: u32,
        id: GroupId,
        encoded: &[u8],
        overflow: Option<OverflowLevel>,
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
            overflow,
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
        self.by_id.insert_unique(hash(id), slot, |&slot| hash(entries[slot as usize].id));
    }

    fn revive(&mut self, slot: GroupIndex) -> GroupIndex {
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

    fn retire(&mut self, is_used: &mut impl FnMut(GroupIndex) -> bool) -> Vec<u32> {
        let mut slots = Vec::new();
        for slot in 0..self.entries.len() as u32 {
            if self.entries[slot as usize].state == SlotState::Active && !is_used(GroupIndex(slot))
            {
                self.entries[slot as usize].state = SlotState::Retired;
                let entries = &self.entries;
                let entry = &entries[slot as usize];
                let id = entry.id;
                self.usage[entry.tenant as usize].update(entry, |count, by| *count -= by);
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

    /// Oldest generation first: a request of an older generation may also refer to indexes that
    /// were retired later.
    fn free_retired(&mut self) {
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
    /// Adds a group to the counts that it belongs to, or removes it from them.
    fn update(&mut self, entry: &GroupEntry, change: impl Fn(&mut usize, usize)) {
        let encoded = &*entry.encoded;
        change(&mut self.encoded_bytes, encoded.len());
        if let Some(level) = entry.overflow {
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
fn volatile_family(encoded: &[u8]) -> Option<usize> {
    let family = Family::of_encoded(encoded)?;
    Family::VOLATILE.iter().position(|volatile| *volatile == family)
}

/// The id is already a hash.
fn hash(id: GroupId) -> u64 {
    id.0 as u64
}

#[cfg(test)]
mod tests {
    use tributary_model::{Labels, PEER, PEER_KIND};

    use super::*;

    fn intern(groups: &GroupTable, name: &str) -> Interned {
        intern_of(groups, "default", Group { span_name: name.into(), ..Group::default() })
    }

    fn intern_of(groups: &GroupTable, tenant: &str, group: Group) -> Interned {
        let tenant = Tenant::new(tenant).unwrap();
        let mut w = Writer::new();
        group.encode(&mut w);
        let encoded = w.into_bytes();
        let mut interned = None;
        groups.intern(&tenant, [(group.id(&tenant), &encoded[..])].into_iter(), |_, found| {
            interned = Some(found);
        });
        interned.expect("one was asked for")
    }

    #[test]
    fn active_group_keeps_its_index() {
        let groups = GroupTable::new(10);
        let a = intern(&groups, "a");
        let b = intern(&groups, "b");
        assert_ne!(a.slot, b.slot);
        assert_eq!(intern(&groups, "a"), a);
        let definitions = groups.read();
        assert_eq!(definitions.get(a.slot).number, a.number);
        assert_eq!(definitions.find(definitions.get(b.slot).id), Some(b.slot));
        assert!(b.number < definitions.next_number());
        assert!(definitions.is_known(b.slot));
    }

    #[test]
    fn new_groups_beyond_the_limit_share_the_overflow_group() {
        let groups = GroupTable::new(2);
        let known = [intern(&groups, "a"), intern(&groups, "b")];
        let over = [intern(&groups, "c"), intern(&groups, "d")];
        assert!(known.iter().all(|group| !group.overflowed));
        assert!(over.iter().all(|group| group.overflowed && group.slot == over[0].slot));
        assert_eq!(intern(&groups, "a"), known[0]);
        assert_eq!(groups.len(), 3);
    }

    fn of_service(number: usize) -> Group {
        Group { service: number.to_string(), span_name: "op".into(), ..Group::default() }
    }

    #[test]
    fn a_full_tenant_keeps_its_services_apart_and_leaves_room_for_others() {
        let groups = GroupTable::new(100);
        let by_tenant = [(Tenant::new("small").unwrap(), 3)].into();
        groups.set_tenant_limits(TenantLimits { by_tenant, is_shared: true });
        let own_groups = |tenant, services| {
            let all = (0..services).map(|number| intern_of(&groups, tenant, of_service(number)));
            all.filter(|group| !group.overflowed).count()
        };
        assert_eq!(own_groups("small", 10), 3);
        assert_eq!(groups.len(), 10, "each service has an overflow group");
        assert_eq!(own_groups("large", 50), 45);
        assert_eq!(own_groups("other", 5), 5);
        groups.retire(|_| false);
        assert_eq!(own_groups("small", 10), 3);
    }

    /// The service and the dimensions of the group in which the spans of `group` count.
    fn counted_in(groups: &GroupTable, group: Group) -> String {
        let slot = intern_of(groups, "default", group).slot;
        let counted = Group::decode(&mut Reader::new(groups.read().get(slot).encoded)).unwrap();
        let labels = counted.dimensions.iter().filter(|(name, _)| !name.starts_with("otel."));
        let values = labels.map(|(_, value)| value);
        Vec::from_iter([counted.service.as_str()].into_iter().chain(values)).join(" ")
    }

    fn call(service: &str, environment: &str, peer: &str, peer_kind: &str) -> Group {
        let dimensions = Labels::from_pairs([
            ("deployment.environment.name", environment),
            ("service.version", "1.2"),
            (PEER, peer),
            (PEER_KIND, peer_kind),
        ]);
        let service = service.into();
        Group { family: Family::Dependencies, service, dimensions, ..of_service(0) }
    }

    #[test]
    fn addresses_that_come_and_go_cost_overflow_groups_no_other_label() {
        let groups = GroupTable::new(0);
        let counted = |group| counted_in(&groups, group);
        assert_eq!(counted(call("cart", "prod", "10.0.0.1", "")), "cart prod 10.0.0.1");
        for number in 0..20_000 {
            counted(call("cart", "prod", &format!("host-{number}"), ""));
        }
        assert_eq!(groups.len(), OverflowLevel::Address.limit() + 1);
        assert_eq!(counted(call("cart", "prod", "10.0.0.1", "")), "cart prod 10.0.0.1");
        assert_eq!(counted(call("pay", "test", "10.0.0.2", "")), "pay test");
        assert_eq!(counted(call("pay", "test", "orders", "database")), "pay test orders database");
        assert_eq!(
            counted(Group { family: Family::Spans, ..call("mail", "dev", "x", "") }),
            "mail dev"
        );
        groups.retire(|_| false);
        assert_eq!(counted(call("pay", "test", "10.0.0.2", "")), "pay test 10.0.0.2");
    }

    #[test]
    fn overflow_groups_give_up_the_peer_then_the_environment_then_the_service() {
        let groups = GroupTable::new(0);
        let mut number = 0;
        let mut labels_of_next = || {
            number += 1;
            let counted = counted_in(&groups, call(&number.to_string(), "prod", "jobs", "queue"));
            counted.split_whitespace().count()
        };
        for (groups, labels) in [(2_000, 4), (5_000, 2), (5_000, 1), (100, 0)] {
            assert!((0..groups).all(|_| labels_of_next() == labels), "{labels} labels");
        }
        assert_eq!(groups.len(), 12_001);
    }

    #[test]
    fn overflow_groups_with_long_labels_count_several_times() {
        let groups = GroupTable::new(0);
        for number in 0..2_000 {
            counted_in(&groups, call("cart", "prod", &format!("{number:1800}"), ""));
        }
        assert_eq!(groups.len(), 500 + 1);
    }

    #[test]
    fn retired_index_is_reused_only_after_its_generation_is_gone() {
        let groups = GroupTable::new(10);
        let a = intern(&groups, "a");
        let request = groups.generation();
        assert_eq!(groups.retire(|_| false), 1);
        assert_ne!(groups.generation(), request);
        assert_eq!(groups.retire(|_| false), 0, "the request still holds its generation");
        assert_ne!(intern(&groups, "b").slot, a.slot);
        let past = request.past();
        assert!(past == request && past != groups.generation());
        drop(request);
        assert_eq!(groups.retire(|_| true), 0);
        let c = intern(&groups, "c");
        assert_eq!(c.slot, a.slot);
        assert_ne!(c.number, a.number, "a number is never given twice");
    }

    #[test]
    fn retired_group_becomes_active_again_if_a_request_has_it() {
        let groups = GroupTable::new(10);
        let a = intern(&groups, "a");
        let b = intern(&groups, "b");
        let _request = groups.generation();
        assert_eq!(groups.retire(|_| false), 2);
        let again = intern(&groups, "b");
        assert_eq!(groups.revive(a.slot), a.slot);
        assert_eq!(groups.revive(b.slot), again.slot, "the group has another index now");
        assert_eq!(intern(&groups, "a"), a);
    }

    #[test]
    fn a_tenant_with_large_groups_or_many_windows_leaves_memory_for_others() {
        let table = GroupTable::new(1_000_000);
        table.set_tenant_limits(TenantLimits { is_shared: true, ..TenantLimits::default() });
        let overflows = |tenant: &str, span_name: String| {
            let tenant = Tenant::new(tenant).unwrap();
            let mut w = Writer::new();
            let group = Group { span_name, ..Group::default() };
            group.encode(&mut w);
            let encoded = w.into_bytes();
            let mut overflowed = false;
            let wanted = [(group.id(&tenant), &encoded[..])].into_iter();
            table.intern(&tenant, wanted, |_, interned| overflowed = interned.overflowed);
            overflowed
        };
        table.set_memory(1 << 20, 0);
        assert!((0..1000).any(|number| overflows("noisy", format!("{number:1024}"))));
        assert!(table.bytes() < 600 << 10, "{}", table.bytes());
        assert!(!(0..1000).any(|number| overflows("quiet", number.to_string())));
        table.set_memory(1 << 20, 1 << 30);
        assert!(!overflows("third", "first".into()) && overflows("noisy", "more".into()));
    }
}
