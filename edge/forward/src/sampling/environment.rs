//! The environment that the samplers of all tenants share.

use std::sync::Arc;

use tributary_access::Access;
use tributary_disk::Files;
use tributary_proto::DecisionRelay;
use tributary_receivers::LARGE_BYTES;
use tributary_runtime::{Budget, Clock, Gauge, Permit};

use super::waiting::Waiting;
use crate::forwarding_handle::ForwardingHandle;

/// The maximum number of large requests that the samplers of all tenants decompress and search for
/// kept spans at the same time.
const LARGE_REQUESTS: usize = 2;

pub struct SamplerOptions {
    /// The folder in which each tenant has a subfolder for its waiting log.
    pub dir: String,
    /// The maximum size of all waiting logs on disk. Near this limit, spans wait for a shorter
    /// time.
    pub disk_bytes: u64,
    /// The maximum memory of the waiting logs' indexes. Near this limit, spans wait for a shorter
    /// time.
    pub memory_bytes: u64,
    pub files: Arc<dyn Files>,
    pub clock: Arc<dyn Clock>,
    /// The tenant registry, which has the sampling policies.
    pub access: Arc<Access>,
    pub relay: Arc<dyn DecisionRelay>,
    pub forwarder: ForwardingHandle,
}

pub(super) struct Environment {
    pub(super) options: SamplerOptions,
    pub(super) usage: Usage,
    pub(super) large_requests: Budget,
}

/// The number of tenants with a sampler, and the disk space and memory that all of them use.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) tenants: Gauge,
    pub(super) disk_bytes: Gauge,
    pub(super) memory_bytes: Gauge,
}

impl Environment {
    pub(super) fn new(options: SamplerOptions) -> Self {
        Environment {
            options,
            usage: Usage::default(),
            large_requests: Budget::new(LARGE_REQUESTS),
        }
    }

    /// Waits until a request of this size may be decompressed and searched for kept spans.
    pub(super) async fn permit_for(&self, bytes: usize) -> Option<Permit> {
        if bytes >= LARGE_BYTES { Some(self.large_requests.acquire(1).await) } else { None }
    }

    /// Whether a tenant uses too much disk space or memory for its waiting log, whose index is
    /// `own`. That is so if all tenants together use more than the fraction `part` of a limit, and
    /// this tenant uses more than its equal share of that fraction.
    pub(super) fn is_above(&self, part: f64, own: &Waiting) -> bool {
        let Environment { options, usage, .. } = self;
        let exceeds = |own: u64, total: &Gauge, limit: u64| {
            total.get().min(own * usage.tenants.get()) as f64 > part * limit as f64
        };
        exceeds(own.disk_bytes, &usage.disk_bytes, options.disk_bytes)
            || exceeds(own.memory_bytes, &usage.memory_bytes, options.memory_bytes)
    }
}

impl Usage {
    /// Runs `change` on the in-memory index of a tenant's waiting log, and adds the resulting
    /// change in disk space and memory to the totals of all tenants.
    pub(super) fn track<T>(
        &self,
        waiting: &mut Waiting,
        change: impl FnOnce(&mut Waiting) -> T,
    ) -> T {
        let disk_bytes = waiting.disk_bytes;
        let memory_bytes = waiting.memory_bytes;
        let result = change(waiting);
        self.disk_bytes.add(waiting.disk_bytes.wrapping_sub(disk_bytes));
        self.memory_bytes.add(waiting.memory_bytes.wrapping_sub(memory_bytes));
        result
    }
}
