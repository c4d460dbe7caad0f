//! The generations of the group table, which tell when an index can be reused.

use std::sync::{Arc, Weak};

/// Keeps indexes from being reused while a request that refers to them is in progress. A new
/// generation begins whenever the table is searched for groups to retire.
#[derive(Clone, Debug)]
pub struct Generation(pub(super) Arc<()>);

impl PartialEq for Generation {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Identifies a generation without keeping its indexes from being reused.
#[derive(Clone, Debug)]
pub struct PastGeneration(Weak<()>);

impl Generation {
    pub fn past(&self) -> PastGeneration {
        PastGeneration(Arc::downgrade(&self.0))
    }
}

impl PartialEq<Generation> for PastGeneration {
    fn eq(&self, other: &Generation) -> bool {
        // The weak pointer keeps its address from being reused, so comparing addresses is safe.
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&other.0))
    }
}
