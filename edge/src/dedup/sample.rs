//! A sample of the fingerprints of counted requests. The cores compare those of all edges, to find
//! retries that a load balancer has sent to another edge (decision 0090).

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_proto::link::SampledRequests;

use super::Fingerprint;

/// One in this many requests is sampled. The choice depends only on the fingerprint, so all edges
/// sample the same requests.
const ONE_IN: u128 = 256;
/// The maximum number of fingerprints that are sampled for one tenant between two reports.
const MAX_PER_TENANT: usize = SampledRequests::MAX_FINGERPRINTS / 4;

#[derive(Debug, Default)]
pub struct FingerprintSample(Mutex<BTreeMap<Tenant, Vec<u64>>>);

impl FingerprintSample {
    pub(crate) fn add(&self, tenant: &Tenant, Fingerprint(hash): Fingerprint) {
        if !hash.is_multiple_of(ONE_IN) {
            return;
        }
        let mut by_tenant = self.0.lock();
        if by_tenant.values().map(Vec::len).sum::<usize>() < SampledRequests::MAX_FINGERPRINTS {
            let fingerprints = by_tenant.entry(tenant.clone()).or_default();
            if fingerprints.len() < MAX_PER_TENANT {
                fingerprints.push((hash >> 64) as u64);
            }
        }
    }

    /// Removes and returns the fingerprints that were sampled since the last call, by tenant.
    pub fn take(&self) -> Vec<SampledRequests> {
        std::mem::take(&mut *self.0.lock())
            .into_iter()
            .map(|(tenant, fingerprints)| SampledRequests {
                tenant: tenant.as_str().to_owned(),
                fingerprints,
                edge: String::new(),
            })
            .collect()
    }
}
