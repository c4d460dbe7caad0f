//! The shards of a cluster, as an edge sees them.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryFutureExt;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{error, info, warn};
use tributary_journal::disk::{self, Files};
use tributary_journal::encode_message;
use tributary_link::{Link, LinkError};
use tributary_proto::link::{Hello, LINK_VERSION, Levels, Propose, Welcome};
use tributary_proto::{Ack, EdgeId, ProducerMessage, ProposeError, ShardId, Shards};

use crate::membership::{ClusterId, Membership};
use crate::metrics::EdgeMetrics;
use crate::watermark_bundles::{BundleKey, WatermarkBundles};

pub struct RemoteShards {
    link: Arc<Link>,
    watermarks: Arc<WatermarkBundles>,
    region: String,
    levels: Levels,
    /// The format level of the cluster, or zero while no core has accepted this build.
    level: watch::Sender<u32>,
    /// Keeps the membership over restarts.
    files: Arc<dyn Files>,
    /// `None` until the edge has reached a core for the first time.
    membership: watch::Sender<Option<Membership>>,
    /// Why no core answers, if none does.
    problem: watch::Sender<Option<String>>,
}

impl RemoteShards {
    pub async fn load(
        link: Link,
        region: String,
        levels: Levels,
        files: Arc<dyn Files>,
    ) -> disk::Result<Self> {
        let membership = watch::Sender::new(Membership::load(&*files).await?);
        let problem = watch::Sender::new(Some("none was reached yet".into()));
        let link = Arc::new(link);
        let watermarks = WatermarkBundles::new(link.clone());
        Ok(RemoteShards {
            link,
            watermarks,
            region,
            levels,
            level: watch::Sender::new(0),
            files,
            membership,
            problem,
        })
    }

    /// Introduces the edge to its cluster, and reports how it is every ten seconds.
    pub async fn report(self: Arc<Self>, edge: EdgeId, metrics: Arc<EdgeMetrics>) {
        loop {
            let hello = Hello {
                version: LINK_VERSION,
                region: self.region.clone(),
                edge: edge.0.to_vec().into(),
                waiting_messages: metrics.outbox_messages.get(),
                waiting_bytes: metrics.outbox_bytes.get(),
                levels: Some(self.levels),
            };
            let found = self.join(hello.clone()).await;
            let known = *self.membership.borrow();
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
                        self.membership.send_replace(Some(found));
                    }
                    Err(error) => warn!(%error, "the cluster cannot be remembered; will retry"),
                },
            }
            // Otherwise the edges would gather on the cores that have been running for the longest time.
            let returned = tokio::time::timeout(REPORT_EVERY, self.link.return_to_preferred(hello));
            let _ = tokio::join!(returned, tokio::time::sleep(REPORT_EVERY));
        }
    }

    pub fn membership(&self) -> watch::Receiver<Option<Membership>> {
        self.membership.subscribe()
    }

    /// Why no core answers, if none does.
    pub fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// Asks the cores until one says to which cluster it belongs.
    async fn join(&self, hello: Hello) -> Membership {
        let mut log_next = Instant::now();
        loop {
            let ask = || self.link.ask(hello.clone(), Bytes::new());
            // One core that fails is no problem: the second request goes to the next one.
            let problem = match ask().or_else(|_| ask()).await {
                Ok(Welcome { cluster, shards, level }) => {
                    self.level.send_replace(level);
                    self.problem.send_replace(None);
                    return Membership { cluster: ClusterId(cluster), shards };
                }
                Err(error) => error.to_string(),
            };
            if Instant::now() >= log_next {
                log_next = Instant::now() + LOG_EVERY;
                warn!("no core takes this edge's counts; it keeps them on disk: {problem}");
            }
            self.problem.send_replace(Some(problem));
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[async_trait]
impl Shards for RemoteShards {
    async fn count(&self) -> u16 {
        let mut membership = self.membership.subscribe();
        let known = membership.wait_for(Option::is_some).await;
        known.expect("the sender is in `self`").expect("waited for it").shards
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError> {
        let unavailable = |reason: String| ProposeError::Unavailable { shard, reason };
        let level = *self
            .level
            .subscribe()
            .wait_for(|level| *level > 0)
            .await
            .expect("the sender is in `self`");
        let membership = *self.membership.borrow();
        let cluster = membership.ok_or_else(|| unavailable("no core was reached yet".into()))?;
        let cluster = cluster.cluster.0.to_vec().into();
        if let ProducerMessage::Watermark { producer, after, watermark_ms } = message
            && level >= Levels::BUNDLED_WATERMARKS
        {
            let key = BundleKey { cluster, producer, watermark_ms };
            return self
                .watermarks
                .send(key, shard, after)
                .await
                .map_err(unavailable)?
                .into_ack(shard);
        }
        let request = Propose { cluster, shard: shard.0.into() };
        match self.link.ask(request, encode_message(&message)).await {
            Ok(answer) => answer.into_ack(shard),
            Err(LinkError::Rejected(reason)) => Err(ProposeError::Malformed { shard, reason }),
            Err(error) => Err(unavailable(error.to_string())),
        }
    }
}

/// The time between two reports.
const REPORT_EVERY: Duration = Duration::from_secs(10);
/// The pause between two attempts to reach a core.
const PAUSE: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(30);
