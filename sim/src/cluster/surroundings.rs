//! The environment that all nodes of a simulation share.

use std::sync::Arc;

use parking_lot::Mutex;
use tributary_backup::{Bucket, EncryptionKeys};
use tributary_core::CoreHandle;
use tributary_proto::link::RequestKind;

use super::machine::Machine;
use crate::bucket::SimBucket;
use crate::invariants::Observed;
use crate::network::Network;
use crate::plan::Plan;
use crate::trace::Trace;

pub(crate) struct Surroundings {
    pub(crate) plan: Plan,
    pub(crate) trace: Trace,
    pub(crate) network: Arc<Network>,
    pub(crate) bucket: Arc<SimBucket>,
    pub(crate) observed: Observed,
    /// The machines for cores. The address of each one's admin port is its name.
    pub(crate) admin_ports: Mutex<Vec<Arc<Machine<CoreHandle>>>>,
    pub(crate) lost_requests: Mutex<RequestFilter>,
}

/// Selects requests, given the names of their sender and their receiver.
pub(crate) type RequestFilter = fn([&str; 2], &RequestKind) -> bool;

impl Surroundings {
    pub(super) fn new(plan: Plan, trace: Trace) -> Arc<Self> {
        Arc::new(Surroundings {
            network: Network::new(plan.latency),
            bucket: Arc::default(),
            observed: Observed::new(trace.clone()),
            admin_ports: Mutex::default(),
            lost_requests: Mutex::new(|_, _| false),
            plan,
            trace,
        })
    }

    /// The bucket as a core uses it, if the plan has a backup.
    pub(crate) fn backup(&self) -> Option<Bucket> {
        if self.plan.backup_every_s == 0 {
            return None;
        }
        let keys = EncryptionKeys::new(&"key-".repeat(8)).expect("it is long enough");
        Some(Bucket::new("memory://".into(), self.bucket.clone(), keys))
    }
}
