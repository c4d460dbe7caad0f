//! Applying commands: planned from the state and the commands alone, then carried out in memory.

pub(crate) mod log_entry;
mod log_record;
mod plan;
pub(crate) mod state;
