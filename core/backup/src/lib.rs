//! Backs a cluster up to object storage continuously, and restores it.
//!
//! A shard's state follows from its log. So a backup is each shard's **tables** at one entry, once
//! a day, and its **log** after that entry, every ten seconds. Edges keep what the bucket lacks,
//! and send it again after a restore.
//!
//! ```text
//! backup.json                 which cluster the bucket belongs to
//! generations/N               the cores of earlier generations than N must stop uploading
//! restores/N-…                a restore from this bucket has reserved the generation N, or has finished
//! metadata/…  rules/…         the cluster metadata with the CA, and the states of rules, both encrypted
//! manifests/SHARD/…           the list of a shard's files at one entry
//! tables/SHARD/HASH           those files
//! log/TIME-RANDOM             entries of several shards, from one core
//! ```
//!
//! No object changes after it was written. The cluster never waits for the bucket. Decision 0054
//! gives the reasons.
//!
//! The folders are layers, and each imports only from those below it:
//!
//! ```text
//! upload   restore    the tasks that fill, prune and verify the bucket; restores and rebuilds
//! objects             the names and encodings of the objects, and which of them a restore needs
//! ```

mod backups;
mod error;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod gap;
mod listing;
mod objects;
mod options;
mod restore;
mod upload;

pub use backups::Backups;
pub use error::BackupError;
pub use gap::Gap;
pub use listing::{BackupListing, RestorablePeriod};
pub use objects::bucket::Bucket;
pub use objects::key::EncryptionKeys;
pub use options::Options;
pub use restore::finish::finish_restore;
pub use restore::pending::PendingRestore;
pub use restore::prepare::{Restore, RestoreTarget};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] =
    &[backups::SPECS, objects::bucket::Usage::SPECS];
