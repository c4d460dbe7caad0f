//! Checks that a restore would bring back all that this cluster has uploaded.

use tributary_metadata::ClusterMetadata;
use tributary_proto::ShardId;
use tributary_time::Timestamp;

use super::uploader::Uploader;
use crate::error::Result;
use crate::gap::Gap;
use crate::objects::names::{METADATA, StateName};
use crate::objects::selection::{Selector, all_shards};

const OTHER_CLUSTER: &str = "a restore would get the data of another cluster that was restored from this backup: give this cluster a new backup URL";

/// Returns a description of each problem that a restore of the latest state would meet: missing
/// data, and damage that it would have to work around.
pub(super) async fn check_restore(
    Uploader { cluster, bucket, .. }: &Uploader,
    selector: &mut Selector,
) -> Result<Vec<String>> {
    // This is from before the listings, so the bucket must have all that it claims.
    let state = cluster.metadata();
    let ClusterMetadata { membership, backup, .. } = &*state;
    let metadata: Vec<StateName> = bucket.names(METADATA).await?;
    let mut chains =
        selector.select(bucket, &all_shards(membership.shards), Timestamp::MAX).await?;

    let table_generations = chains.values().map(|chain| chain.tables.timeline.generation());
    let generation = table_generations.chain(metadata.last().map(|name| name.generation)).max();
    if generation > Some(membership.generation) {
        return Ok(vec![OTHER_CLUSTER.into()]);
    }
    let mut problems = Vec::new();
    // Just after a forced new cluster, the last upload is one of the generation before.
    if metadata.last().map_or(Timestamp::EPOCH, |name| name.time) < backup.metadata_uploaded {
        problems.push("the latest cluster metadata is missing".into());
    }
    // A shard that has been rebuilt meanwhile has objects that only some of the listings show.
    let now = cluster.membership();
    let mut shards = Vec::new();
    for (shard, uploaded) in &backup.shards {
        if uploaded.timeline != now.timeline_of(*shard) {
            continue;
        }
        shards.push(ShardId(*shard));
        let Some(chain) = chains.get_mut(&ShardId(*shard)) else { continue };
        chain.expect_only(uploaded.timeline, uploaded.entries);
        if chain.tables != chain.newest_tables {
            problems.push(format!("files of {} are damaged or missing", chain.newest_tables));
        }
    }
    let gaps = Gap::in_shards(shards.into_iter(), &chains);
    Ok(gaps.iter().map(Gap::to_string).chain(problems).collect())
}
