//! Replicated state machine: one shard, which is deterministic. Its log replicates the commands,
//! and its column families hold the result.
//!
//! ```text
//! commands ─▶ proposer ─▶ Consensus: append to the log, sync, commit
//!                             │
//!                             ▼                   from time to time
//!                  apply: head, producers, ─┬─▶ writer: checkpoint: one write batch, flush
//!                         cutoffs, deletes  │     runs of data and of the index, state, checkpoint row
//!                             │             │
//!                             ▼             └─▶ writer: merges, downsamples and drops runs
//!                      publish a View
//! ```
//!
//! Apply depends on the state and the command only: it reads no clock, no random numbers and no
//! configuration. A command is acknowledged once its entry is committed and applied. An edge keeps
//! what is not acknowledged, and proposes it again. A checkpoint is one write batch that contains
//! the checkpoint row, so a crash keeps all of it or nothing. Later log entries are applied again
//! at the next start (`docs/decisions/0012` and `0080`).
//!
//! After a failed flush or write the database is closed and opened again, as after a crash: see
//! `database`.
//!
//! A shard whose data is damaged fails as a whole, and other shards continue: see `closed`.
//!
//! An export is a checkpoint whose files are hard-linked into another folder before anything else
//! is written. All data of a shard can be replaced by an export, or dropped: see `place`.
//!
//! A query reads one [`View`]: a snapshot of the database, the catalogue of its runs, the
//! head, the retention cutoffs, the deletes and the producers' watermarks, all of the same moment.
//! Snapshot and head are replaced together, so each delta is in exactly one of them.
//!
//! The folders are layers, and each imports only from those below it:
//!
//! ```text
//! task                    the proposer, and the task that owns the shard
//! apply   read   writer   entries change the head; queries; checkpoints and compaction
//! storage                 the shard's database, log stream and folder
//! model                   the types that all of them share
//! ```

mod apply;
mod model;
mod read;
mod storage;
mod task;
mod writer;

pub use apply::log_entry::{CommandResponse, EntryContent, LogEntry};
pub use model::contents::{NameFilter, TenantContent};
pub(crate) use model::options::ShardOptions;
pub use model::producers::Completeness;
pub(crate) use model::scrub_page::{ScrubCursor, ScrubPage};
pub use model::view::{ReadBudget, View};
pub use read::cardinality::{Cardinality, FieldValues, Members};
pub use read::delta_columns::DeltaColumns;
pub use read::history::{GroupHistory, LayoutHistory, Projection};
pub use read::listing::list;
pub use read::listing::request::{DerivedLabels, ListedData, ListingRequest};
pub use read::operation_sums::Precision;
pub use read::sizes::DayBytes;
pub use read::tenant_sizes::{TenantSize, TenantSizes};
pub use read::windows::{WindowRequest, WindowVisitor};
pub(crate) use storage::place::Place;
pub use task::handle::ShardHandle;
pub(crate) use task::open::{Shard, ShardChannels};
pub use task::proposer::Consensus;
pub(crate) use task::proposer::Proposer;
pub use task::published_view::ShardFailure;
pub use task::replica::{Replica, ReplicaState};
