//! Serves the requests of edges.
//!
//! An edge changes its core after the response `Elsewhere`. So a core gives that response only for
//! reasons of its own, and never because one shard is unavailable.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;
use tributary_access::stored::Stored;
use tributary_link::PeerIdentity;
use tributary_metadata::{EdgeMember, MetadataCommand, RaftGroupId};
use tributary_model::codec::DecodeError;
use tributary_model::{Feed, Tenant};
use tributary_proto::link::{
    BundleResponse, CommandResponse, CopyUpdate, ElectReplicas, Empty, Hello, HelloResponse,
    Levels, ListProducers, Propose, ProposeBundle, ReportLoss, ResponseKind, ShareDecisions,
    ShareNames, UpdateCopy, Watch, WatchResponse,
};
use tributary_proto::{EdgeId, ProducerMessage, ProposeError, ReplicaElector, ShardId, Shards};
use tributary_raft::{ChangeError, Cluster, ReplicationError};
use tributary_rules::Rules;
use tributary_runtime::off_runtime_if_large;
use tributary_store::DeleteRequest;
use tributary_wal::message::{decode_message, inflated_bundle_bytes, inflated_bytes};
use tributary_wal::packed_bundle::messages_of;

use super::duplicates::DuplicateFinder;
use super::redirects::Redirects;
use super::relay::RelayService;
use crate::ha_pairs::HaPairs;
use crate::status::{EdgeReport, EdgeReports};
use crate::templates::TemplateLearner;

const NO_QUORUM: &str = "this core cannot reach a quorum of the cores";
/// How long a new edge waits for its entry in the cluster metadata. Then it tries another core.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which a `Watch` waits for a change.
const WATCH_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a `Watch` looks whether the edge was removed, the membership has changed, or this core
/// stops.
const WATCH_CHECK_EVERY: Duration = Duration::from_millis(250);
const REMOVED: &str = "this edge was removed from its cluster: switch it off, or start it with an empty data folder and a new token";

/// The result of a step. An error is the rejection that the edge gets.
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

/// The service for one edge.
pub(crate) struct EdgeService<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) reports: &'a EdgeReports,
    pub(crate) redirects: &'a Redirects,
    pub(crate) relay: &'a RelayService,
    pub(crate) duplicates: &'a DuplicateFinder,
    pub(crate) learner: &'a TemplateLearner,
    pub(crate) peer: &'a PeerIdentity,
}

impl EdgeService<'_> {
    pub(crate) async fn hello(&self, hello: Hello) -> Answered<ResponseKind> {
        let Hello {
            region,
            edge,
            waiting_messages,
            waiting_bytes,
            levels,
            registry_version,
            tenants,
            is_signing_off,
            is_signing_on,
            sampled_requests,
            now_ms,
            link,
            feed,
            replaces_feed,
        } = hello;
        let clock_offset_ms = now_ms.map(|now_ms| now_ms.saturating_sub(self.cluster.now_ms()));
        self.check_serving()?;
        self.check_quorum()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        let id = edge_id(&edge)?;
        if is_signing_on {
            // A core that has not applied the sign-off yet would find nothing to change.
            let latest = timeout(JOIN_TIMEOUT, Box::pin(self.cluster.latest_metadata())).await;
            if !matches!(latest, Ok(Ok(_))) {
                return Err(EdgeRejection::Elsewhere(NO_QUORUM.into()));
            }
        }
        let membership = self.cluster.membership();
        let name = self.peer.name.clone();
        let levels = levels.unwrap_or_default();
        let signed_off_ms = is_signing_off.then(|| self.cluster.now_ms());
        self.join(id, EdgeMember { name, region: region.clone(), levels, signed_off_ms }).await?;
        if let Some(feed) = feed.filter(|_| membership.level >= Levels::FEEDS) {
            self.put_feed(id, &feed, replaces_feed).await?;
        }
        self.duplicates.add(self.peer.name.to_string(), sampled_requests);
        let report = EdgeReport {
            waiting_messages,
            waiting_bytes,
            registry_version,
            tenants,
            clock_offset_ms,
            link,
            at_ms: 0,
        };
        if self.reports.add(id, report) {
            info!(peer = %self.peer.name, region, "an edge has connected");
        }
        Ok(ResponseKind::Hello(HelloResponse {
            cluster: self.cluster_id().to_vec().into(),
            shards: membership.shards.into(),
            level: levels.edge_level_in(membership.level),
            clock_offset_ms: clock_offset_ms.unwrap_or(0),
        }))
    }

    pub(crate) async fn watch(&self, request: Watch) -> Answered<ResponseKind> {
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
                let tenant_registry = is_newer.then(|| tenant_registry.for_edges().encode());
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

    pub(crate) async fn propose(&self, request: Propose, encoded: Bytes) -> Answered<ResponseKind> {
        let message = off_runtime_if_large(inflated_bytes(&encoded), || decode_message(&encoded));
        let message = message.map_err(unreadable)?;
        self.admit(&request.cluster, message.producer().edge).await?;
        let mut answers = self.propose_to(request.shard, &[message]).await?;
        Ok(ResponseKind::Propose(answers.remove(0)))
    }

    pub(crate) async fn propose_bundle(
        &self,
        request: ProposeBundle,
        bulk: Bytes,
    ) -> Answered<ResponseKind> {
        let malformed = || EdgeRejection::Rejected("the bundle is malformed".into());
        let runs = request.shards.chunk_by(u32::eq).count();
        if !(1..=self.cluster.store().shards().into()).contains(&runs) {
            self.check_cluster(&request.cluster)?;
            return Err(malformed());
        }
        let count = request.shards.len();
        if !request.is_packed && count > runs {
            return Err(malformed());
        }
        let bytes =
            if request.is_packed { bulk.len() } else { inflated_bundle_bytes(&bulk, count) };
        let messages = off_runtime_if_large(bytes, || messages_of(&request, &bulk));
        let messages = messages.map_err(unreadable)?;
        let edge = messages[0].producer().edge;
        if messages.iter().any(|message| message.producer().edge != edge) {
            return Err(malformed());
        }
        self.admit(&request.cluster, edge).await?;
        let answers = self.propose_to_each(&request.shards, &messages).await?;
        Ok(ResponseKind::ProposeBundle(BundleResponse { answers }))
    }

    pub(crate) async fn share_decisions(&self, request: ShareDecisions) -> Answered<ResponseKind> {
        self.check_serving()?;
        self.check_quorum()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        let request = ShareDecisions { sender: self.peer.name.to_string(), ..request };
        let shared = self.relay.share_at_leader(request).await;
        shared
            .map(ResponseKind::ShareDecisions)
            .map_err(|error| EdgeRejection::Unavailable(error.to_string()))
    }

    pub(crate) async fn share_names(&self, request: ShareNames) -> Answered<ResponseKind> {
        self.check_serving()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        self.learner.send_to_leader(request).await;
        Ok(ResponseKind::ShareNames(Empty {}))
    }

    pub(crate) async fn elect_replicas(&self, request: ElectReplicas) -> Answered<ResponseKind> {
        self.check_serving()?;
        self.check_quorum()?;
        self.check_registered(EdgeRejection::Unavailable)?;
        let elected = HaPairs(self.cluster.clone()).elect(request).await;
        elected.map(ResponseKind::ElectReplicas).map_err(EdgeRejection::Unavailable)
    }

    pub(crate) async fn list_producers(&self, request: ListProducers) -> Answered<ResponseKind> {
        let edge = edge_id(&request.edge)?;
        self.check_quorum()?;
        self.admit(&request.cluster, edge).await?;
        let producers = self.cluster.producers(self.shard(request.shard)?, edge).await;
        producers.map(ResponseKind::ListProducers).map_err(EdgeRejection::Unavailable)
    }

    pub(crate) async fn report_loss(&self, request: ReportLoss) -> Answered<ResponseKind> {
        let edge = edge_id(&request.edge)?;
        self.check_quorum()?;
        self.admit(&request.cluster, edge).await?;
        self.cluster.report_loss(edge, request).await.map_err(EdgeRejection::Unavailable)?;
        Ok(ResponseKind::ReportLoss(Empty {}))
    }

    pub(crate) async fn update_copy(
        &self,
        request: UpdateCopy,
        rules: &Rules,
    ) -> Answered<ResponseKind> {
        let edge = edge_id(&request.edge)?;
        self.check_quorum()?;
        self.admit(&request.cluster, edge).await?;
        let tenants = request.tenants.iter().filter_map(|name| Tenant::new(name).ok()).collect();
        let log = self.cluster.metadata().delete_log();
        let deletes = log.since(request.next_delete.unwrap_or(log.next()));
        let is_wanted = |encoded: &&Bytes| {
            DeleteRequest::decode(encoded)
                .is_ok_and(|delete| BTreeSet::contains(&tenants, &delete.tenant))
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

    /// Gives up on shards that take much longer than most, since the edge waits for all of them.
    async fn propose_to_each(
        &self,
        shards: &[u32],
        mut messages: &[ProducerMessage],
    ) -> Answered<Vec<CommandResponse>> {
        let runs = Vec::from_iter(shards.chunk_by(u32::eq));
        let mut waiting = FuturesUnordered::new();
        for (position, run) in runs.iter().enumerate() {
            let own = messages.split_off(..run.len()).expect("each message has its shard");
            waiting.push(self.propose_to(run[0], own).map_ok(move |answers| (position, answers)));
        }
        let mut by_run: BTreeMap<_, _> =
            waiting.by_ref().take(runs.len().div_ceil(2)).try_collect().await?;
        let mut others = pin!(waiting.take_until(sleep(ProposeBundle::STRAGGLER_TIMEOUT)));
        while let Some((position, answers)) = others.try_next().await? {
            by_run.insert(position, answers);
        }
        let mut answers = Vec::new();
        for (position, run) in runs.iter().enumerate() {
            let shard = self.shard(run[0])?;
            let is_slow = || unavailable(shard, "it is slow".into(), run.len());
            answers.extend(by_run.remove(&position).unwrap_or_else(is_slow));
        }
        Ok(answers)
    }

    /// Proposes one message or a run of batches, and returns the response to each.
    async fn propose_to(
        &self,
        shard: u32,
        messages: &[ProducerMessage],
    ) -> Answered<Vec<CommandResponse>> {
        let shard = self.shard(shard)?;
        let proposed = async {
            match messages {
                [message] => vec![self.cluster.propose(shard, message.clone()).await],
                batches => self.cluster.propose_run(shard, batches).await,
            }
        };
        tokio::select! {
            biased;
            () = self.cluster.await_unavailable(shard) => {
                self.check_quorum()?;
                Ok(unavailable(shard, ReplicationError::NoLeader.to_string(), messages.len()))
            }
            answers = proposed => {
                let progress = self.cluster.progress(shard);
                let response = |answer: Result<_, _>| CommandResponse {
                    progress: answer.is_ok().then_some(progress),
                    ..answer.into()
                };
                Ok(answers.into_iter().map(response).collect())
            }
        }
    }

    /// Checks that this core takes the messages of an edge.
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
                region: String::new(),
                levels: Levels { oldest: level, newest: level },
                signed_off_ms: None,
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
        self.change(MetadataCommand::JoinEdge { id, member }).await
    }

    async fn put_feed(&self, id: EdgeId, reported: &[u8], replaces: bool) -> Answered<()> {
        let id = id.to_string();
        let reported = Feed::decode(reported).map_err(unreadable)?;
        let known = self.cluster.metadata().feeds.get(&id).cloned();
        let mut feed = known.as_deref().filter(|_| !replaces).cloned().unwrap_or_default();
        feed.merge(&reported);
        if known.as_deref() == Some(&feed) {
            return Ok(());
        }
        self.change(MetadataCommand::PutFeed { id, feed: feed.into() }).await
    }

    async fn change(&self, command: MetadataCommand) -> Answered<()> {
        match timeout(JOIN_TIMEOUT, Box::pin(self.cluster.change(command))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(ChangeError::Refused(reason))) => {
                Err(EdgeRejection::Unavailable(reason.to_string()))
            }
            Ok(Err(error)) => Err(EdgeRejection::Elsewhere(error.to_string())),
            Err(_) => Err(EdgeRejection::Elsewhere(NO_QUORUM.into())),
        }
    }

    pub(crate) fn is_removed(&self) -> bool {
        let key = self.peer.key.to_string();
        self.cluster.metadata().registrations.ended.contains_key(&key)
            || self.cluster.membership().has_revoked(&key)
    }

    /// An edge that was removed from the cluster gets this kind of `refusal`.
    fn check_registered(&self, refusal: fn(String) -> EdgeRejection) -> Answered<()> {
        if self.is_removed() { Err(refusal(REMOVED.into())) } else { Ok(()) }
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

fn unavailable(shard: ShardId, reason: String, messages: usize) -> Vec<CommandResponse> {
    vec![Err(ProposeError::Unavailable { shard, reason }).into(); messages]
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
