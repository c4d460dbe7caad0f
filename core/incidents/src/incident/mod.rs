//! From changes to incidents. No IO.
//!
//! ```text
//! Change ─tracer, in a Graph─▶ a Symptom for each root ─same root and time─▶ Group ─▶ Record
//! ```

mod graph;
mod group;
mod record;
mod root;
mod sentence;
mod symptom;
mod tracer;

pub(crate) use self::graph::{Call, Graph};
pub(crate) use self::group::{Group, MAX_KEPT_SYMPTOMS, groups};
pub use self::record::{ChangeSummary, Incident, IncidentState, Record, Revision};
pub(crate) use self::root::Root;
pub(crate) use self::sentence::SliceNames;
pub(crate) use self::symptom::{Symptom, Tracing};
