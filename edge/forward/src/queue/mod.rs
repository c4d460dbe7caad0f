//! The queues on disk: one for each tenant and signal (decision 0068).
//!
//! ```text
//! forwarding/positions                   what each destination still lacks of each queue
//! forwarding/queues/shop.traces.7/       │ 0 │ 1 │ 2 │ 3 │ 4 │ 5 │ ◀─ writer
//!                                              ▲           ▲
//!                               cursor of `vendor`         cursor of `jaeger`
//! ```
//!
//! Each entry names the destinations for which it was accepted. Each of those has a **cursor** in
//! the queue, which passes an entry only when the destination has answered for it, or when its
//! items are counted as dropped (invariant 11).
//!
//! The stored positions only save work. A start reads the entries that are newer than they are, and
//! so finds all that is owed. Therefore an append does not wait for them, and they need not be
//! stored before a full disk is freed.
//!
//! - `progress` has the logic of a cursor, without IO.
//! - `tenant_queue` is one queue, and `writer` is the task that appends to it, trims it, and
//!   removes it when it is idle.
//! - `queue_set` has all queues, and divides the disk among the tenants.

mod cursor;
mod positions;
mod progress;
mod queue_key;
mod queue_set;
mod tenant_queue;
mod writer;

pub(crate) use cursor::{Attempt, Cursor};
pub(crate) use positions::Positions;
pub(crate) use progress::{Bookmark, Plan};
pub(crate) use queue_key::QueueKey;
pub(crate) use queue_set::{NewCursor, QueueSet, SPECS};
pub(crate) use tenant_queue::TenantQueue;
pub(crate) use writer::Writers;
