//! The writer's input and output for a checkpoint.

use std::sync::Arc;

use tributary_model::Tenant;
use tributary_proto::ProducerId;

use crate::family::commit::{CheckpointRow, ExpiredProducers, ProducerState};
use crate::family::{CutoffsByTenant, RetentionCutoffs};
use crate::late_periods::LatePeriodsByTenant;
use crate::log_position::Leader;
use crate::shard::model::head::Head;
use crate::shard::model::ingested_samples::IngestedSamples;
use crate::shard::model::tombstones::TombstoneSet;

/// The state that a checkpoint writes. Entries that are applied meanwhile do not change it.
#[derive(Clone)]
pub(crate) struct CheckpointInput {
    pub(crate) head: Head,
    /// The producers that have changed. `None`: the producer has been removed.
    pub(crate) producers: Vec<(ProducerId, Option<ProducerState>)>,
    /// The summary of the producers that have been removed. `None` if it has not changed.
    pub(crate) expired_producers: Option<ExpiredProducers>,
    pub(crate) evaluator_epoch: Option<u64>,
    /// The retention cutoffs that have changed.
    pub(crate) cutoffs: Vec<(Tenant, RetentionCutoffs)>,
    pub(crate) all_cutoffs: Arc<CutoffsByTenant>,
    pub(crate) deletes: Arc<TombstoneSet>,
    pub(crate) ingested: IngestedSamples,
    pub(crate) late_periods: LatePeriodsByTenant,
    /// The number of log entries that the checkpoint contains.
    pub(crate) applied: u64,
    /// The leader that proposed the last log entry that the checkpoint contains.
    pub(crate) leader: Leader,
}

/// The result of a checkpoint that is durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WrittenCheckpoint {
    pub(crate) row: CheckpointRow,
    /// The log entry of the last tombstone that compaction has purged. The rows no longer contain
    /// data that this tombstone or an earlier one hides.
    pub(crate) cleared: u64,
}
