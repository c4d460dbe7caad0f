//! What a request with samples costs of its tenant's `samples_per_second`.

use std::sync::Arc;

use tributary_access::{Account, Volume};

/// The number of bytes of decoding work that count as one sample against a tenant's rate limit. So
/// a large request with few or no valid samples is not free.
const BYTES_PER_SAMPLE: usize = 4 << 10;

/// A guard that charges a request against its tenant's limit of samples per second. Work that has
/// stored no samples is charged when the guard is dropped, so that no error path can skip it.
///
/// A request that fails never costs more than if it had been stored. So a client that has to retry
/// for lack of memory waits no longer than after a request that succeeds.
pub(crate) struct RateCharge {
    account: Arc<Account>,
    work_bytes: usize,
    rejected: u64,
    stored: u64,
}

impl RateCharge {
    pub(crate) fn new(account: Arc<Account>) -> Self {
        RateCharge { account, work_bytes: 0, rejected: 0, stored: 0 }
    }

    /// Notes that the request has caused at least the work of reading this many bytes.
    pub(crate) fn raise_work_to(&mut self, bytes: usize) {
        self.work_bytes = self.work_bytes.max(bytes);
    }

    pub(crate) fn add_rejected(&mut self, samples: u64) {
        self.rejected += samples;
    }

    /// Adds samples to the tenant's measured rate at once.
    pub(crate) fn add_stored(&mut self, samples: u64) {
        self.account.add(Volume::Samples, samples);
        self.stored += samples;
    }
}

impl Drop for RateCharge {
    fn drop(&mut self) {
        let least_samples = (self.work_bytes / BYTES_PER_SAMPLE) as u64;
        let unaccounted = least_samples.saturating_sub(self.stored);
        self.account.charge(Volume::Samples, self.rejected.max(unaccounted));
    }
}
