//! The memory and the stored data that each tenant has in some shards.

use std::collections::BTreeMap;

use tributary_model::Tenant;

use crate::shard::model::view::View;

#[derive(Debug, Default)]
pub struct TenantSizes(BTreeMap<Tenant, TenantSize>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TenantSize {
    /// The memory of the tenant's parts of the heads and of the catalogues.
    pub memory_bytes: u64,
    /// The size of the tenant's runs, before RocksDB compresses them.
    pub stored_bytes: u64,
}

impl TenantSizes {
    /// Adds up each tenant's sizes over some shards. It reads nothing from the disk, and its time
    /// does not grow with the age of the data.
    pub fn from_views(views: &[View]) -> Self {
        let mut sizes = BTreeMap::<Tenant, TenantSize>::new();
        for view in views {
            for (tenant, in_catalogue) in view.catalogue.sizes() {
                let size = sizes.entry(tenant.clone()).or_default();
                size.memory_bytes += in_catalogue.memory_bytes as u64;
                size.stored_bytes += in_catalogue.stored_bytes;
            }
            for (tenant, bytes) in view.head.sizes() {
                sizes.entry(tenant.clone()).or_default().memory_bytes += bytes as u64;
            }
        }
        TenantSizes(sizes)
    }

    pub fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.0.keys()
    }

    pub fn get(&self, tenant: &Tenant) -> TenantSize {
        self.0.get(tenant).copied().unwrap_or_default()
    }
}
