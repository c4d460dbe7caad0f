//! Supervision: every long-lived task has a name, and an owner that learns when it fails.
//!
//! A task **fails** if it panics, or if it ends although it has to run until it is stopped. The
//! failure is logged and counted at once, and the owner then does one of three things:
//!
//! - It **restarts** the task, if all of the task's state can be rebuilt:
//!   [`TaskGroup::spawn_restarting`].
//! - It **stops a shard**, if the shard's data may be the cause: [`TaskFailure::from_panic`].
//! - It **escalates**, that is, it fails in turn: [`TaskFailure::escalate`]. A failure that reaches
//!   the top stops the node, and the next start recovers from the disk.
//!
//! ```text
//! the node ◀─ escalates ─ an edge ◀─ escalates ─ the sequencer, the outbox, the shard senders
//! ```
//!
//! Most owners keep their tasks in a [`TaskGroup`]. One that needs their results, or decides about
//! each task separately, keeps a [`Task`] for each. Both cancel their tasks when they are dropped,
//! so no task outlives its owner.
//!
//! Plain `tokio::spawn` is only for a short piece of work that has to finish although its caller is
//! cancelled.

mod failure;
mod group;
#[cfg(test)]
mod group_test;
mod handle;
#[cfg(all(debug_assertions, not(madsim)))]
mod injected_panic;

pub use failure::TaskFailure;
pub(crate) use failure::TaskMetrics;
pub use group::TaskGroup;
pub use handle::{Task, catch_failure};
