//! Stores what edges report about their Kafka sources (decision 0146).
//!
//! The sources of one edge and tenant have a feed in the cluster metadata, under an id like that of an
//! edge. The feed also has their watermark while they are behind.

use std::collections::BTreeSet;

use tributary_metadata::{ClusterMetadata, MetadataCommand};
use tributary_model::codec::DecodeError;
use tributary_model::{Feed, FeedSource, Tenant};
use tributary_proto::EdgeId;
use tributary_proto::link::{Levels, SourceReport, SourceReports};
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_128;

/// The most sources that the configuration of an edge can have.
const MAX_SOURCES: usize = 16;

/// Returns the commands that bring the cluster metadata in line with the report of an edge.
pub fn source_changes(
    metadata: &ClusterMetadata,
    edge: EdgeId,
    reports: &SourceReports,
) -> Result<Vec<MetadataCommand>, DecodeError> {
    if reports.sources.len() > MAX_SOURCES {
        return Err(DecodeError::Bad("number of sources"));
    }
    let mut commands = Vec::new();
    let member = metadata.edges.get(&edge.to_string());
    // A core registers its built-in edge only when it gets a peer.
    let is_known = member.is_some() || metadata.membership.cores.len() <= 1;
    if metadata.membership.level < Levels::SOURCE_WATERMARKS || !is_known {
        return Ok(commands);
    }
    let owner = member.map(|_| edge.to_string()).unwrap_or_default();
    let mut listed = BTreeSet::new();
    for SourceReport { tenant, held_ms, feed: reported, replaces_feed } in &reports.sources {
        let tenant = Tenant::new(tenant).map_err(|_| DecodeError::Bad("tenant"))?;
        let id = source_id(edge, &tenant).to_string();
        if !metadata.tenant_registry.has_tenant(&tenant)
            || member.is_some_and(|member| !metadata.may_feed(member, &tenant))
            || !listed.insert(id.clone())
        {
            continue;
        }
        let known = metadata.feeds.get(&id).map(|known| &**known);
        let mut feed = known.filter(|_| !replaces_feed).cloned().unwrap_or_default();
        if let Some(reported) = reported {
            feed.merge(&Feed::decode(reported)?);
        }
        let held_at = held_ms.map(|ms| Timestamp::from_ms(ms).max(Timestamp::EPOCH));
        let feed = feed.into_source_of(&tenant, FeedSource { edge: owner.clone(), held_at });
        if known != Some(&feed) {
            commands.push(MetadataCommand::PutFeed { id, feed: feed.into() });
        }
    }
    for (id, feed) in &metadata.feeds {
        if feed.source.as_ref().is_some_and(|source| source.edge == owner) && !listed.contains(id) {
            // The metadata keeps no feed that belongs neither to an edge nor to a source.
            commands.push(MetadataCommand::PutFeed { id: id.clone(), feed: Default::default() });
        }
    }
    Ok(commands)
}

fn source_id(edge: EdgeId, tenant: &Tenant) -> EdgeId {
    EdgeId(xxh3_128(&[&edge.0, tenant.as_str().as_bytes()].concat()).to_le_bytes())
}
