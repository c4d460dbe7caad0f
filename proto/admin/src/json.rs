//! Cores, shards and edges as JSON, with the same fields in `tributary ctl -o json` and for the web
//! UI.

use std::collections::BTreeMap;

use serde::Serialize;
use tributary_proto::node::EdgeScope;
use ts_rs::TS;

use crate::{
    BackupStatus, ClusterHealth, CoreStatus, DiskStatus, EdgeStatus, FaultyLink, LossStatus,
    ReplicaStatus, ShardStatus, StatusResponse,
};

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterSummary<'a> {
    cluster: &'a str,
    version: &'a str,
    level: u32,
    node: &'a str,
    evaluator: Option<&'a str>,
    health: ClusterHealth,
    warnings: &'a [String],
    cores: Vec<CoreSummary<'a>>,
    shards: Vec<ShardSummary<'a>>,
    backup: Option<BackupSummary<'a>>,
    losses: Vec<LossSummary<'a>>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LossSummary<'a> {
    id: u64,
    from_ms: Option<i64>,
    to_ms: i64,
    text: String,
    shards: &'a [u32],
    edges: &'a [String],
    acknowledged: bool,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupSummary<'a> {
    url: &'a str,
    /// The time up to which the backup is complete: it contains everything that the shards had
    /// stored by then. It is null until every shard is in the backup.
    complete_ms: Option<i64>,
    pending_shards: u32,
    verified_ms: Option<i64>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CoreSummary<'a> {
    node: &'a str,
    name: &'a str,
    zone: &'a str,
    address: &'a str,
    shards: u32,
    leaderships: u32,
    leads_metadata: bool,
    release: &'a str,
    newest_level: u32,
    round_trips_ms: BTreeMap<&'a str, f64>,
    leaving: Option<&'a str>,
    problem: Option<&'a str>,
    disk: Option<DiskSummary>,
    /// How far the core's clock is ahead of the cluster time.
    clock_offset_ms: Option<i64>,
    /// How long the slowest writes to the core's log have lately taken.
    disk_latency_ms: Option<f64>,
    /// Why the core is much slower than the others: `cpu`, `disk` or `network`.
    slow_cause: Option<&'a str>,
    /// The other cores to which this core's network link is broken or loses many packets. Each is
    /// mapped to the core that relays the traffic, or to null if none does.
    faulty_links: BTreeMap<&'a str, Option<&'a str>>,
    /// Whether the core's data folder has reverted to an earlier state, and its data has not yet
    /// been copied from the other cores again.
    reverted: bool,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DiskSummary {
    size_bytes: u64,
    free_bytes: u64,
    has_forecast: bool,
    full_in_days: Option<u32>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ShardSummary<'a> {
    shard: u32,
    leader: Option<&'a str>,
    entries: u64,
    complete_to_ms: Option<i64>,
    failure: Option<&'a str>,
    shortage: Option<&'a str>,
    /// Why the shard accepts no writes.
    write_problem: Option<&'a str>,
    moving: bool,
    /// Whether replicas of the shard hold different data although they have applied the same log
    /// entries.
    diverged: bool,
    bytes: u64,
    bytes_to_copy: u64,
    replicas: Vec<ReplicaSummary<'a>>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicaSummary<'a> {
    node: &'a str,
    name: &'a str,
    entries: u64,
    current: bool,
    failure: Option<&'a str>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EdgeSummary<'a> {
    name: &'a str,
    region: &'a str,
    id: &'a str,
    connected: bool,
    /// When the edge shut down after sending all its data. It is null if the edge is running, or
    /// stopped in another way.
    signed_off_ms: Option<i64>,
    core: &'a str,
    complete_to_ms: Option<i64>,
    /// When the edge last reported its backlog.
    reported_ms: Option<i64>,
    registry_version: u64,
    /// Whether the edge lacks the latest tenants and API keys.
    behind: bool,
    waiting_messages: u64,
    waiting_bytes: u64,
    /// How far the edge's clock is ahead of the cluster time.
    clock_offset_ms: Option<i64>,
    /// The edge's connection to its core. It is null for an edge of release 0.1.0, and for the edge
    /// that is built into a core.
    link: Option<EdgeLinkSummary>,
    /// The limits on what the edge may send: its tenants, required labels and maximum rate. It is
    /// null for an edge that joined before format level 2 and has not been given a scope since.
    scope: Option<ScopeSummary<'a>>,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ScopeSummary<'a> {
    /// The tenants for which the edge may send data. Null means all tenants.
    tenants: Option<&'a [String]>,
    labels: &'a BTreeMap<String, String>,
    /// The maximum rate at which a core accepts data from the edge, in bytes per second after
    /// decompression.
    max_rate: u64,
}

#[derive(Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EdgeLinkSummary {
    /// `quic` or `tcp`.
    transport: &'static str,
    round_trip_ms: f64,
    /// The bytes sent over the link since the edge started.
    sent_bytes: u64,
    received_bytes: u64,
    /// Whether the oldest batch in the edge's outbox has waited for over a minute.
    has_backlog: bool,
    /// The estimated seconds until the edge has sent its backlog, at the present rate. It is null
    /// unless the backlog is shrinking.
    catch_up_s: Option<u64>,
}

pub fn status_to_json(status: &StatusResponse) -> ClusterSummary<'_> {
    ClusterSummary {
        cluster: &status.cluster,
        version: &status.version,
        level: status.level,
        node: &status.node,
        evaluator: non_empty(&status.evaluator).map(|node| name(status, node)),
        health: status.health(),
        warnings: &status.warnings,
        cores: cores_to_json(status),
        shards: shards_to_json(status),
        backup: status.backup.as_ref().map(backup_to_json),
        losses: status.losses.iter().map(loss_to_json).collect(),
    }
}

pub fn backup_to_json(backup: &BackupStatus) -> BackupSummary<'_> {
    let BackupStatus { ref url, complete_ms, pending_shards, verified_ms, .. } = *backup;
    BackupSummary { url, complete_ms, pending_shards, verified_ms }
}

pub fn loss_to_json(loss: &LossStatus) -> LossSummary<'_> {
    LossSummary {
        id: loss.id,
        from_ms: loss.from_ms,
        to_ms: loss.to_ms,
        text: loss.sentence(),
        shards: &loss.shards,
        edges: &loss.edges,
        acknowledged: loss.is_acknowledged,
    }
}

pub fn cores_to_json<'a>(status: &'a StatusResponse) -> Vec<CoreSummary<'a>> {
    let core = |core: &'a CoreStatus| {
        let round_trips =
            core.round_trips_us.iter().map(|(to, us)| (name(status, to), *us as f64 / 1000.0));
        let faulty_links = core.faulty_links.iter().map(|FaultyLink { to, relay }| {
            (name(status, to), non_empty(relay).map(|relay| name(status, relay)))
        });
        CoreSummary {
            node: &core.node,
            name: &core.name,
            zone: &core.zone,
            address: &core.address,
            shards: core.holds,
            leaderships: core.leaderships,
            leads_metadata: core.leads_metadata,
            release: &core.release,
            newest_level: core.newest_level,
            round_trips_ms: round_trips.collect(),
            leaving: core.phase().leaving(),
            problem: non_empty(&core.problem),
            disk: core.disk.map(disk_to_json),
            clock_offset_ms: core.clock_offset_ms,
            disk_latency_ms: core.disk_latency_us.map(|us| us as f64 / 1000.0),
            slow_cause: non_empty(&core.slow_cause),
            faulty_links: faulty_links.collect(),
            reverted: core.is_reverted,
        }
    };
    status.cores.iter().map(core).collect()
}

fn disk_to_json(disk: DiskStatus) -> DiskSummary {
    let DiskStatus { size_bytes, free_bytes, has_forecast, full_in_days } = disk;
    DiskSummary { size_bytes, free_bytes, has_forecast, full_in_days }
}

/// The text, or `None` if it is empty, which is how protobuf leaves out a string.
pub fn non_empty(text: &str) -> Option<&str> {
    if text.is_empty() { None } else { Some(text) }
}

/// The name of a core, or its id if it is unknown.
pub fn name<'a>(status: &'a StatusResponse, node: &'a str) -> &'a str {
    let core = status.cores.iter().find(|core| core.node == node);
    core.and_then(|core| non_empty(&core.name)).unwrap_or(node)
}

pub fn shards_to_json<'a>(status: &'a StatusResponse) -> Vec<ShardSummary<'a>> {
    let replica = |replica: &'a ReplicaStatus| ReplicaSummary {
        node: &replica.node,
        name: name(status, &replica.node),
        entries: replica.entries,
        current: replica.is_current,
        failure: non_empty(&replica.failure),
    };
    let shard = |shard: &'a ShardStatus| ShardSummary {
        shard: shard.shard,
        leader: non_empty(&shard.leader).map(|leader| name(status, leader)),
        entries: shard.entries,
        complete_to_ms: shard.complete_to_ms,
        failure: non_empty(&shard.failure),
        shortage: non_empty(&shard.shortage),
        write_problem: shard.write_problem(),
        moving: shard.is_moving,
        diverged: shard.has_diverged,
        bytes: shard.bytes,
        bytes_to_copy: shard.bytes_to_copy,
        replicas: shard.replicas.iter().map(replica).collect(),
    };
    status.shards.iter().map(shard).collect()
}

/// Converts an edge's status to the JSON form that `tributary ctl -o json` and the web UI share.
pub fn edge_to_json(edge: &EdgeStatus) -> EdgeSummary<'_> {
    EdgeSummary {
        name: &edge.name,
        region: &edge.region,
        id: &edge.id,
        connected: edge.is_connected,
        signed_off_ms: edge.signed_off_ms,
        core: &edge.core,
        complete_to_ms: edge.complete_to_ms,
        reported_ms: edge.reported_ms,
        registry_version: edge.registry_version,
        behind: edge.is_lagging,
        waiting_messages: edge.waiting_messages,
        waiting_bytes: edge.waiting_bytes,
        clock_offset_ms: edge.clock_offset_ms,
        link: edge.link.map(|link| EdgeLinkSummary {
            transport: if link.is_tcp { "tcp" } else { "quic" },
            round_trip_ms: link.round_trip_us as f64 / 1000.0,
            sent_bytes: link.sent_bytes,
            received_bytes: link.received_bytes,
            has_backlog: link.has_backlog,
            catch_up_s: link.catch_up_s,
        }),
        scope: edge.scope.as_ref().map(scope_to_json),
    }
}

pub fn scope_to_json(EdgeScope { tenants, labels, max_rate }: &EdgeScope) -> ScopeSummary<'_> {
    let tenants = tenants.as_ref().map(|tenants| &tenants.names[..]);
    ScopeSummary { tenants, labels, max_rate: *max_rate }
}
