//! Carries out the orders to rebuild shards that the cluster metadata has for this core.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::Instant;
use tracing::{error, info, warn};
use tributary_disk::ErrorKind;
use tributary_metadata::{
    ClusterMetadata, DataLoss, LossCause, Membership, MetadataCommand, Rejection,
};
use tributary_model::rfc3339;
use tributary_proto::{EdgeId, ShardId, Timeline};
use tributary_raft::{ChangeError, Cluster, ParkedReplica};
use tributary_time::Timestamp;

use super::fill::Filler;
use super::takeover::fence;
use crate::error::{BackupError, Result};
use crate::gap::Gap;
use crate::objects::bucket::Bucket;
use crate::objects::chain::{Chain, Chains};
use crate::objects::selection::{Selector, expect_uploaded};

/// The minimum interval between two automatic repairs of a shard. A shard that fails again within
/// it is left to the operator.
const REPAIR_EVERY: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The restore of a whole cluster, which completes for all shards or for none. So a restore
    /// that stops at a gap in the backup uploads nothing that a later restore would prefer to the
    /// original data.
    Restore { accepts_loss: bool },
    /// The repair of single shards in a running cluster. A shard with a gap waits for the operator,
    /// and does not hold up the others.
    Repair,
}

/// The replicas that have to be filled, with their new timelines.
type Lost = BTreeMap<ShardId, (ParkedReplica, Timeline)>;

/// The new timelines of the shards that a core has to rebuild.
fn orders_for(core: u64, membership: &Membership) -> BTreeMap<u16, Timeline> {
    let own = membership.rebuilds.iter().filter(|(_, rebuild)| rebuild.core == core);
    own.map(|(shard, _)| (*shard, membership.timeline_of(*shard))).collect()
}

/// Rebuilds all shards for which this core has an order. It ends early if one of them goes to
/// another core.
pub(super) async fn rebuild(
    cluster: &Cluster,
    bucket: Option<&Bucket>,
    purpose: Purpose,
) -> Result<()> {
    // A core that has restarted may see an order that it has carried out already.
    let state = cluster.latest_metadata().await?;
    let mut timelines = orders_for(cluster.id(), &state.membership);
    let is_superseded = |now: &Membership| {
        timelines.iter().any(|(shard, timeline)| now.timeline_of(*shard) > *timeline)
    };
    if timelines.is_empty() {
        return Ok(());
    }
    let gaps = tokio::select! {
        sealed = Box::pin(fill_and_seal(cluster, bucket, &state, &timelines, purpose)) => sealed?,
        () = cluster.await_membership(is_superseded) => return Ok(()),
    };
    timelines.retain(|shard, _| !gaps.iter().any(|gap| gap.affects(ShardId(*shard))));
    if !timelines.is_empty() {
        record_losses_of_departed_edges(cluster, &timelines).await?;
        cluster.change(MetadataCommand::FinishRebuilds { timelines }).await?;
    }
    if gaps.is_empty() { Ok(()) } else { Err(BackupError::IncompleteShards { gaps }) }
}

/// Records a data loss for each edge that has signed off, and whose last batches a rebuilt shard
/// lacks. Such an edge cannot report that itself.
async fn record_losses_of_departed_edges(
    cluster: &Cluster,
    timelines: &BTreeMap<u16, Timeline>,
) -> Result<()> {
    let state = cluster.latest_metadata().await?;
    for (id, edge) in &state.edges {
        let Some((id, to)) = id.parse().ok().zip(edge.signed_off) else { continue };
        for &shard in timelines.keys() {
            let known = cluster.store().view(ShardId(shard)).map(|view| view.producers_of(id));
            if let Some(known) = known.filter(|known| !known.open.is_empty()) {
                let from = known.complete_to_ms().map_or(Timestamp::EPOCH, Timestamp::from_ms);
                let mut loss = DataLoss::new(LossCause::MissingBatches, from, to, [shard]);
                loss.edges.insert(edge.name.to_string());
                cluster.record_loss(loss).await?;
            }
        }
    }
    Ok(())
}

/// Fills this core's replicas of the shards in `timelines` from the backup where necessary, and
/// seals them in their new timelines. Returns the gaps of the shards that it has not sealed.
async fn fill_and_seal(
    cluster: &Cluster,
    bucket: Option<&Bucket>,
    state: &ClusterMetadata,
    timelines: &BTreeMap<u16, Timeline>,
    purpose: Purpose,
) -> Result<Vec<Gap>> {
    let uploaded = Box::pin(uploaded_positions(bucket, state, timelines, purpose)).await?;
    let mut lost = Lost::new();
    for (shard, timeline) in timelines {
        let parked = cluster.parked(ShardId(*shard)).await;
        let backed_up = uploaded.get(shard);
        match parked.position() {
            // An earlier attempt has sealed it.
            Some((own, _)) if own == *timeline => {}
            // The edges have dropped what the backup has, so a survivor that lacks some of it does
            // not suffice.
            Some(own) if backed_up.is_none_or(|backed_up| own >= *backed_up) => {
                parked.seal(*timeline, awaited_edges(state)).await?;
                info!(shard, %timeline, "the shard is rebuilt from the replica that has survived");
            }
            _ if backed_up.is_some() && bucket.is_none() => return Err(BackupError::NotConfigured),
            _ => {
                lost.insert(ShardId(*shard), (parked, *timeline));
            }
        }
    }
    let until = state.membership.rebuilds.values().find_map(|rebuild| rebuild.until);
    let (chains, gaps) = match bucket {
        Some(bucket) if !lost.is_empty() => {
            Box::pin(fill(bucket, &lost, state, until, purpose)).await?
        }
        _ => (Chains::new(), unaccepted_gaps(&lost, &Chains::new(), state, purpose)),
    };
    lost.retain(|shard, _| !gaps.iter().any(|gap| gap.affects(*shard)));
    // This comes first, since an attempt after a crash takes a sealed replica as it is. What a
    // survivor lacks is reported by the edges.
    let replaced = lost.iter().filter(|(_, (parked, _))| parked.position().is_none());
    for gap in Gap::in_shards(replaced.map(|(shard, _)| *shard), &chains) {
        if let Some(loss) = gap.loss(state.membership.shards, cluster.now()) {
            cluster.record_loss(loss).await?;
        }
    }
    let seals = lost.iter().map(|(shard, (parked, timeline))| {
        seal(parked, *timeline, chains.get(shard), state, until)
    });
    try_join_all(seals.collect::<Vec<_>>()).await?;
    if let Some(time) = chains.values().map(|chain| chain.time).min() {
        info!(
            shards = chains.len(),
            "the shards are restored from the backup, as of {}",
            rfc3339::format(time)
        );
    }
    Ok(gaps)
}

/// The timeline and the number of entries up to which each shard is in the backup.
async fn uploaded_positions(
    bucket: Option<&Bucket>,
    ClusterMetadata { membership, backup, .. }: &ClusterMetadata,
    timelines: &BTreeMap<u16, Timeline>,
    purpose: Purpose,
) -> Result<BTreeMap<u16, (Timeline, u64)>> {
    let mut positions = BTreeMap::new();
    if membership.backup_url().is_some() {
        for (shard, known) in &backup.shards {
            positions.insert(*shard, (known.timeline, known.entries));
        }
    }
    // After a forced new cluster, only the bucket knows what the lost cores have uploaded last.
    // The fence keeps them from adding to it.
    let is_forced = |shard: &u16| {
        positions.get(shard).map_or(0, |(timeline, _)| timeline.generation())
            < membership.generation
    };
    if let Some(bucket) = bucket
        && purpose == Purpose::Repair
        && timelines.keys().any(is_forced)
    {
        fence(bucket, &membership.cluster, membership.generation).await?;
        let shards = timelines.iter().map(|(shard, timeline)| (ShardId(*shard), *timeline));
        for (shard, chain) in
            Selector::default().select(bucket, &shards.collect(), Timestamp::MAX).await?
        {
            let position = positions.entry(shard.0).or_default();
            *position = (*position).max((chain.tables.timeline, chain.entries));
        }
    }
    Ok(positions)
}

/// Fills the lost replicas from the bucket, and selects again whenever it finds damaged data.
/// Returns the chains from which it has filled them, and the gaps at which it has stopped.
async fn fill(
    bucket: &Bucket,
    lost: &Lost,
    state: &ClusterMetadata,
    until: Option<Timestamp>,
    purpose: Purpose,
) -> Result<(Chains, Vec<Gap>)> {
    let timelines = lost.iter().map(|(shard, (_, timeline))| (*shard, *timeline)).collect();
    // The log of a replica that was part of a Raft group can end with uncommitted entries.
    let resumable =
        if purpose == Purpose::Repair { BTreeSet::new() } else { lost.keys().copied().collect() };
    let mut filler = Filler { bucket, selector: Selector::default(), resumable };
    loop {
        let mut chains =
            filler.selector.select(bucket, &timelines, until.unwrap_or(Timestamp::MAX)).await?;
        expect_uploaded(&mut chains, &state.backup);
        let gaps = unaccepted_gaps(lost, &chains, state, purpose);
        if !gaps.is_empty() && purpose != Purpose::Repair {
            return Err(BackupError::Incomplete { gaps });
        }
        chains.retain(|shard, _| !gaps.iter().any(|gap| gap.affects(*shard)));
        // A replica that has survived is given up only for a chain that is intact and leads
        // further.
        let survivor = |shard: &ShardId| lost[shard].0.position();
        chains
            .retain(|shard, chain| survivor(shard) < Some((chain.tables.timeline, chain.entries)));
        let replacing: Vec<_> =
            chains.values().filter(|chain| survivor(&chain.tables.shard).is_some()).collect();
        let targets: Vec<_> =
            chains.iter().map(|(shard, chain)| (&*lost[shard].0.replica, chain)).collect();
        if Box::pin(filler.is_intact(&replacing)).await? && filler.fill(&targets).await? {
            return Ok((chains, gaps));
        }
    }
}

fn unaccepted_gaps(
    lost: &Lost,
    chains: &Chains,
    state: &ClusterMetadata,
    purpose: Purpose,
) -> Vec<Gap> {
    let accepts_loss = |shard: &ShardId| match purpose {
        Purpose::Restore { accepts_loss } => accepts_loss,
        Purpose::Repair => state.membership.rebuilds[&shard.0].accepts_loss,
    };
    Gap::in_shards(lost.keys().copied().filter(|shard| !accepts_loss(shard)), chains)
}

/// Ends the rebuild of a replica by sealing it in its new timeline. `chain` is the backup chain
/// from which it was filled. Without one, a replica that has survived keeps its data, and any other
/// begins empty.
async fn seal(
    parked: &ParkedReplica,
    timeline: Timeline,
    chain: Option<&Chain>,
    state: &ClusterMetadata,
    until: Option<Timestamp>,
) -> Result<()> {
    let shard = parked.replica.shard.0;
    let mut awaited = Vec::new();
    match chain {
        None if parked.position().is_some() => {
            error!(
                shard,
                "the backup has less than a replica that has survived, so the shard lacks the last writes"
            );
        }
        None => {
            warn!(
                shard,
                "no backup has this shard, so it begins empty, and gets only what the edges still have"
            );
            parked.replica.replace(None, Vec::new()).await?;
        }
        Some(chain) if chain.has_gap() => {
            let time = rfc3339::format(chain.time);
            error!(
                shard,
                "the backup of this shard's log has a gap, so the shard lacks what came after {time}, unless the edges still have it"
            );
        }
        Some(_) if until.is_some() => {}
        Some(_) => awaited = awaited_edges(state),
    }
    Ok(parked.seal(timeline, awaited).await?)
}

/// Returns the edges for which queries and rules have to wait, until they have sent again what a
/// rebuilt shard lacks.
fn awaited_edges(state: &ClusterMetadata) -> Vec<EdgeId> {
    let edges = state.edges.iter().filter(|(_, edge)| edge.is_awaited());
    edges.filter_map(|(id, _)| id.parse().ok()).collect()
}

/// Carries out the orders to rebuild shards that a running core gets.
#[derive(Default)]
pub(crate) struct Rebuilds {
    stopped: Option<Stopped>,
}

/// The shard rebuilds that have stopped at a gap in the backup. Each attempt may download much, so
/// they wait for the operator and are retried rarely.
struct Stopped {
    orders: BTreeMap<u16, Timeline>,
    gaps: Vec<Gap>,
    at: Instant,
}

impl Rebuilds {
    pub(crate) async fn carry_out(
        &mut self,
        cluster: &Cluster,
        bucket: Option<&Bucket>,
    ) -> Result<()> {
        let orders = orders_for(cluster.id(), &cluster.membership());
        if orders.is_empty() {
            return Ok(());
        }
        if let Some(stopped) = &self.stopped
            && stopped.orders == orders
            && stopped.at.elapsed() < REPAIR_EVERY
        {
            return Err(BackupError::IncompleteShards { gaps: stopped.gaps.clone() });
        }
        let rebuilt = rebuild(cluster, bucket, Purpose::Repair).await;
        if let Err(BackupError::IncompleteShards { gaps }) = &rebuilt {
            self.stopped = Some(Stopped { orders, gaps: gaps.clone(), at: Instant::now() });
        }
        rebuilt
    }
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
    let order = MetadataCommand::BeginRebuild { shard, timeline, core, accepts_loss: false };
    Ok(cluster.change(order).await?)
}
