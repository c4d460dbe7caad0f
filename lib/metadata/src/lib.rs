//! The cluster metadata and the states of rules, the commands that change them, and their encoding.
//!
//! These are the state machines of the two Raft groups that every core has. This crate does no IO
//! and reads no clock, so all replicas that apply the same commands reach the same state. The crate
//! `raft` replicates the commands.

mod audit;
mod backup;
mod ca_rotation;
mod checkpoint;
mod cluster_metadata;
mod delete_log;
mod encoding;
#[cfg(test)]
mod encoding_test;
mod losses;
mod membership;
mod metadata_command;
#[cfg(test)]
mod metadata_command_test;
mod raft_group_id;
mod registrations;
mod rejection;
mod restored;
mod rollout;
mod rule_states;
mod settings;
mod sign_outs;
mod topology;

pub use audit::{Actor, AuditEvent, AuditLog, AuditOwner, AuditRecord};
pub use backup::{
    BackupChange, BackupGap, BackupState, ShardBackup, UploadedEntries, Verification,
};
pub use ca_rotation::CaChange;
pub use checkpoint::{Checkpoint, Content};
pub use cluster_metadata::{ClusterMetadata, EdgeMember, Placement};
pub use delete_log::DeleteLog;
pub use losses::{DataLoss, LossCause, Losses};
pub use membership::{
    Departure, Membership, Rebuild, ReplaceRejection, SkippedEntry, id_text, newest_level,
};
pub use metadata_command::MetadataCommand;
pub use raft_group_id::RaftGroupId;
pub use registrations::{Applicant, JoinRejection, Registration, Registrations, Token, TokenFault};
pub use rejection::Rejection;
pub use restored::{RestoredState, Survivors};
pub use rollout::{Installation, LockRejection, Rollout, RolloutChange, UpgradeLock, archive_of};
pub use rule_states::{
    DocumentChanges, Documents, Evaluator, RuleChange, RuleStates, TenantEvaluators,
    document_digest,
};
pub use settings::{RetentionPolicy, Settings};
pub use sign_outs::SignOuts;
pub use topology::{Topology, is_quorum};
