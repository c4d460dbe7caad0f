//! The number of groups that a tenant may still add to the table.

use super::table::Table;

/// If tenants share the table, each has a reserve that it may use even when the others have filled
/// the table. These reserves are equal, and together 1/16 of the memory for groups, so the table
/// can exceed its memory limit by that much.
const RESERVE_FRACTION: usize = 16;
/// The typical memory of a group in bytes, without its encoding and with two open windows.
const USUAL_GROUP_BYTES: usize = 512;
/// Each volatile family may use at most 1/4 of the table, and at most 1/4 of its tenant's limit.
const VOLATILE_FRACTION: usize = 4;
/// A service with fewer groups than this may still add groups when the table is nearly full.
const SMALL_SERVICE_GROUPS: usize = 16;

/// The limits of the table at one moment.
#[derive(Clone, Copy)]
pub(super) struct TableCapacity {
    pub(super) groups: usize,
    pub(super) bytes: usize,
    pub(super) other_bytes: usize,
}

/// The capacity for a tenant's groups of one volatile family, or of all other families.
#[derive(Clone, Copy)]
pub(super) struct TenantCapacity {
    /// The approximate number of further groups that fit into the tenant's share of the table.
    pub(super) in_table: usize,
    pub(super) limit: usize,
    pub(super) used: usize,
}

impl TenantCapacity {
    pub(super) fn free(self) -> usize {
        self.in_table.min(self.by_limit())
    }

    /// Whether a service that already has `groups` groups may add another one.
    pub(super) fn is_within_share(self, groups: usize) -> bool {
        self.in_table > 0 && groups < self.in_table.max(SMALL_SERVICE_GROUPS).min(self.by_limit())
    }

    /// The number of further groups that the tenant's limit allows. It counts up to twice the
    /// limit, so that one service can use the whole limit and the others still have capacity.
    fn by_limit(self) -> usize {
        self.limit.saturating_mul(2).saturating_sub(self.used)
    }
}

impl Table {
    pub(super) fn tenant_capacity(
        &self,
        tenant: u32,
        volatile: Option<usize>,
        capacity: TableCapacity,
    ) -> TenantCapacity {
        let own = self.usage[tenant as usize];
        let in_table = self.free_in_table(tenant, capacity);
        let limit = self.tenant_limits.for_tenant(&self.tenants[tenant as usize]).groups;
        let Some(family) = volatile else {
            let used = own.groups - own.volatile_groups.iter().sum::<usize>();
            return TenantCapacity { in_table, limit, used };
        };
        let size = capacity.groups.min(capacity.bytes / USUAL_GROUP_BYTES) / VOLATILE_FRACTION;
        let used_by_all_tenants =
            self.usage.iter().map(|usage| usage.volatile_groups[family]).sum();
        let used = own.volatile_groups[family];
        let in_table = in_table.min(self.share_of(size.saturating_sub(used_by_all_tenants), used));
        TenantCapacity { in_table, limit: limit / VOLATILE_FRACTION, used }
    }

    /// Whether a tenant's groups of a volatile family may grow by `more` bytes of labels.
    pub(super) fn has_bytes(
        &self,
        tenant: u32,
        family: usize,
        more: usize,
        capacity: TableCapacity,
    ) -> bool {
        let used: usize = self.usage.iter().map(|usage| usage.volatile_bytes[family]).sum();
        let own = self.usage[tenant as usize].volatile_bytes[family] + more;
        used + more + if self.tenant_limits.is_shared { own } else { 0 }
            <= capacity.bytes / VOLATILE_FRACTION
    }

    fn free_in_table(&self, tenant: u32, capacity: TableCapacity) -> usize {
        let own = self.usage[tenant as usize];
        let used_bytes = self.bytes() + capacity.other_bytes;
        // All groups count alike for the memory that is not their encoding. So a tenant whose spans
        // fill very many open windows is charged too little, and each tenant has a reserve that
        // nothing can take from it.
        let bytes_of_each = (used_bytes - self.encoded_bytes) / self.by_id.len().max(1);
        let own_bytes = own.encoded_bytes + own.groups * bytes_of_each;
        let mut bytes = self.share_of(capacity.bytes.saturating_sub(used_bytes), own_bytes);
        if self.tenant_limits.is_shared {
            let reserve_bytes = capacity.bytes / RESERVE_FRACTION / self.tenants.len();
            let usual_bytes = own.encoded_bytes + own.groups * USUAL_GROUP_BYTES;
            bytes = bytes.max(reserve_bytes.saturating_sub(usual_bytes));
        }
        let groups = self.share_of(capacity.groups.saturating_sub(self.by_id.len()), own.groups);
        groups.min(bytes.div_ceil(USUAL_GROUP_BYTES))
    }

    /// Returns how much of `free` a tenant that already uses `own` may take. If tenants share the
    /// table, it may grow until it has as much as remains free. Otherwise it may take all.
    fn share_of(&self, free: usize, own: usize) -> usize {
        if self.tenant_limits.is_shared { free.saturating_sub(own).div_ceil(2) } else { free }
    }
}
