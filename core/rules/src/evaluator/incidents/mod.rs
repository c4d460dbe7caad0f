//! The evaluator's search for incidents. The crate `tributary-incidents` decides what an incident
//! is. This module decides when it is searched, stores the records, and notifies.

mod alerts;
mod present;
mod task;

pub(super) use self::alerts::link_slo_alerts;
pub(super) use self::task::{IncidentTask, forget_removed_tenant};
