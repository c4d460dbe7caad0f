//! The fingerprint of a request, and what is kept of a completed one.

use super::Uptime;
use crate::input::answer::TraceResponse;

/// A 128-bit hash of a request's tenant and decompressed body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Fingerprint(pub(crate) u128);

/// A request that was counted, and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedRequest {
    pub(crate) fingerprint: Fingerprint,
    /// The edge's uptime when the request arrived.
    pub(crate) uptime: Uptime,
    pub(crate) answer: TraceResponse,
}

impl Fingerprint {
    /// Hashes the fingerprint with a secret `key`, for use in a hash table. Clients can search for
    /// bodies whose fingerprints share bits, but without the key they cannot find out which
    /// fingerprints collide in a table.
    pub(super) fn hash_with(self, key: u64) -> u64 {
        let low = self.0 as u64;
        let high = (self.0 >> 64) as u64;
        mix(mix(low ^ key) ^ high ^ key.rotate_left(32))
    }
}

/// Mixes the bits: each bit of the value affects all bits of the result.
fn mix(value: u64) -> u64 {
    // The fraction of the golden ratio: an odd number with evenly spread bits.
    let product = u128::from(value) * 0x9e37_79b9_7f4a_7c15;
    product as u64 ^ (product >> 64) as u64
}
