//! A sample of the fingerprints of counted requests. The cores compare those of all edges, to find
//! retries that a load balancer has sent to another edge (decision 0090).

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_proto::link::SampledRequests;

use super::Fingerprint;

/// The choice depends only on the fingerprint, so all edges sample the same requests.
const ONE_IN: u128 = 256;
/// The most fingerprints of one tenant between two reports. Further ones are left out.
const MAX_OF_TENANT: usize = SampledRequests::MAX_FINGERPRINTS / 4;

#[derive(Debug, Default)]
pub struct FingerprintSample(Mutex<BTreeMap<Tenant, Vec<u64>>>);

impl FingerprintSample {
    pub(crate) fn add(&self, tenant: &Tenant, Fingerprint(hash): Fingerprint) {
        if !hash.is_multiple_of(ONE_IN) {
            return;
        }
        let mut by_tenant = self.0.lock();
        if by_tenant.values().map(Vec::len).sum::<usize>() < SampledRequests::MAX_FINGERPRINTS {
            let of_tenant = by_tenant.entry(tenant.clone()).or_default();
            if of_tenant.len() < MAX_OF_TENANT {
                of_tenant.push((hash >> 64) as u64);
            }
        }
    }

    /// Returns the fingerprints since the last call.
    pub fn take(&self) -> Vec<SampledRequests> {
        let of_tenant = |(tenant, fingerprints): (Tenant, _)| SampledRequests {
            tenant: tenant.as_str().to_owned(),
            fingerprints,
            edge: String::new(),
        };
        std::mem::take(&mut *self.0.lock()).into_iter().map(of_tenant).collect()
    }
}
