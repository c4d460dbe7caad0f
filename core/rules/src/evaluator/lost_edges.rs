//! Recognises the built-in edges of cores that were removed or have lost their disks. Their
//! producers stay open, so remote write and the search for incidents would wait for them for ever.

use tributary_metadata::ClusterMetadata;
use tributary_reader::EdgeWatermark;
use tributary_time::Timestamp;

use super::readiness::PATIENCE;

/// Returns the edges that may still send data.
pub(super) fn without_lost_edges(
    edges: &[EdgeWatermark],
    metadata: &ClusterMetadata,
    now: Timestamp,
) -> Vec<EdgeWatermark> {
    let name_of = |edge: &EdgeWatermark| {
        metadata.edges.get(&edge.edge.to_string()).map(|member| &member.name)
    };
    let has_core = |edge| {
        let mut cores = metadata.membership.cores.values();
        name_of(edge).is_some_and(|name| cores.any(|core| core.name == name.short()))
    };
    let has_successor = |edge: &EdgeWatermark| {
        let mut later = edges.iter().filter(|other| other.watermark > edge.watermark);
        later.any(|other| name_of(other) == name_of(edge))
    };
    let mut remaining = Vec::new();
    for edge in edges {
        let is_silent = edge.watermark < now - PATIENCE;
        if edge.is_awaited || !is_silent || (has_core(edge) && !has_successor(edge)) {
            remaining.push(edge.clone());
        }
    }
    remaining
}
