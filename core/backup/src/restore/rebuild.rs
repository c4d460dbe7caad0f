//! Carries out the orders to rebuild shards that the cluster metadata has for this core.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::Instant;
use tracing::{error, info, warn};
use tributary_journal::disk::ErrorKind;
use tributary_metadata::{ClusterMetadata, Membership, MetadataCommand, Rejection};
use tributary_model::rfc3339;
use tributary_proto::{EdgeId, ShardId, Timeline};
use tributary_raft::{ChangeError, Cluster, ParkedReplica};

use super::fill::{Target, fill};
use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;
use crate::objects::log_tail::LogTail;

/// A shard that fails again within this time after a repair is left to the operator.
const REPAIR_EVERY: Duration = Duration::from_secs(3600);

/// The new timelines of the shards that a core has to rebuild.
pub(crate) fn orders_of(core: u64, membership: &Membership) -> BTreeMap<u16, Timeline> {
    let own = membership.rebuilds.iter().filter(|(_, rebuild)| rebuild.core == core);
    own.map(|(shard, _)| (*shard, membership.timeline_of(*shard))).collect()
}

/// Rebuilds all shards for which this core has an order. It ends early if one of them goes to
/// another core. A shard without tables does not hold up the others.
pub(crate) async fn rebuild(cluster: &Cluster, bucket: Option<&Bucket>) -> Result<()> {
    // A core that has restarted may see an order that it has carried out already.
    let state = cluster.latest_metadata().await?;
    let mut timelines = orders_of(cluster.id(), &state.membership);
    let is_superseded = |now: &Membership| {
        timelines.iter().any(|(shard, timeline)| now.timeline_of(*shard) > *timeline)
    };
    if timelines.is_empty() {
        return Ok(());
    }
    let without_tables = tokio::select! {
        sealed = Box::pin(fill_and_seal(cluster, bucket, &state, &timelines)) => sealed?,
        () = cluster.await_membership(is_superseded) => return Ok(()),
    };
    timelines.retain(|shard, _| !without_tables.contains(shard));
    if !timelines.is_empty() {
        cluster.change(MetadataCommand::FinishRebuilds { timelines }).await?;
    }
    without_tables.first().map_or(Ok(()), |shard| Err(BackupError::NoTables { shard: *shard }))
}

/// Returns the shards that it has not sealed, because they must not be empty and have no intact
/// tables.
async fn fill_and_seal(
    cluster: &Cluster,
    bucket: Option<&Bucket>,
    state: &ClusterMetadata,
    timelines: &BTreeMap<u16, Timeline>,
) -> Result<Vec<u16>> {
    let mut lost = Vec::new();
    for (shard, timeline) in timelines {
        let parked = cluster.parked(ShardId(*shard)).await;
        let has_backup = state.membership.backup_url().is_some();
        let backed_up = if has_backup { state.backup.shards.get(shard) } else { None };
        match parked.position() {
            // An earlier attempt has sealed it.
            Some((own, _)) if own == *timeline => {}
            // The edges have dropped what the backup has, so a survivor that lacks some of it does
            // not suffice.
            Some(own)
                if backed_up.is_none_or(|backup| own >= (backup.timeline, backup.entries)) =>
            {
                parked.seal(*timeline, Vec::new()).await?;
                info!(shard, %timeline, "the shard is rebuilt from the replica that has survived");
            }
            _ if backed_up.is_some() && bucket.is_none() => return Err(BackupError::NotConfigured),
            _ => lost.push((parked, *timeline)),
        }
    }
    let until_ms = state.membership.rebuilds.values().find_map(|rebuild| rebuild.until_ms);
    let targets =
        Vec::from_iter(lost.iter().map(|(parked, timeline)| Target {
            replica: parked.replica.clone(),
            timeline: *timeline,
        }));
    let tails = match bucket {
        Some(bucket) => Box::pin(fill(bucket, &targets, until_ms.unwrap_or(i64::MAX))).await?,
        None => BTreeMap::new(),
    };
    let (lost, without_tables): (Vec<_>, Vec<_>) = lost.into_iter().partition(|(parked, _)| {
        let shard = parked.replica.shard;
        tails.contains_key(&shard) || state.membership.rebuilds[&shard.0].may_be_empty
    });
    let seals = lost.iter().map(|(parked, timeline)| {
        seal(parked, *timeline, tails.get(&parked.replica.shard), state, until_ms)
    });
    try_join_all(Vec::from_iter(seals)).await?;
    if let Some(time_ms) = tails.values().map(|tail| tail.time_ms).min() {
        info!(
            shards = tails.len(),
            "the shards are restored from the backup, as of {}",
            rfc3339::format(time_ms)
        );
    }
    Ok(without_tables.iter().map(|(parked, _)| parked.replica.shard.0).collect())
}

/// Seals a replica that was filled up to `tail`, or empties one of which the bucket has nothing.
async fn seal(
    parked: &ParkedReplica,
    timeline: Timeline,
    tail: Option<&LogTail>,
    state: &ClusterMetadata,
    until_ms: Option<i64>,
) -> Result<()> {
    let shard = parked.replica.shard.0;
    let mut awaited = Vec::new();
    match tail {
        None => {
            warn!(
                shard,
                "no backup has this shard, so it begins empty, and gets only what the edges still have"
            );
            parked.replica.replace(None, Vec::new()).await?;
        }
        Some(tail) if tail.has_gap() => {
            let time = rfc3339::format(tail.time_ms);
            error!(
                shard,
                "the backup of this shard's log has a gap, so the shard lacks what came after {time}, unless the edges still have it"
            );
        }
        Some(_) if until_ms.is_some() => {}
        // The edges have all that is missing, and queries wait until they have sent it.
        Some(_) => {
            let edges = state.edges.iter().filter(|(_, edge)| edge.is_awaited());
            awaited.extend(edges.filter_map(|(id, _)| id.parse::<EdgeId>().ok()));
        }
    }
    Ok(parked.seal(timeline, awaited).await?)
}

/// Orders the rebuild of a single core's damaged shards. In a larger cluster, the core copies them
/// from the other replicas.
#[derive(Default)]
pub(crate) struct Repairs {
    last: BTreeMap<ShardId, Instant>,
}

impl Repairs {
    pub(crate) async fn order(&mut self, cluster: &Cluster) -> Result<()> {
        let state = cluster.metadata();
        for failure in cluster.store().failed_shards() {
            let shard = failure.shard;
            if cluster.is_alone()
                && failure.error.kind == ErrorKind::Corrupt
                && failure.stopped_at.is_none()
                && state.backup.shards.contains_key(&shard.0)
                && !state.membership.rebuilds.contains_key(&shard.0)
                && self.last.get(&shard).is_none_or(|at| at.elapsed() >= REPAIR_EVERY)
            {
                warn!(shard = shard.0, "the shard is damaged, and is rebuilt from the backup");
                Box::pin(order_rebuild(cluster, &state.membership, shard.0)).await?;
                self.last.insert(shard, Instant::now());
            }
        }
        Ok(())
    }
}

/// Orders this core to rebuild a shard. That has no effect if another rebuild has begun since
/// `membership`.
async fn order_rebuild(cluster: &Cluster, membership: &Membership, shard: u16) -> Result<()> {
    let timeline = membership.timeline_of(shard).next();
    let timeline = timeline.ok_or(ChangeError::Refused(Rejection::TooManyRebuilds(shard)))?;
    let core = cluster.id();
    let order = MetadataCommand::BeginRebuild { shard, timeline, core, may_be_empty: false };
    Ok(cluster.change(order).await?)
}
