//! A decoded histogram in a query.

use std::ops::Deref;
use std::sync::Arc;

use tributary_model::NativeHistogram;

use crate::memory::{MemoryCheck, MemoryDenied};

/// A histogram that several samples or steps can share.
///
/// It takes eight times the memory of its encoding, and a query can make millions. So this is the
/// only form in which series and results hold one, and making one checks the query's memory.
#[derive(Clone, Debug, PartialEq)]
pub struct SharedHistogram(Arc<NativeHistogram>);

impl SharedHistogram {
    pub fn new(histogram: NativeHistogram, memory: &MemoryCheck) -> Result<Self, MemoryDenied> {
        memory.check()?;
        Ok(SharedHistogram(Arc::new(histogram)))
    }

    /// Whether both are the same histogram in memory, and not only equal.
    pub fn is_same(&self, other: &SharedHistogram) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Deref for SharedHistogram {
    type Target = NativeHistogram;

    fn deref(&self) -> &NativeHistogram {
        &self.0
    }
}
