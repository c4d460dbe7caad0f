//! What all nodes of a run share.

use std::sync::{Arc, Mutex};

use tributary_core::CoreHandle;
use tributary_proto::link::RequestKind;

use super::machine::Machine;
use crate::invariants::Observed;
use crate::network::Network;
use crate::plan::{Fault, Plan};
use crate::trace::Trace;

pub(crate) struct Surroundings {
    pub(crate) plan: Plan,
    pub(crate) trace: Trace,
    pub(crate) network: Arc<Network>,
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
            observed: Observed::new(trace.clone(), plan.has(Fault::JournalDamage)),
            admin_ports: Mutex::default(),
            lost_requests: Mutex::new(|_, _| false),
            plan,
            trace,
        })
    }
}
