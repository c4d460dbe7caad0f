//! The status of the cluster: each core reports on its own replicas, and the core that was asked
//! unites the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use prost::Message;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tributary_admin_proto::{
    BackupStatus, CorePhase, CoreStatus, EdgeStatus, FaultyLink, LogEntryId, LossStatus,
    ReplicaStatus, ShardStatus, StatusResponse,
};
use tributary_metadata::{DataLoss, Departure, RaftGroupId, id_text, newest_level};
use tributary_model::Tenant;
use tributary_proto::link::Status;
use tributary_proto::{EdgeId, ShardId};
use tributary_raft::{Cluster, ReplicationError};
use tributary_rules::{Rules, RulesHealth};
use tributary_store::{EntryId, ShardFailure};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::PeerName;

use super::backup::{backup_status, backup_warnings};
use super::divergence::Divergence;
use super::edge_reports::EdgeReports;
use super::gray_failures::{about_edges, about_past_revert, gray_failure_warnings};
use super::readiness::{is_heard, reason_not_ready};
use super::warnings::{about_configuration, warnings};
use crate::disk::DiskMonitor;

/// The timeout for another core's status report. A core that has been silent for this long is not
/// asked.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between two comparisons of the replicas. It is no multiple of a window, so that it
/// does not always meet the moment in which edges flush.
const COMPARE_EVERY: Duration = Duration::from_secs(61);

/// The report of each core, or the reason why there is none.
type Reports = BTreeMap<u64, Result<StatusResponse, ReportError>>;

#[derive(Debug, Error)]
enum ReportError {
    #[error("no answer for {} s", .0.as_secs())]
    Silent(Duration),
    #[error("no answer")]
    Timeout,
    #[error(transparent)]
    Failed(#[from] ReplicationError),
    #[error("its status cannot be read: {0}")]
    Malformed(prost::DecodeError),
}

/// A callback that returns why a task of the backup fails on this core, or `None` while none does.
pub type BackupProblem = Arc<dyn Fn() -> Option<String> + Send + Sync>;

/// Finds out the status of the cluster.
#[derive(Clone)]
pub struct ClusterStatus {
    cluster: Cluster,
    reports: Arc<EdgeReports>,
    disk: Arc<DiskMonitor>,
    rules: Arc<Rules>,
    backup_problem: BackupProblem,
    /// The settings that the configuration of this core names.
    configured_settings: Arc<BTreeMap<String, u64>>,
    divergence: Arc<Divergence>,
}

impl ClusterStatus {
    pub(crate) fn new(
        cluster: Cluster,
        reports: Arc<EdgeReports>,
        disk: Arc<DiskMonitor>,
        rules: Arc<Rules>,
        backup_problem: BackupProblem,
        configured_settings: BTreeMap<String, u64>,
    ) -> Self {
        ClusterStatus {
            cluster,
            reports,
            disk,
            rules,
            backup_problem,
            configured_settings: configured_settings.into(),
            divergence: Arc::default(),
        }
    }

    /// Compares the replicas periodically, even if nobody asks for the status.
    pub(crate) async fn keep_comparing(&self) -> Infallible {
        loop {
            sleep(COMPARE_EVERY).await;
            if !self.cluster.is_alone() {
                self.get().await;
            }
        }
    }

    pub(super) fn diverged_raft_groups(&self) -> usize {
        self.divergence.count()
    }

    pub(super) fn replaced_edges(&self) -> BTreeSet<EdgeId> {
        self.rules.replaced_edges()
    }

    /// The status of the backup. `None` if no core has a backup URL.
    pub fn backup(&self) -> Option<BackupStatus> {
        backup_status(&self.cluster.metadata())
    }

    /// Says why this core is not of full use yet after its start, so that the next core should not
    /// be restarted.
    pub async fn reason_not_ready(&self) -> Option<String> {
        reason_not_ready(&self.cluster, &self.get().await)
    }

    /// Whether a node runs and is in touch with the cluster.
    pub(crate) async fn is_connected(&self, name: &PeerName) -> bool {
        if let PeerName::Core(core) = name {
            let Some(id) = self.cluster.membership().id_of(core) else { return false };
            return self.cluster.answers(id).await || is_heard(&self.get().await, id);
        }
        let status = self.get().await;
        let metadata = self.cluster.metadata();
        let has_name =
            |id| metadata.edges.get(id).is_some_and(|edge| edge.name == *name && edge.is_awaited());
        status.edges.iter().any(|edge| edge.is_connected && has_name(&edge.id))
    }

    /// The report of this core. Its list of shards includes the other Raft groups.
    pub(crate) async fn own_status(&self) -> StatusResponse {
        let (views, failures) = self.cluster.store().views_and_failures();
        let membership = self.cluster.membership();
        let mut shards = Vec::new();
        for view in views {
            let bytes = view.total_bytes().await.unwrap_or(0);
            let complete_to =
                view.completeness().for_awaited_edges(|edge| membership.is_awaited(edge));
            shards.push(ShardStatus {
                bytes,
                complete_to_ms: complete_to.map(Timestamp::as_ms),
                ..self.own_replica(
                    view.shard().into(),
                    view.entries(),
                    Some(view.state_digest()),
                    None,
                )
            });
        }
        shards.extend(
            failures
                .iter()
                .map(|failure| self.own_replica(failure.shard.into(), 0, None, Some(failure))),
        );
        for group in RaftGroupId::ON_ALL_CORES {
            let is_compared = group == RaftGroupId::METADATA && !self.cluster.is_alone();
            let state = if is_compared { self.cluster.metadata_digest() } else { None };
            let (entries, digest) = state.unzip();
            let entries = entries.or_else(|| self.cluster.applied_entries(group));
            shards.extend(entries.map(|entries| self.own_replica(group, entries, digest, None)));
        }
        let others = self.cluster.other_cores().into_iter();
        let round_trips_us = others
            .filter(|core| self.cluster.silence(*core) < STATUS_TIMEOUT)
            .filter_map(|core| {
                Some((id_text(core), self.cluster.round_trip(core)?.as_micros() as u64))
            })
            .collect();
        let name = membership.name(self.cluster.id());
        let blocked =
            (0..membership.shards).filter(|shard| self.cluster.is_blocked(ShardId(*shard)));
        let faulty_links = self.cluster.faulty_links().into_iter().map(|(to, relay)| FaultyLink {
            to: id_text(to),
            relay: relay.map(id_text).unwrap_or_default(),
        });
        let RulesHealth { lag: rules_lag, notification_problems, warnings: about_rules } =
            self.rules.health();
        let mut warnings: Vec<_> = about_past_revert(&self.cluster).into_iter().collect();
        warnings.extend(about_rules);
        warnings.extend(about_configuration(&name, &self.configured_settings, membership.settings));
        StatusResponse {
            shards,
            cores: vec![CoreStatus {
                faulty_links: faulty_links.collect(),
                rules_lag_ms: rules_lag.map(Millis::as_ms),
                notification_problems,
                round_trips_us,
                registry_version: self.cluster.access().tenant_registry().version,
                backup_problem: (self.backup_problem)().unwrap_or_default(),
                disk: self.disk.status(),
                blocked_shards: blocked.map(u32::from).collect(),
                ..CoreStatus::default()
            }],
            edges: self
                .reports
                .all()
                .into_iter()
                .map(|edge| EdgeStatus { core: name.clone(), ..edge })
                .collect(),
            warnings,
            ..StatusResponse::default()
        }
    }

    /// Asks all cores for their reports, and merges them into the status of the cluster. It lists
    /// all cores, and the replicas of those that respond.
    pub async fn get(&self) -> StatusResponse {
        let membership = self.cluster.membership();
        let asked: Vec<_> = membership.cores.keys().map(|id| self.report_of(*id)).collect();
        let reports = join_all(asked).await;
        let reports: Reports = membership.cores.keys().copied().zip(reports).collect();
        let mut shards = merge(
            self.cluster.topology().voters.keys().copied(),
            reports.values().flatten().flat_map(|report| &report.shards),
        );
        for shard in &mut shards {
            self.compare_with_ring(shard, &reports);
            self.divergence.check(shard);
        }
        let metadata_group = shards.pop();
        let rule_states = shards.pop();
        let mut edges: Vec<_> =
            reports.values().flatten().flat_map(|report| report.edges.clone()).collect();
        // Only the latest report of each edge is kept.
        edges.sort_by(|a, b| {
            (&a.id, b.is_connected, b.reported_ms).cmp(&(&b.id, a.is_connected, a.reported_ms))
        });
        edges.dedup_by(|a, b| a.id == b.id);
        let metadata = self.cluster.metadata();
        let evaluator = self.cluster.rule_states().evaluator_of(&Tenant::default());
        let cores = membership.cores.iter().map(|(id, member)| {
            let node = id_text(*id);
            let placements = metadata.placements.iter().filter(|(id, _)| id.is_shard());
            let reported = reports[id].as_ref().ok().and_then(|report| report.cores.first());
            let condition = self.cluster.condition_of(*id);
            CoreStatus {
                address: member.address.clone(),
                name: member.name.clone(),
                zone: member.zone.clone(),
                release: member.release.clone(),
                newest_level: newest_level(member),
                holds: placements.filter(|(_, placement)| placement.voters.contains(id)).count()
                    as u32,
                leaderships: shards.iter().filter(|shard| shard.leader == node).count() as u32,
                leads_metadata: metadata_group.as_ref().is_some_and(|group| group.leader == node),
                problem: reports[id].as_ref().err().map(ToString::to_string).unwrap_or_default(),
                is_up: reports[id].is_ok(),
                phase: phase(membership.departures.get(id)).into(),
                clock_offset_ms: condition.map(|core| core.clock_offset.as_ms()),
                disk_latency_us: condition.and_then(|core| Some(core.latencies?.disk_us)),
                slow_cause: condition.map_or("", |core| core.slow_cause.label()).into(),
                is_reverted: condition.is_some_and(|core| core.is_reverted),
                node,
                // The other fields are what the core knows first-hand.
                ..reported.cloned().unwrap_or_default()
            }
        });
        let mut cores: Vec<_> = cores.collect();
        cores.sort_by(|a, b| a.name.cmp(&b.name));
        for shard in &mut shards {
            shard.refusal = self.refusal(shard.shard, &cores).into();
        }
        let mut status = StatusResponse {
            cluster: membership.cluster.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            node: id_text(self.cluster.id()),
            level: membership.level,
            generation: membership.generation.into(),
            registry_version: metadata.tenant_registry.version,
            evaluator: evaluator.map(|evaluator| id_text(evaluator.core)).unwrap_or_default(),
            settings: membership.settings.by_name(),
            warnings: Vec::new(),
            losses: metadata.losses.all().iter().map(loss_status).collect(),
            backup: backup_status(&metadata),
            cores,
            shards,
            metadata: metadata_group,
            rule_states,
            edges,
        };
        status.warnings = warnings(&self.cluster, &status);
        let diverged = self.divergence.cores();
        status.warnings.extend(gray_failure_warnings(&self.cluster, &status, &diverged));
        status.warnings.extend(about_edges(&self.cluster, &status, &self.replaced_edges()));
        let first_hand = reports.into_values().flatten().flat_map(|report| report.warnings);
        status.warnings.extend(first_hand);
        status.warnings.extend(backup_warnings(&metadata, self.cluster.now(), &status.cores));
        status
    }

    /// Why a shard refuses writes even with a leader. It is empty if the shard does not.
    fn refusal(&self, shard: u32, cores: &[CoreStatus]) -> &'static str {
        if !self.cluster.has_disk_space(ShardId(shard as u16)) {
            "most disks that hold them are nearly full"
        } else if cores.iter().any(|core| core.blocked_shards.contains(&shard)) {
            "they have lost batches that they had acknowledged"
        } else {
            ""
        }
    }

    async fn report_of(&self, core: u64) -> Result<StatusResponse, ReportError> {
        if core == self.cluster.id() {
            return Ok(self.own_status().await);
        }
        let silence = self.cluster.silence(core);
        if silence > STATUS_TIMEOUT {
            return Err(ReportError::Silent(silence));
        }
        let asked = timeout(STATUS_TIMEOUT, self.cluster.ask(core, Status {}));
        let encoded = asked.await.map_err(|_| ReportError::Timeout)??;
        let report = StatusResponse::decode(encoded).map_err(ReportError::Malformed);
        report.inspect_err(|error| self.cluster.report_protocol_error(core, &error.to_string()))
    }

    /// Compares a shard's replicas with the cores that the ring assigns to it, and notes in `shard`
    /// which replicas are missing or unhealthy, and which still have to move.
    fn compare_with_ring(&self, shard: &mut ShardStatus, reports: &Reports) {
        let id = RaftGroupId(shard.shard);
        let topology = self.cluster.topology();
        let voters = self
            .cluster
            .metadata()
            .placements
            .get(&id)
            .map(|placement| placement.voters.clone())
            .unwrap_or_default();
        let wanted = &topology.voters[&id];
        let replica = |core| shard.replicas.iter().find(|replica| replica.node == id_text(core));
        let fault = |core: &u64| {
            let fault = match replica(*core) {
                Some(replica) if replica.is_current => return None,
                Some(ReplicaStatus { stopped_at: Some(entry), .. }) => {
                    &format!("cannot apply the entry {}", entry.index)
                }
                Some(replica) if !replica.failure.is_empty() => "has a damaged replica",
                Some(_) if self.cluster.is_low_on_space(*core) => "has a full disk",
                Some(_) if shard.leader.is_empty() => "has no leader",
                Some(_) => "is catching up",
                None if topology.membership.is_lost(*core) => "was lost",
                None if reports.get(core).is_some_and(Result::is_ok) => "waits for a copy",
                None => "is unreachable",
            };
            Some(format!("{} {fault}", topology.membership.name(*core)))
        };
        let mut faults: Vec<_> = voters.iter().filter_map(fault).collect();
        faults.sort();
        if let Some(rebuild) = topology.membership.rebuilds.get(&id.number()) {
            shard.is_being_rebuilt = true;
            faults = vec![format!("{} is rebuilding it", topology.membership.name(rebuild.core))];
        }
        if voters.len() < wanted.len() {
            faults.push("new replicas are being added".into());
        }
        let to_copy = wanted.iter().filter(|core| match replica(**core) {
            Some(replica) => !replica.failure.is_empty(),
            None => reports.get(core).is_some_and(Result::is_ok),
        });
        shard.bytes_to_copy = to_copy.count() as u64 * shard.bytes;
        shard.shortage = faults.join(", ");
        shard.is_moving = voters != wanted.iter().copied().collect();
    }

    fn own_replica(
        &self,
        group: RaftGroupId,
        entries: u64,
        digest: Option<u64>,
        failure: Option<&ShardFailure>,
    ) -> ShardStatus {
        let stopped_at = failure.and_then(|failure| failure.stopped_at);
        let stopped_at = stopped_at.map(|EntryId { index, hash }| LogEntryId { index, hash });
        let failure = failure.map(ToString::to_string).unwrap_or_default();
        let node = id_text(self.cluster.id());
        let log_end = self.cluster.log_end(group).unwrap_or_default();
        let is_leader = self.cluster.is_confirmed_leader(group);
        ShardStatus {
            shard: group.0,
            entries,
            leader: if is_leader { node.clone() } else { String::new() },
            replicas: vec![ReplicaStatus {
                node,
                entries,
                failure: failure.clone(),
                is_current: self.cluster.is_current(group),
                stopped_at,
                log_term: log_end.leader.term,
                log_entries: log_end.entries,
                digest,
            }],
            failure,
            ..ShardStatus::default()
        }
    }
}

fn loss_status(loss: &DataLoss) -> LossStatus {
    LossStatus {
        id: loss.id,
        from_ms: (loss.from > Timestamp::EPOCH).then_some(loss.from.as_ms()),
        to_ms: loss.to.as_ms(),
        period: loss.period(),
        shards: loss.shards.iter().copied().map(u32::from).collect(),
        causes: loss.causes.iter().map(ToString::to_string).collect(),
        edges: loss.edges.iter().cloned().collect(),
        is_acknowledged: loss.is_acknowledged,
        tenants: tributary_access::stored::Field::to_field(&loss.tenants),
    }
}

fn phase(departure: Option<&Departure>) -> CorePhase {
    match departure {
        None => CorePhase::Member,
        Some(Departure::Draining) => CorePhase::SendingJournal,
        Some(Departure::JournalSent) => CorePhase::Draining,
        Some(Departure::Lost) => CorePhase::BeingReplaced,
    }
}

/// Merges the reports of several cores about the same Raft groups.
fn merge<'a>(
    ids: impl Iterator<Item = RaftGroupId>,
    reports: impl Iterator<Item = &'a ShardStatus>,
) -> Vec<ShardStatus> {
    let mut merged = BTreeMap::new();
    for RaftGroupId(shard) in ids {
        let failure = "no reachable core has a healthy replica".into();
        merged.insert(shard, ShardStatus { shard, failure, ..ShardStatus::default() });
    }
    for report in reports {
        let Some(shard) = merged.get_mut(&report.shard) else { continue };
        if report.failure.is_empty() {
            shard.failure.clear();
        }
        if !report.leader.is_empty() {
            shard.leader.clone_from(&report.leader);
        }
        shard.entries = shard.entries.max(report.entries);
        shard.bytes = shard.bytes.max(report.bytes);
        shard.complete_to_ms = shard.complete_to_ms.max(report.complete_to_ms);
        shard.replicas.extend(report.replicas.iter().cloned());
    }
    merged.into_values().collect()
}
