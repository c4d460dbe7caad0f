//! Remote write to other servers (decision 0065). The evaluator runs a task for each **target** and
//! tenant.
//!
//! There is no queue: the shards have the samples, and a target is a time up to which they were
//! sent.
//!
//! ```text
//! wait until the data is complete ─▶ read a chunk of time ─▶ for each round of requests: send ─▶ save the position
//! ```
//!
//! The next evaluator continues from the saved position, so it repeats at most one round. Stored
//! samples that arrive behind the position follow later (`late`).

mod late;
pub(crate) mod metrics;
mod sender;
mod suspects;
mod task;

pub(super) use self::metrics::TargetMetrics;
pub(super) use self::task::{TargetTask, forget_removed_targets, targets_of};
