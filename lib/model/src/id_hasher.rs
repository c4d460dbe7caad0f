//! Computes the ids of groups and of series.

use xxhash_rust::xxh3::xxh3_128;

use crate::codec::Writer;
use crate::tenant::Tenant;

/// Hashes the encodings of a tenant's groups or series, without allocating for each.
pub(crate) struct IdHasher {
    hashed: Vec<u8>,
    prefix: usize,
}

impl IdHasher {
    /// Creates a hasher for one tenant. `version` is the first byte that is hashed, and tells
    /// groups from series.
    pub(crate) fn new(version: u8, tenant: &Tenant) -> Self {
        let mut w = Writer::new();
        w.u8(version);
        w.str(tenant.as_str());
        IdHasher { prefix: w.len(), hashed: w.into_bytes() }
    }

    pub(crate) fn hash(&mut self, encoded: &[u8]) -> u128 {
        self.hashed.truncate(self.prefix);
        self.hashed.extend_from_slice(encoded);
        xxh3_128(&self.hashed)
    }
}
