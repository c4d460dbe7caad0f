//! The table of an edge's active groups.
//!
//! A group is looked up by its id once. Afterwards it is referred to by a [`GroupIndex`], an index
//! into tables, and in the journal by a [`GroupNumber`]. Indexes are reused. Numbers are never
//! reused within a process, so a number in a journal record always means the same group.
//!
//! **Limits.** A service with too many groups loses the rare values of the label that explodes
//! ([`admission`]). Once the table or a tenant is full, new groups are counted in
//! [overflow groups](crate::overflow). So the rate, errors and durations of each service stay
//! exact, and only span names and most dimensions are lost. Instances and the addresses of
//! dependencies come and go in any number, so each of these gets at most a quarter of the capacity.
//! Groups that are no longer used are retired, which frees capacity.
//!
//! **Retiring while requests are in progress.** A request that was read before a group was retired
//! may still refer to its index. So the index is not reused until the last request of its
//! [`Generation`] is gone. If such a request names the group, the group becomes active again.

mod admission;
mod capacity;
mod generation;
mod limits;
mod remembered;
mod service_counts;
mod table;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tributary_model::{GroupId, Tenant};

pub use self::admission::WantedGroup;
pub(crate) use self::admission::encode;
use self::capacity::TableCapacity;
pub use self::generation::Generation;
pub(crate) use self::generation::PastGeneration;
pub use self::limits::{GroupLimits, TenantLimits};
use self::remembered::RememberedGroups;
use self::table::{GroupEntry, RetiredGroups, SlotState, Table, volatile_family};
pub use self::table::{GroupIndex, GroupNumber, Interned};

/// The ids of retired groups take at most 1/16 of the memory for groups.
const REMEMBERED_FRACTION: usize = 16;

#[derive(Debug)]
pub struct GroupTable {
    limit: usize,
    /// The memory budget of all groups, in bytes. See [`GroupTable::set_memory`].
    limit_bytes: AtomicUsize,
    other_bytes: AtomicUsize,
    table: RwLock<Table>,
    /// The current generation; it changes only under the table's write lock. It has its own lock so
    /// that requests without new groups need not wait for the table.
    generation: Mutex<Generation>,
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
        GroupTable {
            limit,
            limit_bytes: AtomicUsize::new(usize::MAX),
            other_bytes: AtomicUsize::new(0),
            table: RwLock::default(),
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

    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit_bytes.load(Relaxed)
    }

    /// Changes the limits of tenants. They apply only to new groups.
    pub fn set_tenant_limits(&self, limits: TenantLimits) {
        self.table.write().tenant_limits = limits;
    }

    /// The memory that the table uses, in bytes.
    pub fn bytes(&self) -> usize {
        self.table.read().bytes()
    }

    /// The memory of each tenant's active groups, in bytes.
    pub fn bytes_by_tenant(&self) -> Vec<(Tenant, usize)> {
        let table = self.table.read();
        table
            .tenants
            .iter()
            .cloned()
            .zip(
                table
                    .usage
                    .iter()
                    .map(|usage| usage.groups * size_of::<GroupEntry>() + usage.encoded_bytes),
            )
            .collect()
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
        wanted: impl Iterator<Item: Into<WantedGroup<'a>>>,
        mut found: impl FnMut(usize, Interned),
    ) {
        let mut table = self.table.write();
        let tenant_at = table.tenant(tenant);
        let capacity = self.capacity();
        for (at, wanted) in wanted.enumerate() {
            found(at, table.intern(tenant_at, wanted.into(), capacity));
        }
    }

    /// Looks up groups of a volatile family that belong together, such as the buckets of a
    /// histogram. If there is capacity for one more, and for the labels of all, those that are
    /// missing are added. Otherwise it returns `None`, and uses no overflow group.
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
        let available = table.tenant_capacity(tenant_at, Some(family), capacity);
        if bytes > 0
            && !(available.in_table > 0
                && available.used < available.limit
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

    /// Returns the current index of the group that a request in progress knows as `slot`. If the
    /// group was retired meanwhile, it becomes active again.
    pub fn revive(&self, slot: GroupIndex) -> GroupIndex {
        self.table.write().revive(slot)
    }

    /// Retires all groups that `is_used` returns false for, and returns how many.
    ///
    /// A new generation begins even if there are none. So each walker empties its cache at its next
    /// request, and does not fill it with groups that are rarely seen.
    pub fn retire(&self, mut is_used: impl FnMut(GroupIndex) -> bool) -> usize {
        let mut table = self.table.write();
        table.free_retired();
        let slots = table.retire(&mut is_used);
        let is_shared = table.tenant_limits.is_shared;
        let max_bytes = self.capacity().bytes / REMEMBERED_FRACTION;
        for slot in &slots {
            let GroupEntry { id, tenant, .. } = table.entries[*slot as usize];
            table.remembered.add(id, tenant, is_shared, max_bytes);
        }
        let retired = slots.len();
        let generation =
            std::mem::replace(&mut *self.generation.lock(), Generation(Arc::default()));
        table.retired.push(RetiredGroups { generation, slots });
        retired
    }

    /// Encodes the ids of the groups of this day and the one before, and forgets older ones.
    pub fn encode_known(&self, day: i64) -> Vec<u8> {
        self.table.write().remembered.set_day(day);
        let table = self.table.read();
        let active = table.entries.iter().filter(|entry| entry.state == SlotState::Active);
        table.remembered.encode(active.map(|entry| entry.id))
    }

    /// Loads the group ids that an earlier process has [encoded](Self::encode_known). Returns false
    /// if the data is corrupt.
    pub fn load_known(&self, encoded: &[u8]) -> bool {
        let Some(remembered) = RememberedGroups::decode(encoded) else { return false };
        self.table.write().remembered = remembered;
        true
    }

    fn capacity(&self) -> TableCapacity {
        TableCapacity {
            groups: self.limit,
            bytes: self.limit_bytes.load(Relaxed),
            other_bytes: self.other_bytes.load(Relaxed),
        }
    }
}

/// Read access to the table. Writers wait while it is held.
pub struct Definitions<'a>(RwLockReadGuard<'a, Table>);

impl Definitions<'_> {
    #[inline]
    pub fn get(&self, slot: GroupIndex) -> Definition<'_> {
        let &GroupEntry { id, aggregate, number, tenant: tenant_at, ref encoded, .. } =
            &self.0.entries[slot.0 as usize];
        let tenant = &self.0.tenants[tenant_at as usize];
        let aggregate = (aggregate != id).then_some(aggregate);
        Definition { id, aggregate, number, tenant, tenant_at, encoded }
    }

    /// Returns all tenants that have had groups, by their index. Tenants are never removed.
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

#[cfg(test)]
mod group_table_test;
#[cfg(test)]
mod shares_test;
