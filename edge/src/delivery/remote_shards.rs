//! A cluster as an edge sees it: its shards, its tenants and API keys, and the addresses of its
//! cores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryFutureExt;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};
use tributary_access::{Access, TenantRegistry};
use tributary_disk::Files;
use tributary_link::{Link, LinkError};
use tributary_proto::link::{
    CommandResponse, CopyUpdate, EdgeProducers, ElectReplicas, ElectedReplicas, Hello, Levels,
    ListProducers, Propose, ReportLoss, ShardProgress, ShareDecisions, SharedDecisions, UpdateCopy,
    Watch, Welcome,
};
use tributary_proto::node::{CoreAddress, EdgeLink};
use tributary_proto::{
    Ack, DecisionRelay, EdgeId, ProducerMessage, ProposeError, ReplicaElector, ShardId, Shards,
};
use tributary_runtime::{Clock, MAX_CLOCK_OFFSET};
use tributary_time::Millis;
use tributary_tls::pki::TrustedCas;
use tributary_wal::encode_message;

use crate::delivery::bundles::{self, Bundles, Form};
use crate::delivery::joined_cluster::{ClusterId, JoinedCluster};
use crate::delivery::link_report::{self, CatchUp};
use crate::delivery::registry_file;
use crate::metrics::EdgeMetrics;

/// The name of a marker file, which exists from just before the edge signs off until the cluster
/// has heard from it again.
const SIGNED_OFF: &str = "SIGNED_OFF";

pub struct RemoteShards {
    link: Arc<Link>,
    bundles: Arc<Bundles>,
    region: String,
    /// The format level of the messages to the cores, or zero while no core has accepted this
    /// build.
    level: watch::Sender<u32>,
    /// The edge's data folder, which keeps its cluster and its tenant registry across restarts.
    files: Arc<dyn Files>,
    /// The cluster to which the edge belongs. `None` until it has reached a core for the first
    /// time.
    joined_cluster: watch::Sender<Option<JoinedCluster>>,
    /// Why no core responds, if none does.
    problem: watch::Sender<Option<String>>,
    access: Arc<Access>,
    /// The addresses of the cores. The list is empty until a core has sent them.
    cores: watch::Sender<Vec<CoreAddress>>,
    /// The CAs that the edge has to trust. `None` until the cluster has rotated its CA.
    trusted_cas: watch::Sender<Option<TrustedCas>>,
    /// The progress that each shard reported in its latest response.
    progress: Mutex<BTreeMap<ShardId, ShardProgress>>,
    is_signed_off: watch::Sender<bool>,
    clock: Arc<dyn Clock>,
    is_clock_wrong: Mutex<bool>,
    /// The labels that the cluster prescribes for this edge's data. They come from the edge's scope
    /// in the latest tenant registry that it has saved.
    fixed_labels: watch::Sender<BTreeMap<String, String>>,
}

/// The cluster has removed the edge's registration.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct Removed(String);

impl RemoteShards {
    /// Loads what the edge has saved about its cluster. `access` gets the saved tenant registry
    /// now, and each later one when it arrives.
    pub async fn load(
        link: Arc<Link>,
        region: String,
        files: Arc<dyn Files>,
        access: Arc<Access>,
        clock: Arc<dyn Clock>,
    ) -> tributary_disk::Result<Self> {
        if let Some(tenant_registry) = registry_file::load(&*files).await? {
            access.offer(&Arc::new(tenant_registry));
        }
        let joined_cluster = watch::Sender::new(JoinedCluster::load(&*files).await?);
        let problem = watch::Sender::new(Some("none was reached yet".into()));
        let is_signed_off = watch::Sender::new(files.read(SIGNED_OFF).await?.is_some());
        let bundles = Bundles::new(link.clone());
        Ok(RemoteShards {
            link,
            bundles,
            region,
            level: watch::Sender::new(0),
            files,
            joined_cluster,
            problem,
            access,
            cores: watch::Sender::default(),
            trusted_cas: watch::Sender::default(),
            progress: Mutex::default(),
            is_signed_off,
            clock,
            is_clock_wrong: Mutex::default(),
            fixed_labels: watch::Sender::default(),
        })
    }

    /// Reports the edge's status to its cluster, and follows the tenant registry and the
    /// membership. Returns only when the cluster has removed the edge, which would then no longer
    /// hear of revoked API keys.
    pub async fn keep_in_touch(
        self: Arc<Self>,
        edge: EdgeId,
        metrics: Arc<EdgeMetrics>,
    ) -> Removed {
        let send_to_cores = |names| self.link.ask(names, Bytes::new());
        tokio::select! {
            never = Box::pin(self.access.report_span_names(send_to_cores)) => match never {},
            never = Box::pin(self.report(edge, metrics)) => never,
            removed = Box::pin(self.watch()) => removed,
        }
    }

    /// Follows the cluster's tenant registry and its cores.
    async fn watch(&self) -> Removed {
        let cluster: Bytes = self.joined().await.cluster.0.to_vec().into();
        let mut membership_version = 0;
        let mut unsaved = None;
        loop {
            let request = Watch {
                cluster: cluster.clone(),
                registry_version: self.access.tenant_registry().version,
                membership_version,
            };
            let answer = match self.link.ask(request, Bytes::new()).await {
                Ok(answer) => answer,
                Err(LinkError::Rejected(reason)) => return Removed(reason),
                Err(_) => {
                    sleep(WATCH_BACKOFF).await;
                    continue;
                }
            };
            if answer.membership_version > membership_version {
                membership_version = answer.membership_version;
                self.cores.send_replace(answer.cores);
                self.trusted_cas.send_replace(TrustedCas::parse(&answer.trusted_cas));
            }
            match TenantRegistry::decode_known(&answer.tenant_registry) {
                // The edge uses it even if its disk is full, since an API key may have been
                // revoked.
                Some(tenant_registry) => {
                    self.access.offer(&Arc::new(tenant_registry));
                    unsaved = Some(answer.tenant_registry);
                }
                None if answer.tenant_registry.is_empty() => {}
                None => {
                    error!("the tenant registry cannot be read: upgrade this edge");
                    sleep(LOG_EVERY).await;
                }
            }
            if let Some(encoded) = unsaved.clone() {
                match registry_file::save(&*self.files, encoded).await {
                    Ok(()) => {
                        unsaved = None;
                        let scope = self.access.tenant_registry().edge_scope.clone();
                        self.fixed_labels.send_replace(scope.unwrap_or_default().labels);
                    }
                    Err(error) => {
                        warn!(%error, "the tenant registry cannot be saved; will retry");
                    }
                }
            }
        }
    }

    /// Introduces the edge to its cluster, and reports its status: every ten seconds, and when it
    /// has a new tenant registry, its feed has grown, or a Kafka source has fallen behind.
    async fn report(&self, edge: EdgeId, metrics: Arc<EdgeMetrics>) -> Removed {
        let mut registries = self.access.subscribe();
        let mut catch_up = CatchUp::default();
        loop {
            registries.mark_unchanged();
            metrics.observe_time(self.clock.now());
            let has_backlog = metrics.unacked_age_seconds.get() > BACKLOG_AGE.as_secs();
            let catch_up_time = catch_up.estimate(Instant::now(), metrics.outbox_messages.get());
            let catch_up_s =
                if has_backlog { catch_up_time.map(|time| time.as_secs()) } else { None };
            let is_signing_on = *self.is_signed_off.borrow();
            let feed = metrics.feed.due_report().filter(|_| self.reports_feed());
            let sources =
                metrics.sources.report(self.clock.now()).filter(|_| self.reports_sources());
            let hello = Hello {
                is_signing_on,
                waiting_messages: metrics.outbox_messages.get(),
                waiting_bytes: metrics.outbox_bytes.get(),
                tenants: self.access.current_use(),
                sampled_requests: metrics.sampled_requests.take(),
                link: Some(EdgeLink { has_backlog, catch_up_s, ..EdgeLink::default() }),
                ..self.hello(edge)
            };
            let with_feed = Hello {
                feed: feed.as_ref().map(|feed| feed.encoded.clone().into()),
                replaces_feed: feed.as_ref().is_some_and(|feed| feed.is_replacement),
                sources: sources.as_ref().map(|sources| sources.reports.clone()),
                ..hello.clone()
            };
            let found = self.join(with_feed).await;
            if let Some(feed) = &feed {
                metrics.feed.confirm(feed);
            }
            if let Some(sources) = sources {
                metrics.sources.confirm(sources);
            }
            if self.is_signed_off.send_replace(false)
                && let Err(error) = self.files.remove(SIGNED_OFF).await
            {
                warn!(%error, "the edge cannot note that it is back in its cluster");
            }
            let known = *self.joined_cluster.borrow();
            match known {
                Some(known) if known == found => {}
                // Every proposal names the cluster, so this core takes none.
                Some(known) => {
                    error!(
                        "this edge belongs to cluster {}, and its cores to {}: correct link.cores, or start with an empty data folder",
                        known.cluster, found.cluster
                    );
                }
                None => match found.save(&*self.files).await {
                    Ok(()) => {
                        info!(cluster = %found.cluster, "the edge belongs to a cluster now");
                        self.joined_cluster.send_replace(Some(found));
                    }
                    Err(error) => warn!(%error, "the cluster cannot be remembered; will retry"),
                },
            }
            // Go back to the preferred core, or the edges would gather on the cores that have been
            // running for the longest time.
            let returned = timeout(
                REPORT_EVERY,
                self.link.return_to_preferred(self.with_current_status(hello)),
            );
            tokio::select! {
                _ = async { tokio::join!(returned, sleep(REPORT_EVERY)) } => {}
                _ = registries.changed() => {}
                _ = async { tokio::join!(metrics.feed.await_report(), sleep(FEED_PAUSE)) },
                    if self.reports_feed() => {}
                () = metrics.sources.await_report(&*self.clock), if self.reports_sources() => {}
            }
        }
    }

    /// Tells the cluster that the edge has sent all its data and is stopping, so that nothing waits
    /// for it. No status report may follow.
    pub(crate) async fn sign_off(&self, edge: EdgeId) -> tributary_disk::Result<()> {
        self.files.replace(SIGNED_OFF, Bytes::new()).await?;
        self.join(Hello { is_signing_off: true, ..self.hello(edge) }).await;
        Ok(())
    }

    /// Waits until the cluster no longer lists this edge as signed off. Until then the cluster
    /// would not notice if the edge's counts were missing.
    pub async fn await_signed_on(&self) {
        let _ = self.is_signed_off.subscribe().wait_for(|is_signed_off| !is_signed_off).await;
    }

    /// Asks the cores for the rules and the deletes of the edge's local copy. The field `cluster`
    /// of the request is filled in here.
    pub async fn update_copy(&self, request: UpdateCopy) -> Result<CopyUpdate, String> {
        let cluster = self.joined().await.cluster.0.to_vec().into();
        let _ = self.level.subscribe().wait_for(|level| *level > 0).await;
        if *self.level.borrow() < Levels::LOCAL_COPIES {
            return Err(
                "the cluster has the format level of release 0.1.0: finish its upgrade".into()
            );
        }
        let request = UpdateCopy { cluster, ..request };
        self.link.ask(request, Bytes::new()).await.map_err(|error| error.to_string())
    }

    fn hello(&self, edge: EdgeId) -> Hello {
        Hello {
            region: self.region.clone(),
            edge: edge.0.to_vec().into(),
            levels: Some(Levels::SUPPORTED),
            registry_version: self.access.tenant_registry().version,
            ..Hello::default()
        }
    }

    pub fn joined_cluster(&self) -> watch::Receiver<Option<JoinedCluster>> {
        self.joined_cluster.subscribe()
    }

    pub fn cores(&self) -> watch::Receiver<Vec<CoreAddress>> {
        self.cores.subscribe()
    }

    /// Waits until the cluster prescribes a label for this edge that `own` lacks, or has with
    /// another value. Only the scope in a tenant registry that the edge has saved counts.
    pub async fn await_other_labels(&self, own: &BTreeMap<String, String>) {
        let _ = self
            .fixed_labels
            .subscribe()
            .wait_for(|fixed| fixed.iter().any(|(name, value)| own.get(name) != Some(value)))
            .await;
    }

    pub fn trusted_cas(&self) -> watch::Receiver<Option<TrustedCas>> {
        self.trusted_cas.subscribe()
    }

    fn reports_feed(&self) -> bool {
        *self.level.borrow() >= Levels::FEEDS
    }

    fn reports_sources(&self) -> bool {
        *self.level.borrow() >= Levels::SOURCE_WATERMARKS
    }

    fn form(&self) -> Form {
        if *self.level.borrow() >= Levels::COMPRESSED_LINK { Form::Packed } else { Form::Records }
    }

    fn record_response(
        &self,
        shard: ShardId,
        answer: CommandResponse,
    ) -> Result<Ack, ProposeError> {
        let progress = answer.progress.map(|progress| (shard, progress));
        self.progress.lock().extend(progress);
        answer.into_ack(shard)
    }

    /// Waits until the edge knows its cluster.
    async fn joined(&self) -> JoinedCluster {
        let mut joined_cluster = self.joined_cluster.subscribe();
        let known = joined_cluster.wait_for(Option::is_some).await;
        known.expect("the sender is in `self`").expect("waited for it")
    }

    /// Watches the reason why no core responds. The value is `None` while the edge reaches a core.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// Adds the current time and the current status of the link to a report. Both change while the
    /// report is being retried.
    fn with_current_status(&self, hello: Hello) -> Hello {
        let EdgeLink { has_backlog, catch_up_s, .. } = hello.link.unwrap_or_default();
        let link =
            EdgeLink { has_backlog, catch_up_s, ..link_report::from_status(self.link.status()) };
        // Over TCP, the report waits behind a backlog, which would look like a wrong clock.
        let now_ms = (!(link.is_tcp && has_backlog)).then(|| self.clock.now().as_ms());
        Hello { now_ms, link: Some(link), ..hello }
    }

    fn note_clock_offset(&self, offset: Millis) {
        let is_wrong = offset.abs() > MAX_CLOCK_OFFSET;
        match (std::mem::replace(&mut *self.is_clock_wrong.lock(), is_wrong), is_wrong) {
            (false, true) => warn!(
                offset_seconds = offset.as_secs(),
                "this machine's clock differs from the cluster time: check its time synchronisation"
            ),
            (true, false) => info!("this machine's clock is right again"),
            _ => {}
        }
    }

    /// Sends a report to the cores until one responds, and returns the cluster to which that core
    /// belongs.
    async fn join(&self, hello: Hello) -> JoinedCluster {
        let mut log_next = Instant::now();
        loop {
            let ask = async || {
                self.link.connect().await?;
                self.link.ask(self.with_current_status(hello.clone()), Bytes::new()).await
            };
            // One core that fails is no problem: the second request goes to the next one.
            let problem = match ask().or_else(|_| ask()).await {
                Ok(Welcome { cluster, shards, level, clock_offset_ms }) => {
                    self.note_clock_offset(Millis::from_ms(clock_offset_ms));
                    self.level.send_replace(level);
                    self.problem.send_replace(None);
                    return JoinedCluster { cluster: ClusterId(cluster), shards };
                }
                Err(error) => error.to_string(),
            };
            if Instant::now() >= log_next {
                log_next = Instant::now() + LOG_EVERY;
                warn!("no core takes this edge's counts; it keeps them on disk: {problem}");
            }
            self.problem.send_replace(Some(problem));
            sleep(CONNECT_BACKOFF).await;
        }
    }
}

#[async_trait]
impl Shards for RemoteShards {
    async fn count(&self) -> u16 {
        self.joined().await.shards
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError> {
        let unavailable = |reason: String| ProposeError::Unavailable { shard, reason };
        // A core has to accept this build before it gets any data.
        let _ = self.level.subscribe().wait_for(|level| *level > 0).await;
        let joined_cluster = *self.joined_cluster.borrow();
        let cluster =
            joined_cluster.ok_or_else(|| unavailable("no core was reached yet".into()))?;
        if message.payload_bytes() <= bundles::MAX_PAYLOAD_BYTES {
            let answers = self.bundles.send(cluster, self.form(), shard, vec![message]).await;
            return self.record_response(shard, answers.map_err(unavailable)?.remove(0));
        }
        let cluster = cluster.cluster.0.to_vec().into();
        let request = Propose { cluster, shard: shard.0.into() };
        match self.link.ask(request, encode_message(&message)).await {
            Ok(answer) => self.record_response(shard, answer),
            Err(LinkError::Rejected(reason)) => Err(ProposeError::Malformed { shard, reason }),
            Err(error) => Err(unavailable(error.to_string())),
        }
    }

    async fn propose_batch_range(
        &self,
        shard: ShardId,
        batches: &[ProducerMessage],
    ) -> Vec<Result<Ack, ProposeError>> {
        let joined_cluster = *self.joined_cluster.borrow();
        let (Some(cluster), Form::Packed) = (joined_cluster, self.form()) else {
            return Vec::new();
        };
        match self.bundles.send(cluster, Form::Packed, shard, batches.to_vec()).await {
            Ok(answers) => {
                answers.into_iter().map(|answer| self.record_response(shard, answer)).collect()
            }
            Err(reason) => vec![Err(ProposeError::Unavailable { shard, reason }); batches.len()],
        }
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn progress(&self, shard: ShardId) -> ShardProgress {
        // Without a response, nothing counts as backed up.
        let unknown = ShardProgress { timeline: 0, entries: u64::MAX, backed_up: Some(0) };
        self.progress.lock().get(&shard).copied().unwrap_or(unknown)
    }

    async fn producers(&self, shard: ShardId, edge: EdgeId) -> Result<EdgeProducers, String> {
        let cluster = self.joined().await.cluster.0.to_vec().into();
        let request =
            ListProducers { cluster, edge: edge.0.to_vec().into(), shard: shard.0.into() };
        self.link.ask(request, Bytes::new()).await.map_err(|error| error.to_string())
    }

    async fn report_loss(&self, edge: EdgeId, report: ReportLoss) -> Result<(), String> {
        let cluster = self.joined().await.cluster.0.to_vec().into();
        let request = ReportLoss { cluster, edge: edge.0.to_vec().into(), ..report };
        self.link.ask(request, Bytes::new()).await.map(drop).map_err(|error| error.to_string())
    }
}

#[async_trait]
impl DecisionRelay for RemoteShards {
    async fn share(&self, request: ShareDecisions) -> Result<SharedDecisions, String> {
        self.link.ask(request, Bytes::new()).await.map_err(|error| error.to_string())
    }
}

#[async_trait]
impl ReplicaElector for RemoteShards {
    async fn elect(&self, request: ElectReplicas) -> Result<ElectedReplicas, String> {
        // A remote write request waits for the result, so it does not wait for a link that is down.
        let problem = self.problem.borrow().clone();
        if let Some(problem) = problem {
            return Err(problem);
        }
        self.link.ask(request, Bytes::new()).await.map_err(|error| error.to_string())
    }
}

/// Batches count as a backlog once the oldest has waited this long.
const BACKLOG_AGE: Duration = Duration::from_secs(60);
/// The interval between two status reports to the cores.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The minimum time between a status report and the next, if that is sent only because the feed has
/// grown.
const FEED_PAUSE: Duration = Duration::from_secs(1);
/// The backoff between two attempts to reach a core.
const CONNECT_BACKOFF: Duration = Duration::from_secs(1);
/// The backoff between two attempts of a `Watch`, which has to reach the next core well within two
/// seconds.
const WATCH_BACKOFF: Duration = Duration::from_millis(250);
const LOG_EVERY: Duration = Duration::from_secs(30);
