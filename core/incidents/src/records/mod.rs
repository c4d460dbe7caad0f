//! Keeps the records of a tenant's incidents in step with its data.
//!
//! ```text
//! the present, every 30 s ─▶ live examiner ──────────┐
//!                                ▲ takes over        ├─ drafts ─▶ Ledger: ids, revisions, limits
//! hours with late data ─────▶ replay: an examiner ───┘
//! ```
//!
//! Only the records and the [`Progress`] are stored. A new examiner learns the rest again from the
//! shards.

mod encoding;
mod late;
mod ledger;
mod progress;
mod replay;
mod watcher;

pub use self::encoding::proto;
pub use self::late::Priority;
pub use self::progress::{Examination, Progress};
pub use self::watcher::{Present, Watcher};
