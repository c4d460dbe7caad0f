//! The scenarios, one in each file.

mod changes;
pub(crate) mod changing_evaluator;
pub(crate) mod crash_and_heal;
mod summary;

pub(crate) use summary::Summary;
