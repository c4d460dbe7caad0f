//! Removes the rows outside an edge's scope from its messages, before they enter a Raft log
//! (decision 0113).
//!
//! A reference or an exemplar has only an id. A core remembers the ids of the rows that it has seen
//! with their labels, and asks the shard's leader for the labels of all others.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;
use tributary_identity::is_on_loopback;
use tributary_metadata::{ClusterMetadata, DataLoss, LossCause};
use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{
    Delta, Labels, Limit, RowCheck, Section, Tenant, day_of, decode_exemplars, encode_exemplars,
    filter_batch, sections,
};
use tributary_proto::link::{CheckIds, CheckedIds, IdsOfDay};
use tributary_proto::{DeltaBatch, ProducerMessage, ProposeError, ShardId};
use tributary_raft::{Cluster, ReplicationError};
use tributary_runtime::off_runtime_if_large;
use tributary_store::DeleteRequest;
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::PeerName;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::throttle::Throttle;

/// The limit for one edge's known ids in each of two generations, which then take 36 MiB each.
/// Further ids evict no others, since an edge sends its series in cycles.
const MAX_IDS: usize = 3_600_000;
const GENERATION: Duration = Duration::from_secs(3600);
/// The largest number of pairs of a tenant and a day in one `CheckIds` request.
const DAYS_PER_REQUEST: usize = 256;
/// The bytes that looking up one day's index counts toward the rate limit of an edge's scope.
const DAY_BYTES: usize = 4 << 10;
/// The bytes that each visited index entry counts toward the rate limit of an edge's scope.
const ENTRY_BYTES: u64 = 64;

/// Ids by their tenant, their day, and whether they are those of groups.
type IdsByDay = BTreeMap<(Tenant, i64, bool), BTreeSet<u128>>;

/// A cache of the series and group ids whose labels are known to be in the scope of one edge, as
/// hashes. Evicting an id is always safe, since it is then looked up again.
pub(super) struct KnownIds {
    /// The seed of the hashes. It is secret, so that an edge cannot make two ids collide.
    seed: u64,
    recent: HashSet<u64>,
    earlier: HashSet<u64>,
    recent_since: Instant,
}

pub(super) struct RowFilter<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) edge: &'a PeerName,
    pub(super) check: RowCheck<'a>,
    pub(super) known: &'a Mutex<KnownIds>,
    pub(super) throttle: &'a Throttle,
    pub(super) shard: ShardId,
}

/// The result of checking a batch against an edge's scope without any lookup: whether it has rows
/// outside the scope, and the ids whose labels still have to be looked up.
#[derive(Default)]
struct Findings {
    has_foreign_rows: bool,
    unknown: IdsByDay,
}

/// The check of an edge's rows against its scope. `None` if the edge has no scope.
pub(super) fn row_check<'a>(
    metadata: &'a ClusterMetadata,
    edge: &'a PeerName,
) -> Option<RowCheck<'a>> {
    let scope = metadata.registrations.scope_of(edge)?;
    let is_on_loopback =
        metadata.membership.cores.values().all(|core| is_on_loopback(&core.address));
    Some(RowCheck { scope, edge: edge.short(), is_on_loopback })
}

impl RowFilter<'_> {
    pub(super) async fn apply(&self, message: &mut ProducerMessage) -> Result<(), ProposeError> {
        Limit::BATCH_BYTES.check(message.payload_bytes()).map_err(|error| self.malformed(error))?;
        match message {
            ProducerMessage::Batch(batch) => self.filter_rows(batch).await,
            ProducerMessage::Exemplars { payload, .. } => self.filter_exemplars(payload).await,
            ProducerMessage::Watermark { .. }
            | ProducerMessage::Gap { .. }
            | ProducerMessage::Close { .. } => Ok(()),
        }
    }

    async fn filter_rows(&self, batch: &mut DeltaBatch) -> Result<(), ProposeError> {
        let bytes = batch.payload.len();
        let found = off_runtime_if_large(bytes, || self.examine(&batch.payload));
        let Findings { has_foreign_rows, unknown } =
            found.map_err(|error| self.malformed(error))?;
        let foreign = self.foreign_ids(unknown).await?;
        if !has_foreign_rows && foreign.is_empty() {
            return Ok(());
        }
        // The shard cannot check the digest of a filtered batch.
        if xxh3_128(&batch.payload) != batch.digest.0 {
            return Err(self.malformed("the batch does not have the digest that it states"));
        }
        let mut tenants = BTreeSet::new();
        let mut from = self.cluster.now();
        let keep = |tenant: &Tenant, row: &Section<'_>| {
            let is_kept = match *row {
                Section::Series { id, labels: None, .. } => {
                    !foreign.contains(&(tenant.clone(), id.0))
                }
                _ => self.allows(tenant, row),
            };
            if !is_kept && !self.may_be_own_metric(tenant, row) {
                tenants.insert(tenant.clone());
                from = from.min(first_time(row));
            }
            is_kept
        };
        let filtered = off_runtime_if_large(bytes, || filter_batch(&batch.payload, keep));
        batch.payload = filtered.map_err(|error| self.malformed(error))?.into();
        self.record(from, tenants).await
    }

    /// Removes the exemplars outside the scope from a payload. They add nothing to the counters, so
    /// dropping them is not recorded as a loss.
    async fn filter_exemplars(&self, payload: &mut Bytes) -> Result<(), ProposeError> {
        let decoded = off_runtime_if_large(payload.len(), || decode_exemplars(payload));
        let mut exemplars = decoded.map_err(|error| self.malformed(error))?;
        let tenants = exemplars.len();
        exemplars.retain(|tenant, _| self.check.scope.has_tenant(tenant.as_str()));
        let mut unknown = IdsByDay::new();
        for (tenant, by_group) in
            exemplars.iter().filter(|(tenant, _)| !self.check.allows_all_of(tenant))
        {
            let mut known = self.known.lock();
            let seed = self.seed(&known, tenant, true);
            for (id, group_exemplars) in
                by_group.iter().filter(|(id, _)| !known.contains(seed, id.0))
            {
                let day = group_exemplars.iter().next().map_or(0, |(minute, _)| day_of(minute));
                unknown.entry((tenant.clone(), day, true)).or_default().insert(id.0);
            }
        }
        let foreign = self.foreign_ids(unknown).await?;
        if exemplars.len() < tenants || !foreign.is_empty() {
            for (tenant, by_group) in &mut exemplars {
                by_group.retain(|id, _| !foreign.contains(&(tenant.clone(), id.0)));
            }
            *payload = encode_exemplars(&exemplars).into();
        }
        Ok(())
    }

    /// Checks the rows of a batch that carry labels against the edge's scope, and caches the ids of
    /// those within it. For rows with only an id, it collects the ids that are not in the cache.
    fn examine(&self, batch: &[u8]) -> Result<Findings, DecodeError> {
        let mut findings = Findings::default();
        let mut tenant = Tenant::default();
        let mut is_allowed = false;
        let mut seeds = [0; 2];
        sections(batch, |section| {
            match section {
                Section::Tenant(next) => {
                    is_allowed = self.check.allows_all_of(&next);
                    let known = self.known.lock();
                    seeds = [false, true].map(|are_groups| self.seed(&known, &next, are_groups));
                    tenant = next;
                }
                _ if is_allowed => {}
                Section::Layout(..) => {}
                Section::Series { id, labels: None, points } => {
                    if !self.known.lock().contains(seeds[0], id.0) {
                        let key = (tenant.clone(), day_of(points[0].0), false);
                        findings.unknown.entry(key).or_default().insert(id.0);
                    }
                }
                _ if !self.allows(&tenant, &section) => findings.has_foreign_rows = true,
                Section::Series { id, .. } => self.known.lock().insert(seeds[0], id.0),
                Section::Group { id, .. } => self.known.lock().insert(seeds[1], id.0),
            }
            Ok(())
        })?;
        Ok(findings)
    }

    fn allows(&self, tenant: &Tenant, row: &Section<'_>) -> bool {
        match *row {
            Section::Group { definition, .. } => self.check.allows_group(tenant, definition),
            Section::Series { labels: Some(labels), .. } => {
                self.check.allows_series(tenant, labels)
            }
            _ => false,
        }
    }

    /// Whether a row may be one of the edge's metrics about itself. An edge may still have those
    /// for a tenant that has left its scope, and dropping them is no loss.
    fn may_be_own_metric(&self, tenant: &Tenant, row: &Section<'_>) -> bool {
        let Section::Series { labels, .. } = *row else { return false };
        let is_own = |encoded| {
            Labels::decode(&mut Reader::new(encoded))
                .is_ok_and(|labels| self.check.is_own(tenant, &labels))
        };
        tenant.is_system() && labels.is_none_or(is_own)
    }

    /// Looks up the `unknown` ids in the shard, and returns those that it does not have, or whose
    /// labels are outside the edge's scope.
    async fn foreign_ids(
        &self,
        mut unknown: IdsByDay,
    ) -> Result<BTreeSet<(Tenant, u128)>, ProposeError> {
        // No labels could bring the rows of other tenants into the scope.
        let may_be_own = |tenant: &Tenant| {
            self.check.scope.has_tenant(tenant.as_str())
                || tenant.is_system()
                || (tenant.is_built_in() && self.check.is_on_loopback)
        };
        let mut asked: Vec<_> =
            unknown.iter_mut().filter(|((tenant, ..), _)| may_be_own(tenant)).collect();
        for chunk in asked.chunks_mut(DAYS_PER_REQUEST) {
            let admitted =
                self.throttle.admit_bytes(self.check.scope.max_rate, chunk.len() * DAY_BYTES);
            admitted.await.map_err(|error| self.unavailable(error))?;
            let days = chunk.iter().map(|((tenant, day, are_groups), ids)| IdsOfDay {
                tenant: tenant.to_string(),
                day_ms: day
                    .saturating_mul(Millis::DAY.as_ms())
                    .saturating_add((Millis::DAY / 2).as_ms()),
                are_groups: *are_groups,
                ids: ids.iter().flat_map(|id| id.to_be_bytes()).collect(),
            });
            let request = CheckIds {
                shard: self.shard.0.into(),
                edge: self.edge.to_string(),
                days: days.collect(),
            };
            let lookup = self.throttle.begin_lookup(self.check.scope.max_rate).await;
            let checked = match self.cluster.leader(self.shard) {
                Some(leader) if leader != self.cluster.id() => {
                    self.cluster.ask(leader, request).await
                }
                _ => check_ids(self.cluster, request).await,
            };
            let CheckedIds { days, visited } = checked.map_err(|error| self.unavailable(error))?;
            lookup.finish(visited * ENTRY_BYTES);
            let mut known = self.known.lock();
            for (((tenant, _, are_groups), ids), own) in chunk.iter_mut().zip(days) {
                let seed = self.seed(&known, tenant, *are_groups);
                for id in ids_in(&own.ids) {
                    if ids.remove(&id) {
                        known.insert(seed, id);
                    }
                }
            }
        }
        Ok(unknown
            .into_iter()
            .flat_map(|((tenant, ..), ids)| ids.into_iter().map(move |id| (tenant.clone(), id)))
            .collect())
    }

    /// Records a data loss for rows that are dropped because they are outside the edge's scope,
    /// before the shard goes on without them. Only tenants in the scope are warned of it, or the
    /// edge could put a warning on the queries of any tenant.
    async fn record(
        &self,
        from: Timestamp,
        mut tenants: BTreeSet<Tenant>,
    ) -> Result<(), ProposeError> {
        let metadata = self.cluster.metadata();
        let log = metadata.delete_log();
        let deletes = log.kept().iter().filter_map(|encoded| DeleteRequest::decode(encoded).ok());
        // What was on its way when its tenant was deleted is no loss.
        for delete in deletes.filter(|delete| delete.id.erases()) {
            if !metadata.tenant_registry.has_tenant(&delete.tenant) {
                tenants.remove(&delete.tenant);
            }
        }
        if tenants.is_empty() {
            return Ok(());
        }
        let scope = self.check.scope;
        let lacks_labels = tenants.iter().any(|tenant| scope.has_tenant(tenant.as_str()));
        let shards = 0..self.cluster.store().shards();
        let loss = DataLoss {
            edges: [self.edge.to_string()].into(),
            tenants: if lacks_labels { scope.tenants.clone() } else { Some(BTreeSet::new()) },
            ..DataLoss::after(LossCause::OutsideScope, from, self.cluster.now(), shards)
        };
        if !metadata.losses.has(&loss) {
            self.throttle.admit_change().await.map_err(|error| self.unavailable(error))?;
            let tenants = tenants.iter().take(8).map(Tenant::as_str).collect::<Vec<_>>().join(", ");
            warn!(edge = %self.edge, tenants, scope = %self.check.scope, "rows outside the scope of an edge are dropped");
            self.cluster.record_loss(loss).await.map_err(|error| self.unavailable(error))?;
        }
        Ok(())
    }

    /// The seed for the hashes of a tenant's known ids. It depends on the scope, so that an id that
    /// is known under one scope does not count under another.
    fn seed(&self, known: &KnownIds, tenant: &Tenant, are_groups: bool) -> u64 {
        let scope = self.check.scope;
        let flags = [are_groups, scope.has_tenant(tenant.as_str())].map(u8::from);
        let labels =
            scope.labels.iter().flat_map(|(name, value)| [name, value].map(String::as_bytes));
        let parts = [&flags[..], tenant.as_str().as_bytes()].into_iter().chain(labels);
        parts.fold(known.seed, |seed, part| xxh3_64_with_seed(part, seed))
    }

    fn malformed(&self, reason: impl ToString) -> ProposeError {
        ProposeError::Malformed { shard: self.shard, reason: reason.to_string() }
    }

    fn unavailable(&self, reason: impl ToString) -> ProposeError {
        ProposeError::Unavailable { shard: self.shard, reason: reason.to_string() }
    }
}

/// Looks up ids in this core's replica of a shard, and returns those whose labels are in the edge's
/// scope.
pub(crate) async fn check_ids(
    cluster: &Cluster,
    CheckIds { shard, edge, mut days }: CheckIds,
) -> Result<CheckedIds, ReplicationError> {
    let view = cluster.latest_view(cluster.shard(shard)?).await?;
    let metadata = cluster.metadata();
    let edge = edge.parse().map_err(|_| DecodeError::Bad("name of an edge"))?;
    let check = row_check(&metadata, &edge).ok_or(ReplicationError::Lagging)?;
    let mut visited = 0;
    for IdsOfDay { tenant, day_ms, are_groups, ids } in &mut days {
        let tenant = Tenant::new(tenant).map_err(|_| DecodeError::Bad("tenant"))?;
        let wanted: BTreeSet<_> = ids_in(ids).collect();
        let allows = if *are_groups { RowCheck::allows_group } else { RowCheck::allows_series };
        let mut own = Vec::new();
        let visit = &mut |id, encoded: &[u8]| {
            visited += 1;
            if wanted.contains(&id) && allows(&check, &tenant, encoded) {
                own.extend(id.to_be_bytes());
            }
            Ok(())
        };
        let day = Timestamp::from_ms(*day_ms);
        let read = view.visit_index_of_day(&tenant, day, *are_groups, visit).await;
        read.map_err(|_| ReplicationError::Lagging)?;
        *ids = own.into();
    }
    Ok(CheckedIds { days, visited })
}

impl Default for KnownIds {
    fn default() -> Self {
        KnownIds {
            seed: rand::random(),
            recent: HashSet::default(),
            earlier: HashSet::default(),
            recent_since: Instant::now(),
        }
    }
}

impl KnownIds {
    fn contains(&mut self, seed: u64, id: u128) -> bool {
        let hash = xxh3_64_with_seed(&id.to_le_bytes(), seed);
        if self.recent.contains(&hash) {
            return true;
        }
        let is_known = self.earlier.contains(&hash);
        if is_known {
            self.insert(seed, id);
        }
        is_known
    }

    fn insert(&mut self, seed: u64, id: u128) {
        if self.recent.len() < MAX_IDS {
            self.recent.insert(xxh3_64_with_seed(&id.to_le_bytes(), seed));
        }
    }

    /// Forgets the ids that were not used for an hour or two.
    pub(super) fn expire(&mut self) {
        if self.recent_since.elapsed() >= GENERATION {
            self.earlier = std::mem::take(&mut self.recent);
            self.recent_since = Instant::now();
        }
    }
}

fn ids_in(bytes: &[u8]) -> impl Iterator<Item = u128> {
    bytes.as_chunks().0.iter().map(|id| u128::from_be_bytes(*id))
}

fn first_time(row: &Section<'_>) -> Timestamp {
    let mut first = Timestamp::MAX;
    match *row {
        Section::Group { deltas, .. } => {
            let _ = deltas
                .each(None, &mut Delta::default(), |end, _| first = first.min(end.timestamp()));
        }
        Section::Series { points: [(time, _), ..], .. } => first = *time,
        _ => {}
    }
    first
}
