//! What a restore would lack.

use std::fmt;

use tributary_metadata::{DataLoss, LossCause};
use tributary_model::rfc3339;
use tributary_proto::ShardId;
use tributary_time::Timestamp;

use crate::objects::chain::Chains;

/// The most shards that a message names.
const MAX_NAMED_SHARDS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gap {
    /// The listed shards have no intact tables.
    Tables { shards: Vec<ShardId> },
    /// The log of the listed shards is interrupted. All of them can be restored up to `after`.
    Log { shards: Vec<ShardId>, after: Timestamp },
    /// The cluster metadata can only be restored as of `after`, since later objects are damaged.
    Metadata { after: Timestamp },
    /// The cluster was restored at `after`, and has uploaded to the backup at `url` since.
    LaterBackup { url: String, after: Timestamp },
}

impl Gap {
    pub(crate) fn in_shards(shards: impl Iterator<Item = ShardId>, chains: &Chains) -> Vec<Gap> {
        let (mut shards, without_tables): (Vec<_>, Vec<_>) =
            shards.partition(|shard| chains.contains_key(shard));
        shards.retain(|shard| chains[shard].has_gap());
        let after = shards.iter().map(|shard| chains[shard].time).min();
        let mut gaps = Vec::new();
        if !without_tables.is_empty() {
            gaps.push(Gap::Tables { shards: without_tables });
        }
        if let Some(after) = after {
            gaps.push(Gap::Log { shards, after });
        }
        gaps
    }

    pub(crate) fn affects(&self, shard: ShardId) -> bool {
        matches!(self, Gap::Tables { shards } | Gap::Log { shards, .. } if shards.contains(&shard))
    }

    /// Returns the data that a cluster loses if it goes on despite this gap, or `None` if the gap
    /// is only in the cluster metadata.
    pub(crate) fn loss(&self, shard_count: u16, now: Timestamp) -> Option<DataLoss> {
        let loss = |after, shards: Vec<u16>| {
            Some(DataLoss::after(LossCause::IncompleteBackup, after, now, shards))
        };
        let numbers = |shards: &[ShardId]| shards.iter().map(|shard| shard.0).collect();
        match self {
            Gap::Tables { shards } => loss(Timestamp::EPOCH, numbers(shards)),
            Gap::Log { shards, after } => loss(*after, numbers(shards)),
            Gap::LaterBackup { after, .. } => loss(*after, (0..shard_count).collect()),
            Gap::Metadata { .. } => None,
        }
    }

    pub(crate) fn describe_all(gaps: &[Gap]) -> String {
        gaps.iter().map(Gap::to_string).collect::<Vec<_>>().join("; ")
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gap::Tables { shards } => {
                write!(f, "the tables of {} are damaged or missing", name_shards(shards))
            }
            Gap::Log { shards, after } => write!(
                f,
                "the log of {} has a gap after {}, and cannot be restored beyond that",
                name_shards(shards),
                rfc3339::format(*after)
            ),
            Gap::Metadata { after } => write!(
                f,
                "the cluster metadata after {} is damaged, so later changes of tenants, API keys and rules are lost",
                rfc3339::format(*after)
            ),
            Gap::LaterBackup { url, after } => write!(
                f,
                "the cluster was restored at {}, and its later data is in the backup at {url}, which you should restore instead unless that was a rehearsal",
                rfc3339::format(*after)
            ),
        }
    }
}

fn name_shards(shards: &[ShardId]) -> String {
    let numbers: Vec<_> =
        shards.iter().take(MAX_NAMED_SHARDS).map(|shard| shard.0.to_string()).collect();
    let numbers = numbers.join(", ");
    match shards.len() {
        1 => format!("shard {numbers}"),
        0..=MAX_NAMED_SHARDS => format!("the shards {numbers}"),
        count => format!("the shards {numbers} and {} more", count - MAX_NAMED_SHARDS),
    }
}
