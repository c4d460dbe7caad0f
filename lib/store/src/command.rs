//! The commands of a shard's state machine. Its log replicates them, and its state follows from
//! them alone.

use bytes::Bytes;
use tributary_proto::{EdgeId, ProducerId, ProducerMessage};
use tributary_time::Timestamp;

use crate::delete::DeleteCommand;
use crate::expire_series::ExpireSeries;
use crate::family::RetentionCutoffs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardCommand {
    /// A message of an edge: a batch, a watermark, exemplars, or the end of a producer.
    FromEdge(ProducerMessage),
    /// Moves a tenant's retention cutoffs forward.
    SetRetention(SetRetention),
    /// Hides data that a client has deleted.
    DeleteCommand(DeleteCommand),
    /// Counts the live producers as closed until their next messages, except those of some edges. A
    /// new timeline begins with it, so that queries do not wait for producers that have ended since
    /// the backup.
    SuspendProducers { except: Vec<EdgeId> },
    /// Removes series for which a scan found no retained data.
    ExpireSeries(ExpireSeries),
    /// Removes closed producers whose watermark is not above `until`. From then on, a message
    /// with such a watermark from an unknown producer counts as one of an expired producer.
    ExpireProducers { until: Timestamp },
    /// A write from the core that evaluates rules. The response is `Ack::ProducerClosed` once an
    /// evaluator with a higher `epoch` has written to the shard.
    FromEvaluator { epoch: u64, write: RuleWrite },
}

/// A write from the rule evaluator. All kinds are idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleWrite {
    /// The samples that rules have recorded, as an encoded `DeltaSet` without deltas.
    Samples(Bytes),
    /// Samples in the same encoding that replace the stored ones of their times. They need format
    /// level 3.
    Corrections(Bytes),
    /// Deletes the samples that a backfill replaces, below format level 3.
    Delete(DeleteCommand),
}

/// A command with the time at which it was received. Both are in the log, so that applying a
/// command does not depend on any other clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TimestampedCommand {
    pub(crate) command: ShardCommand,
    /// When the command was received. It is `Timestamp::MAX` if the sender had no clock, and then
    /// no sample counts as too far in the future.
    pub(crate) received: Timestamp,
}

/// Sets the times before which a tenant's data has expired. Cutoffs only move forward, so the
/// command is idempotent, and a late one changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetRetention {
    pub tenant: String,
    pub cutoffs: RetentionCutoffs,
}

impl From<ShardCommand> for TimestampedCommand {
    fn from(command: ShardCommand) -> Self {
        TimestampedCommand { command, received: Timestamp::MAX }
    }
}

impl ShardCommand {
    /// The producer that sent the command, if an edge sent it.
    pub fn producer(&self) -> Option<ProducerId> {
        match self {
            ShardCommand::FromEdge(message) => Some(message.producer()),
            ShardCommand::SetRetention(_)
            | ShardCommand::DeleteCommand(_)
            | ShardCommand::SuspendProducers { .. }
            | ShardCommand::FromEvaluator { .. }
            | ShardCommand::ExpireSeries(_)
            | ShardCommand::ExpireProducers { .. } => None,
        }
    }
}

impl From<ProducerMessage> for ShardCommand {
    fn from(message: ProducerMessage) -> Self {
        ShardCommand::FromEdge(message)
    }
}

impl From<SetRetention> for ShardCommand {
    fn from(retention: SetRetention) -> Self {
        ShardCommand::SetRetention(retention)
    }
}

impl From<ExpireSeries> for ShardCommand {
    fn from(expiry: ExpireSeries) -> Self {
        ShardCommand::ExpireSeries(expiry)
    }
}

impl From<DeleteCommand> for ShardCommand {
    fn from(delete: DeleteCommand) -> Self {
        ShardCommand::DeleteCommand(delete)
    }
}
