//! Rejects large queries while memory is short.

use std::fmt;
use std::sync::Arc;

use crate::source::SourceError;

/// Tells whether running queries use more memory than they may.
#[derive(Clone)]
pub struct MemoryCheck(Arc<dyn Fn() -> bool + Send + Sync>);

/// The memory that a query needs for each of its points, with its intermediate results.
pub const POINT_BYTES: usize = 16;

pub(crate) const MEMORY_IS_SHORT: &str =
    "running queries use all memory that they may have; try again, or raise query.memory";

/// Queries with up to this many samples are allowed even if memory is short. They take some
/// megabytes.
const FEW_SAMPLES: usize = 1 << 19;

impl MemoryCheck {
    pub fn new(is_short: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        MemoryCheck(Arc::new(is_short))
    }

    /// `samples`: all that the query has so far.
    pub(crate) fn check(&self, samples: usize) -> Result<(), SourceError> {
        if samples > FEW_SAMPLES && (self.0)() {
            return Err(SourceError::TooMuch(MEMORY_IS_SHORT.into()));
        }
        Ok(())
    }
}

impl Default for MemoryCheck {
    /// Memory is never short.
    fn default() -> Self {
        MemoryCheck::new(|| false)
    }
}

impl fmt::Debug for MemoryCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryCheck")
    }
}
