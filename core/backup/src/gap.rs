//! What a restore would lack.

use std::fmt;

use tributary_metadata::{DataLoss, LossCause};
use tributary_model::rfc3339;
use tributary_proto::ShardId;

use crate::objects::selection::Chains;

/// The most shards that a message names.
const MAX_NAMED_SHARDS: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gap {
    /// These shards have no intact tables.
    Tables { shards: Vec<ShardId> },
    /// The log of these shards is interrupted. All of them can be restored up to the time.
    Log { shards: Vec<ShardId>, after_ms: i64 },
    /// The cluster metadata is from this time, since later objects are damaged.
    Metadata { after_ms: i64 },
    /// The cluster was restored at this time, and has had another backup since.
    LaterBackup { url: String, after_ms: i64 },
}

impl Gap {
    pub(crate) fn in_shards(shards: impl Iterator<Item = ShardId>, chains: &Chains) -> Vec<Gap> {
        let (mut shards, without_tables): (Vec<_>, Vec<_>) =
            shards.partition(|shard| chains.contains_key(shard));
        shards.retain(|shard| chains[shard].has_gap());
        let after_ms = shards.iter().map(|shard| chains[shard].time_ms).min();
        let of_tables =
            (!without_tables.is_empty()).then_some(Gap::Tables { shards: without_tables });
        of_tables
            .into_iter()
            .chain(after_ms.map(|after_ms| Gap::Log { shards, after_ms }))
            .collect()
    }

    pub(crate) fn affects(&self, shard: ShardId) -> bool {
        matches!(self, Gap::Tables { shards } | Gap::Log { shards, .. } if shards.contains(&shard))
    }

    /// The data that a cluster with so many shards lacks, if it goes on despite this gap.
    pub(crate) fn loss(&self, all_shards: u16, now_ms: i64) -> Option<DataLoss> {
        let loss = |after_ms, shards: Vec<u16>| {
            Some(DataLoss::after(LossCause::IncompleteBackup, after_ms, now_ms, shards))
        };
        let numbers = |shards: &[ShardId]| shards.iter().map(|shard| shard.0).collect();
        match self {
            Gap::Tables { shards } => loss(0, numbers(shards)),
            Gap::Log { shards, after_ms } => loss(*after_ms, numbers(shards)),
            Gap::LaterBackup { after_ms, .. } => loss(*after_ms, (0..all_shards).collect()),
            Gap::Metadata { .. } => None,
        }
    }

    pub(crate) fn describe_all(gaps: &[Gap]) -> String {
        Vec::from_iter(gaps.iter().map(Gap::to_string)).join("; ")
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gap::Tables { shards } => {
                write!(f, "the tables of {} are damaged or missing", name_shards(shards))
            }
            Gap::Log { shards, after_ms } => write!(
                f,
                "the log of {} has a gap after {}, and cannot be restored beyond that",
                name_shards(shards),
                rfc3339::format(*after_ms)
            ),
            Gap::Metadata { after_ms } => write!(
                f,
                "the cluster metadata after {} is damaged, so later changes of tenants, API keys and rules are lost",
                rfc3339::format(*after_ms)
            ),
            Gap::LaterBackup { url, after_ms } => write!(
                f,
                "the cluster was restored at {}, and its later data is in the backup at {url}, which you should restore instead unless that was a rehearsal",
                rfc3339::format(*after_ms)
            ),
        }
    }
}

fn name_shards(shards: &[ShardId]) -> String {
    let numbers = shards.iter().take(MAX_NAMED_SHARDS).map(|shard| shard.0.to_string());
    let numbers = Vec::from_iter(numbers).join(", ");
    match shards.len() {
        1 => format!("shard {numbers}"),
        0..=MAX_NAMED_SHARDS => format!("the shards {numbers}"),
        all => format!("the shards {numbers} and {} more", all - MAX_NAMED_SHARDS),
    }
}
