//! Cores, shards and edges as JSON, with the same fields in `tributary ctl -o json` and for the web UI.

use serde_json::json;

use crate::generated::admin::v1::{
    CoreStatus, EdgeStatus, ReplicaStatus, ShardStatus, StatusAnswer,
};

pub fn status_to_json(status: &StatusAnswer) -> serde_json::Value {
    json!({
        "cluster": status.cluster,
        "version": status.version,
        "level": status.level,
        "node": status.node,
        "evaluator": given(&status.evaluator).map(|node| name(status, node)),
        "well": is_healthy(status),
        "warnings": status.warnings,
        "cores": cores_to_json(status),
        "shards": shards_to_json(status),
    })
}

/// Whether all cores are up, none is leaving, and every replica is caught up and on its assigned core.
pub fn is_healthy(status: &StatusAnswer) -> bool {
    status.cores.iter().all(|core| core.problem.is_empty() && core.leaving.is_empty())
        && status.raft_groups().all(is_settled)
}

pub fn is_settled(shard: &ShardStatus) -> bool {
    shard.shortage.is_empty() && !shard.is_moving && !shard.leader.is_empty()
}

pub fn cores_to_json(status: &StatusAnswer) -> serde_json::Value {
    let core = |core: &CoreStatus| {
        let round_trips =
            core.round_trips_us.iter().map(|(to, us)| (name(status, to), *us as f64 / 1000.0));
        json!({
            "node": core.node,
            "name": core.name,
            "zone": core.zone,
            "address": core.address,
            "shards": core.holds,
            "leaderships": core.leaderships,
            "leads_state": core.leads_metadata,
            "release": core.release,
            "newest_level": core.newest_level,
            "round_trips_ms": round_trips.collect::<serde_json::Value>(),
            "leaving": given(&core.leaving),
            "problem": given(&core.problem),
        })
    };
    status.cores.iter().map(core).collect()
}

pub fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// The name of a core, or its id if it is unknown.
pub fn name<'a>(status: &'a StatusAnswer, node: &'a str) -> &'a str {
    let core = status.cores.iter().find(|core| core.node == node);
    core.and_then(|core| given(&core.name)).unwrap_or(node)
}

pub fn shards_to_json(status: &StatusAnswer) -> serde_json::Value {
    let replica = |replica: &ReplicaStatus| {
        json!({
            "node": replica.node,
            "name": name(status, &replica.node),
            "entries": replica.entries,
            "current": replica.is_current,
            "failure": given(&replica.failure),
        })
    };
    let shard = |shard: &ShardStatus| {
        json!({
            "shard": shard.shard,
            "leader": given(&shard.leader).map(|leader| name(status, leader)),
            "entries": shard.entries,
            "complete_to_ms": shard.complete_to_ms,
            "failure": given(&shard.failure),
            "shortage": given(&shard.shortage),
            "moving": shard.is_moving,
            "bytes": shard.bytes,
            "bytes_to_copy": shard.bytes_to_copy,
            "replicas": shard.replicas.iter().map(replica).collect::<Vec<_>>(),
        })
    };
    status.shards.iter().map(shard).collect()
}

/// An edge for programs: the same fields in `tributary ctl -o json` and for the web UI.
pub fn edge_to_json(edge: &EdgeStatus) -> serde_json::Value {
    json!({
        "name": edge.name,
        "region": edge.region,
        "id": edge.id,
        "connected": edge.is_connected,
        "core": edge.core,
        "complete_to_ms": edge.complete_to_ms,
        "reported_ms": edge.reported_ms,
        "directory_version": edge.registry_version,
        "behind": edge.is_lagging,
        "waiting_messages": edge.waiting_messages,
        "waiting_bytes": edge.waiting_bytes,
    })
}
