//! Serves the requests of edges.
//!
//! An edge changes its core after the response `Elsewhere`. So a core gives that response only for
//! reasons of its own, and never because one shard is unavailable.
//!
//! An edge may be stolen, so each request is confined to its scope (decision 0113).

mod proposals;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};
use tracing::info;
use tributary_access::stored::Stored;
use tributary_link::PeerIdentity;
use tributary_metadata::{ClusterMetadata, EdgeMember, MetadataCommand, RaftGroupId};
use tributary_model::codec::DecodeError;
use tributary_model::{EdgeScope, Feed, Tenant};
use tributary_proto::link::{
    CopyUpdate, ElectReplicas, Empty, Hello, HelloResponse, Levels, ListProducers, ReportLoss,
    RequestKind, ResponseKind, ShareDecisions, ShareNames, UpdateCopy, Watch, WatchResponse,
};
use tributary_proto::{EdgeId, ReplicaElector, ShardId, Shards};
use tributary_raft::{ChangeError, Cluster};
use tributary_store::DeleteRequest;
use tributary_time::{Millis, Timestamp};

use super::sources::source_changes;
use crate::control::Control;
use crate::edges::accounts::EdgeAccount;
use crate::edges::redirects::Redirects;
use crate::edges::throttle::Throttled;
use crate::ha_pairs::HaPairs;
use crate::status::EdgeReport;

const NO_QUORUM: &str = "this core cannot reach a quorum of the cores";
/// How long a new edge waits for its entry in the cluster metadata. Then it tries another core.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an edge's `Watch` request, a long poll, waits for a change of the tenant registry or
/// the membership.
const WATCH_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a `Watch` looks whether the edge was removed, the membership has changed, or this core
/// stops.
const WATCH_CHECK_EVERY: Duration = Duration::from_millis(250);
const REMOVED: &str = "this edge was removed from its cluster: switch it off, or start it with an empty data folder and a new token";
pub(super) const TOO_OLD_FOR_LABELS: &str = "an edge of release 0.1.0 adds no other label of a scope than the region of its token: upgrade it first";
const UNREGISTERED: &str = "the cluster has no registration of this edge: start it with a new token from 'tributary ctl edge token --name'";

/// The result of a step in serving an edge's request. An error is the rejection that the edge gets.
type Answered<T> = Result<T, EdgeRejection>;

pub(crate) enum EdgeRejection {
    Elsewhere(String),
    Unavailable(String),
    Rejected(String),
}

impl From<EdgeRejection> for ResponseKind {
    fn from(refusal: EdgeRejection) -> Self {
        match refusal {
            EdgeRejection::Elsewhere(reason) => ResponseKind::Elsewhere(reason),
            EdgeRejection::Unavailable(reason) => ResponseKind::Unavailable(reason),
            EdgeRejection::Rejected(reason) => ResponseKind::Rejected(reason),
        }
    }
}

impl From<Throttled> for EdgeRejection {
    fn from(throttled: Throttled) -> Self {
        EdgeRejection::Unavailable(throttled.to_string())
    }
}

/// The service for one request of an edge.
pub(crate) struct EdgeService<'a> {
    control: &'a Control,
    cluster: &'a Cluster,
    redirects: &'a Redirects,
    peer: &'a PeerIdentity,
    account: Arc<EdgeAccount>,
    /// The cluster metadata when the request has arrived, which has the edge's scope.
    arrival: Arc<ClusterMetadata>,
}

impl<'a> EdgeService<'a> {
    pub(crate) fn new(
        control: &'a Control,
        redirects: &'a Redirects,
        peer: &'a PeerIdentity,
    ) -> Self {
        let cluster = &control.cluster;
        let account = control.accounts.for_edge(&peer.name);
        EdgeService { control, cluster, redirects, peer, account, arrival: cluster.metadata() }
    }

    /// Serves one request of the edge. The match has no default arm, so a new kind of request does
    /// not compile until someone has decided whether edges may send it.
    pub(crate) async fn answer(
        mut self,
        request: RequestKind,
        bulk: Bytes,
    ) -> Answered<ResponseKind> {
        use RequestKind::*;

        if !matches!(request, Propose(_) | ProposeBundle(_)) {
            self.account.throttle.admit_request().await?;
        }
        self.await_registration().await?;
        match request {
            Hello(request) => Box::pin(self.hello(request)).await,
            Propose(request) => self.propose(request, bulk).await,
            ProposeBundle(request) => self.propose_bundle(request, bulk).await,
            Watch(request) => self.watch(request).await,
            ShareDecisions(request) => self.share_decisions(request).await,
            ElectReplicas(request) => self.elect_replicas(request).await,
            ListProducers(request) => Box::pin(self.list_producers(request)).await,
            ReportLoss(request) => Box::pin(self.report_loss(request)).await,
            ShareNames(request) => Box::pin(self.share_names(request)).await,
            UpdateCopy(request) => Box::pin(self.update_copy(request)).await,
            Identify(_)
            | Status(_)
            | ReadShards(_)
            | CloseEdges(_)
            | Delete(_)
            | Join(_)
            | Heartbeat(_)
            | Usage(_)
            | CompareRequests(_)
            | CountLabelSets(_)
            | FetchCa(_)
            | CheckIds(_)
            | Relay(_)
            | AppendEntries(_)
            | RequestVote(_)
            | Forward(_)
            | CatchUp(_)
            | Export(_)
            | ReadFile(_)
            | ReleaseExport(_)
            | ReplicaSize(_)
            | TransferLeadership(_) => {
                Err(EdgeRejection::Rejected(format!("{} is not a core", self.peer.name)))
            }
        }
    }

    /// Catches up with the cluster metadata if this core lacks the edge's registration, and rejects
    /// the edge if there is none, since it would have no scope. It has just joined at another core,
    /// or its registration has expired or was lost in a restore.
    async fn await_registration(&mut self) -> Answered<()> {
        let is_known =
            |metadata: &ClusterMetadata| metadata.registrations.nodes.contains_key(&self.peer.name);
        if is_known(&self.arrival) || is_removed(self.cluster, self.peer) {
            return Ok(());
        }
        self.check_serving()?;
        self.check_quorum()?;
        self.account.throttle.admit_change().await?;
        let latest = self.latest_metadata().await?;
        if !is_known(&latest) && latest.membership.level >= Levels::SCOPES {
            return Err(EdgeRejection::Unavailable(UNREGISTERED.into()));
        }
        self.arrival = latest;
        Ok(())
    }

    async fn latest_metadata(&self) -> Answered<Arc<ClusterMetadata>> {
        let latest = timeout(JOIN_TIMEOUT, Box::pin(self.cluster.latest_metadata())).await;
        latest.ok().and_then(Result::ok).ok_or_else(|| EdgeRejection::Elsewhere(NO_QUORUM.into()))
    }

    fn scope(&self) -> Option<&EdgeScope> {
        self.arrival.registrations.scope_of(&self.peer.name)
    }

    fn has_tenant(&self, tenant: &str) -> bool {
        self.scope().is_none_or(|scope| scope.has_tenant(tenant))
    }

    fn check_tenant(&self, tenant: &str) -> Answered<()> {
        if !self.has_tenant(tenant) {
            return Err(EdgeRejection::Rejected(
                "the tenant is outside the scope of this edge".into(),
            ));
        }
        Ok(())
    }

    /// The edge's region, from its scope or its registration. The region that the edge has
    /// `claimed` counts only if these have none.
    fn region(&self, claimed: String) -> String {
        let fixed = self.scope().and_then(|scope| scope.labels.get(EdgeScope::REGION));
        let registered = self.arrival.registrations.nodes.get(&self.peer.name);
        let region = fixed.or(registered.map(|node| &node.location));
        region.filter(|region| !region.is_empty()).cloned().unwrap_or(claimed)
    }

    async fn hello(&self, hello: Hello) -> Answered<ResponseKind> {
        let Hello {
            region,
            edge,
            waiting_messages,
            waiting_bytes,
            levels,
            registry_version,
            mut tenants,
            is_signing_off,
            is_signing_on,
            mut sampled_requests,
            now_ms,
            link,
            feed,
            replaces_feed,
            sources,
        } = hello;
        let edge_time = now_ms.map(Timestamp::from_ms);
        let clock_offset = edge_time.map(|time| time.saturating_since(self.cluster.now()));
        self.check_serving()?;
        self.check_quorum()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        let id = edge_id(&edge)?;
        if is_signing_on {
            // A core that has not applied the sign-off yet would find nothing to change.
            self.account.throttle.admit_change().await?;
            self.latest_metadata().await?;
        }
        let region = self.region(region);
        let membership = self.cluster.membership();
        let name = self.peer.name.clone();
        let levels = levels.unwrap_or_default();
        if self.scope().is_some_and(|scope| !can_follow(levels, &region, scope)) {
            return Err(EdgeRejection::Unavailable(TOO_OLD_FOR_LABELS.into()));
        }
        let signed_off = is_signing_off.then(|| self.cluster.now());
        self.join(id, EdgeMember { name, region: region.clone(), levels, signed_off }).await?;
        if let Some(feed) = feed
            && membership.level >= Levels::FEEDS
        {
            self.put_feed(id, &feed, replaces_feed).await?;
        }
        if let Some(sources) = sources {
            let changes = source_changes(&self.cluster.metadata(), id, &sources);
            for change in changes.map_err(unreadable)? {
                self.change(change).await?;
            }
        }
        tenants.retain(|tenant, _| self.has_tenant(tenant));
        sampled_requests.retain(|sample| self.has_tenant(&sample.tenant));
        self.control.duplicates.add(self.peer.name.to_string(), sampled_requests);
        let report = EdgeReport {
            waiting_messages,
            waiting_bytes,
            registry_version,
            tenants,
            clock_offset,
            link,
            arrived_at: Timestamp::EPOCH,
        };
        if self.control.reports.add(id, report) {
            info!(peer = %self.peer.name, region, "an edge has connected");
        }
        Ok(ResponseKind::Hello(HelloResponse {
            cluster: self.cluster_id().to_vec().into(),
            shards: membership.shards.into(),
            level: levels.edge_level_in(membership.level),
            clock_offset_ms: clock_offset.map_or(0, Millis::as_ms),
        }))
    }

    async fn watch(&self, request: Watch) -> Answered<ResponseKind> {
        let began = Instant::now();
        let mut registries = self.cluster.access().subscribe();
        loop {
            self.check_cluster(&request.cluster)?;
            self.check_registered(EdgeRejection::Rejected)?;
            // A core that is partitioned from the others would keep the edge from learning of a
            // revoked API key.
            self.check_quorum()?;
            let tenant_registry = registries.borrow_and_update().clone();
            let membership = self.cluster.membership();
            let is_newer = tenant_registry.version > request.registry_version;
            if is_newer
                || membership.version > request.membership_version
                || began.elapsed() >= WATCH_TIMEOUT
            {
                let tenant_registry = is_newer.then(|| self.own_registry()).transpose()?;
                return Ok(ResponseKind::Watch(WatchResponse {
                    tenant_registry: tenant_registry.unwrap_or_default(),
                    membership_version: membership.version,
                    cores: membership.addresses(),
                    trusted_cas: membership
                        .trusted_cas
                        .map(|cas| cas.to_string())
                        .unwrap_or_default(),
                }));
            }
            let _ = timeout(WATCH_CHECK_EVERY, registries.changed()).await;
        }
    }

    /// Encodes the part of the tenant registry that the edge may see. Its scope and the registry's
    /// version have to come from the same state of the cluster metadata.
    fn own_registry(&self) -> Answered<Bytes> {
        let metadata = self.cluster.metadata();
        let scope = metadata.registrations.scope_of(&self.peer.name);
        if scope.is_none() && self.scope().is_some() {
            return Err(EdgeRejection::Unavailable(UNREGISTERED.into()));
        }
        Ok(metadata.tenant_registry.for_edge(scope).encode())
    }

    async fn share_decisions(&self, request: ShareDecisions) -> Answered<ResponseKind> {
        self.check_serving()?;
        self.check_quorum()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        self.check_tenant(&request.tenant)?;
        let request = ShareDecisions { sender: self.peer.name.to_string(), ..request };
        let shared = self.control.relay.share_at_leader(request).await;
        shared
            .map(ResponseKind::ShareDecisions)
            .map_err(|error| EdgeRejection::Unavailable(error.to_string()))
    }

    async fn share_names(&self, mut request: ShareNames) -> Answered<ResponseKind> {
        self.check_serving()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        request.samples.retain(|sample| self.has_tenant(&sample.tenant));
        self.control.templates.learner.send_to_leader(request).await;
        Ok(ResponseKind::ShareNames(Empty {}))
    }

    async fn elect_replicas(&self, request: ElectReplicas) -> Answered<ResponseKind> {
        self.check_serving()?;
        self.check_quorum()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        self.check_tenant(&request.tenant)?;
        self.account.throttle.admit_change().await?;
        let elected = HaPairs(self.cluster.clone()).elect(request).await;
        elected.map(ResponseKind::ElectReplicas).map_err(EdgeRejection::Unavailable)
    }

    async fn list_producers(&self, request: ListProducers) -> Answered<ResponseKind> {
        let edge = edge_id(&request.edge)?;
        self.check_quorum()?;
        self.admit(&request.cluster, edge).await?;
        let producers = self.cluster.producers(self.shard(request.shard)?, edge).await;
        producers.map(ResponseKind::ListProducers).map_err(EdgeRejection::Unavailable)
    }

    async fn report_loss(&self, request: ReportLoss) -> Answered<ResponseKind> {
        let edge = edge_id(&request.edge)?;
        self.check_quorum()?;
        self.admit(&request.cluster, edge).await?;
        self.account.throttle.admit_change().await?;
        self.cluster.report_loss(edge, request).await.map_err(EdgeRejection::Unavailable)?;
        Ok(ResponseKind::ReportLoss(Empty {}))
    }

    async fn update_copy(&self, request: UpdateCopy) -> Answered<ResponseKind> {
        let rules = &self.control.tenants.rules;
        let edge = edge_id(&request.edge)?;
        self.check_quorum()?;
        self.admit(&request.cluster, edge).await?;
        let named: BTreeSet<_> =
            request.tenants.iter().filter_map(|name| Tenant::new(name).ok()).collect();
        let mut tenants = named.clone();
        tenants.retain(|tenant| self.has_tenant(tenant.as_str()));
        let log = self.cluster.metadata().delete_log();
        let deletes = log.since(request.next_delete.unwrap_or(log.next()));
        // A tenant that is deleted is no longer in the scope.
        let is_wanted = |encoded: &&Bytes| {
            DeleteRequest::decode(encoded).is_ok_and(|delete| {
                if delete.id.erases() { &named } else { &tenants }.contains(&delete.tenant)
            })
        };
        Ok(ResponseKind::UpdateCopy(CopyUpdate {
            rules: rules.for_local_copy(&tenants, request.rules_version),
            deletes: deletes.into_iter().flatten().filter(is_wanted).cloned().collect(),
            next_delete: log.next(),
            has_missed_deletes: deletes.is_none(),
            is_unhealed: rules.is_unhealed(edge, &tenants),
        }))
    }

    fn shard(&self, number: u32) -> Answered<ShardId> {
        self.cluster.shard(number).map_err(|error| EdgeRejection::Rejected(error.to_string()))
    }

    /// Checks that an edge belongs to this cluster and has not been removed, before its messages
    /// are proposed. Adds the edge to the cluster metadata if it is missing there.
    async fn admit(&self, cluster: &[u8], edge: EdgeId) -> Answered<()> {
        self.check_cluster(cluster)?;
        // An edge would drop a batch that is rejected.
        self.check_registered(EdgeRejection::Unavailable)?;
        let name = self.peer.name.clone();
        if self
            .cluster
            .metadata()
            .edges
            .get(&edge.to_string())
            .is_some_and(|known| known.name == name)
        {
            return Ok(());
        }
        // The edge's next report corrects the region and the levels.
        let level = Levels::SUPPORTED.oldest;
        self.join(
            edge,
            EdgeMember {
                name,
                region: self.region(String::new()),
                levels: Levels { oldest: level, newest: level },
                signed_off: None,
            },
        )
        .await
    }

    /// Registers an edge in the cluster metadata. A rejected edge keeps its data, so the rejection
    /// is not permanent.
    async fn join(&self, id: EdgeId, member: EdgeMember) -> Answered<()> {
        let id = id.to_string();
        let state = self.cluster.metadata();
        state
            .check_edge(&id, &member)
            .map_err(|reason| EdgeRejection::Unavailable(reason.to_string()))?;
        if state.edges.get(&id) == Some(&member) {
            return Ok(());
        }
        // The cluster forgets the earlier data folders that have signed off. A stolen edge would
        // leave their producers open.
        let is_replaced = |(known_id, known): &(&String, &EdgeMember)| {
            known.name == member.name && known.signed_off.is_some() && **known_id != id
        };
        let replaced: Vec<_> =
            state.edges.iter().filter(is_replaced).map(|(id, _)| id.clone()).collect();
        if !replaced.is_empty() && self.scope().is_some() {
            let closed = Box::pin(self.control.edges.close(&replaced)).await;
            closed.map_err(|error| EdgeRejection::Unavailable(error.to_string()))?;
        }
        self.change(MetadataCommand::JoinEdge { id, member }).await
    }

    async fn put_feed(&self, id: EdgeId, reported: &[u8], replaces: bool) -> Answered<()> {
        let id = id.to_string();
        let reported = Feed::decode(reported).map_err(unreadable)?;
        let known = self.cluster.metadata().feeds.get(&id).cloned();
        let mut feed =
            if replaces { Feed::default() } else { known.as_deref().cloned().unwrap_or_default() };
        feed.merge(&reported);
        if known.as_deref() == Some(&feed) {
            return Ok(());
        }
        self.change(MetadataCommand::PutFeed { id, feed: feed.into() }).await
    }

    async fn change(&self, command: MetadataCommand) -> Answered<()> {
        self.account.throttle.admit_change().await?;
        match timeout(JOIN_TIMEOUT, Box::pin(self.cluster.change(command))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(ChangeError::Refused(reason))) => {
                Err(EdgeRejection::Unavailable(reason.to_string()))
            }
            Ok(Err(error)) => Err(EdgeRejection::Elsewhere(error.to_string())),
            Err(_) => Err(EdgeRejection::Elsewhere(NO_QUORUM.into())),
        }
    }

    /// Fails if the edge was removed from the cluster. `refusal` decides the kind of the rejection.
    fn check_registered(&self, refusal: fn(String) -> EdgeRejection) -> Answered<()> {
        if is_removed(self.cluster, self.peer) { Err(refusal(REMOVED.into())) } else { Ok(()) }
    }

    /// Checks that this core serves the edges of the cluster with this id.
    fn check_cluster(&self, cluster: &[u8]) -> Answered<()> {
        self.check_serving()?;
        if cluster != self.cluster_id() {
            return Err(EdgeRejection::Elsewhere(format!(
                "this core belongs to cluster {}, and the edge to another one",
                self.cluster.membership().cluster
            )));
        }
        Ok(())
    }

    fn check_serving(&self) -> Answered<()> {
        let cluster = self.cluster;
        let reason = if cluster.is_stopping() {
            "this core is stopping"
        } else if cluster.membership().departures.contains_key(&cluster.id()) {
            "this core is leaving the cluster"
        } else if cluster.applied_entries(RaftGroupId::METADATA).is_none() {
            "this core has no copy of the cluster metadata yet"
        } else if cluster.should_shed_work()
            && self.redirects.is_redirected(&self.peer.name, Instant::now())
        {
            "this core is much slower than the others, or its links to them are unreliable"
        } else {
            return Ok(());
        };
        Err(EdgeRejection::Elsewhere(reason.into()))
    }

    /// Redirects the edge if this core reaches fewer than half of the cores: the edge may reach the
    /// others.
    fn check_quorum(&self) -> Answered<()> {
        if !self.cluster.reaches_half_of_cores() {
            return Err(EdgeRejection::Elsewhere(NO_QUORUM.into()));
        }
        Ok(())
    }

    /// The id of the cluster, as edges send it.
    fn cluster_id(&self) -> [u8; 16] {
        u128::from_str_radix(&self.cluster.membership().cluster, 16)
            .unwrap_or_default()
            .to_be_bytes()
    }
}

/// Whether an edge with these format levels and this region is able to add all labels of a scope to
/// its data.
pub(super) fn can_follow(levels: Levels, region: &str, scope: &EdgeScope) -> bool {
    let is_region =
        |(name, value): (&String, &String)| name == EdgeScope::REGION && value == region;
    levels.newest >= Levels::SCOPES || scope.labels.iter().all(is_region)
}

pub(crate) fn is_removed(cluster: &Cluster, edge: &PeerIdentity) -> bool {
    let key = edge.key.to_string();
    cluster.metadata().registrations.ended.contains_key(&key)
        || cluster.membership().has_revoked(&key)
}

fn unreadable(error: DecodeError) -> EdgeRejection {
    EdgeRejection::Elsewhere(format!(
        "this core cannot read the edge's messages ({error}): upgrade the cores before the edges"
    ))
}

fn edge_id(bytes: &[u8]) -> Answered<EdgeId> {
    let malformed = |_| EdgeRejection::Rejected("the edge's id is malformed".into());
    bytes.try_into().map(EdgeId).map_err(malformed)
}
