//! The resources and groups that a walker has decoded in earlier requests.

use std::collections::HashMap;

use tributary_model::Tenant;

use super::known::KnownGroups;
use super::pending::PendingSpans;
use super::resources::Resources;
use crate::group_table::{Generation, PastGeneration};

/// The maximum size of a walker's cache, in bytes. If it is exceeded, the cache is cleared after
/// the request.
const MAX_CACHE_BYTES: usize = 16 << 20;
/// A walker's cache may also take at most 1/4 of the memory for groups. This matters on a node with
/// little memory.
const CACHE_FRACTION: usize = 4;

/// The cache that a walker keeps between requests.
#[derive(Debug)]
pub(super) struct WalkerCache {
    /// A number for each tenant, which is part of the keys of the two caches.
    pub(super) tenants: HashMap<Tenant, u32>,
    pub(super) resources: Resources,
    pub(super) known: KnownGroups,
    pub(super) pending: PendingSpans,
    /// The generation for which the cached group indexes are valid.
    pub(super) generation: PastGeneration,
    /// The number of the current request. Cached groups use it to recognise cells of earlier
    /// requests.
    pub(super) request: u32,
}

impl WalkerCache {
    pub(super) fn begin(&mut self, generation: &Generation) {
        if self.generation != *generation || self.request == u32::MAX {
            self.clear();
            self.generation = generation.past();
        }
        self.request += 1;
        self.pending.clear();
    }

    /// Frees the cache if a request has made it too large. The walker may stay idle for long.
    pub(super) fn end(&mut self, groups_limit_bytes: usize) {
        let limit_bytes = MAX_CACHE_BYTES.min(groups_limit_bytes / CACHE_FRACTION);
        if self.known.bytes() + self.resources.bytes() > limit_bytes {
            self.clear();
        }
    }

    pub(super) fn clear(&mut self) {
        self.known.clear();
        self.resources.clear();
        self.tenants.clear();
        self.request = 0;
    }

    pub(super) fn tenant(&mut self, tenant: &Tenant) -> u32 {
        let next = self.tenants.len() as u32;
        *self.tenants.entry(tenant.clone()).or_insert(next)
    }
}
