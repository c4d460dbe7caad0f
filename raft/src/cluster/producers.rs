//! The cluster as the target of an edge's messages, whether the edge is in this process or not.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::sleep;
use tracing::{error, warn};
use tributary_metadata::{DataLoss, LossCause, MetadataCommand};
use tributary_model::Tenant;
use tributary_proto::link::{EdgeProducers, Levels, ListProducers, ReportLoss, ShardProgress};
use tributary_proto::{Ack, EdgeId, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_store::{Consensus, DeleteRequest, View};
use tributary_time::{Millis, Timestamp};

use crate::cluster::handle::Cluster;
use crate::error::ReplicationError;
use crate::replication::raft_groups::ChangeError;

/// The most by which a watermark may be ahead of the cluster time. One that is further ahead comes
/// from a wrong clock.
const MAX_WATERMARK_LEAD: Millis = Millis::from_secs(10);
/// The most by which the end of a window that is still open can be later than the current time.
const OPEN_WINDOW: Millis = Millis::MINUTE;
/// The earliest plausible watermark: the beginning of 2026. No release existed before, so an
/// earlier one is from a wrong clock.
const EARLIEST_WATERMARK: Timestamp = Timestamp::from_secs(1_767_225_600);

#[async_trait]
impl Shards for Cluster {
    async fn count(&self) -> u16 {
        self.store.shards()
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError> {
        // The shards check timestamps against the time at which this core has received them.
        if !self.has_checked_time() {
            let reason = "this core has not yet compared its clock with the others".into();
            return Err(ProposeError::Unavailable { shard, reason });
        }
        let is_gap = matches!(message, ProducerMessage::Gap { .. });
        let edge = message.producer().edge;
        let ack = self.propose_with_plausible_watermark(shard, message).await?;
        let activity = &self.groups.for_shard(shard).activity;
        match ack {
            // An edge with only some tenants must not be able to make the cluster unhealthy.
            Ack::OutOfSequence(_) if self.edge_tenants(edge).is_some() => {}
            Ack::OutOfSequence(_) => activity.record_refusal(),
            Ack::Applied if is_gap => activity.last_refusal.clear(),
            _ => {}
        }
        Ok(ack)
    }

    async fn propose_batch_range(
        &self,
        shard: ShardId,
        batches: &[ProducerMessage],
    ) -> Vec<Result<Ack, ProposeError>> {
        if self.has_checked_time() {
            let answers = if batches.iter().any(|batch| is_from_the_future(batch, self.now())) {
                self.propose_from_the_future(shard, batches.to_vec()).await
            } else {
                self.store.propose_in_order(shard, batches).await
            };
            if !answers.contains(&Ok(Ack::ProducerClosed)) {
                return answers;
            }
        }
        // The edge's clock may be far behind, which `propose` makes up for.
        let mut answers = Vec::new();
        for batch in batches {
            answers.push(match answers.last() {
                Some(failure @ Err(_)) => Clone::clone(failure),
                _ => self.propose(shard, batch.clone()).await,
            });
        }
        answers
    }

    fn progress(&self, shard: ShardId) -> ShardProgress {
        self.groups.progress(shard)
    }

    async fn producers(&self, shard: ShardId, edge: EdgeId) -> Result<EdgeProducers, String> {
        let listed = match self.leader(shard) {
            Some(leader) if leader != self.id() => {
                let edge = edge.0.to_vec().into();
                let request = ListProducers { shard: shard.0.into(), edge, ..Default::default() };
                self.ask(leader, request).await
            }
            _ => self.local_producers(shard, edge).await,
        };
        listed.map_err(|error| error.to_string())
    }

    async fn report_loss(&self, edge: EdgeId, report: ReportLoss) -> Result<(), String> {
        let loss = self.loss_from_report(edge, &report).map_err(|error| error.to_string())?;
        self.record_loss(loss).await.map_err(|error| error.to_string())
    }
}

impl Cluster {
    /// Adds a delete of series to the log from which edges repeat it on their local copies of the
    /// data. It must be called before the delete itself is carried out.
    pub async fn log_delete(&self, request: &DeleteRequest) -> Result<(), ChangeError> {
        if self.membership().level < Levels::LOCAL_COPIES || self.metadata().edges.is_empty() {
            return Ok(());
        }
        // A copy applies the delete later, and must keep what has arrived after the open window.
        let mut request = request.clone();
        let latest = self.now() + OPEN_WINDOW;
        if !request.id.erases() {
            request.range.to = request.range.to.min(latest).max(request.range.from);
        }
        let request = request.encode().into();
        Box::pin(self.change_without_record(MetadataCommand::LogDelete { request })).await
    }

    /// Records a data loss in the cluster metadata, unless it is recorded already.
    pub async fn record_loss(&self, loss: DataLoss) -> Result<(), ChangeError> {
        // After a restore, all edges report about the same for each shard.
        let _recording = self.groups.recording_loss.lock().await;
        if !self.metadata().losses.has(&loss) {
            self.change(MetadataCommand::RecordLoss(loss.clone())).await?;
            let DataLoss { shards, causes, .. } = &loss;
            error!(
                ?shards,
                ?causes,
                "data that arrived {} may be missing: see 'tributary ctl loss list'",
                loss.period()
            );
        }
        Ok(())
    }

    /// Whether a shard has refused the messages of an edge for seconds, because it lacks earlier
    /// ones that it had acknowledged.
    pub fn is_blocked(&self, shard: ShardId) -> bool {
        self.groups.for_shard(shard).activity.is_refusing()
    }

    /// Whether most disks that hold a shard have free space for batches.
    pub fn has_disk_space(&self, shard: ShardId) -> bool {
        self.groups.has_disk_space(shard)
    }

    /// Returns the local replica, once it has all that was acknowledged before this call.
    pub async fn latest_view(&self, shard: ShardId) -> Result<View, ReplicationError> {
        let is_caught_up = self.groups.caught_up(shard).await == Ok(true);
        match self.store.view(shard) {
            Some(view) if is_caught_up => Ok(view),
            _ => Err(ReplicationError::Lagging),
        }
    }

    /// The tenants to which an edge is restricted, or `None` if it may write for all.
    fn edge_tenants(&self, edge: EdgeId) -> Option<BTreeSet<Tenant>> {
        self.metadata().scope_of(edge)?.tenants.clone()
    }

    pub(super) async fn local_producers(
        &self,
        shard: ShardId,
        edge: EdgeId,
    ) -> Result<EdgeProducers, ReplicationError> {
        let timeline = self.groups.for_shard(shard).instance()?.timeline;
        let producers = self.latest_view(shard).await?.producers_of(edge);
        if self.groups.for_shard(shard).instance()?.timeline != timeline {
            return Err(ReplicationError::Rebuilt(shard.into()));
        }
        Ok(EdgeProducers { timeline: timeline.0, ..producers })
    }

    /// Proposes a message, and replaces its watermark if that is implausible. So the wrong clock of
    /// an edge does no harm that outlasts it.
    async fn propose_with_plausible_watermark(
        &self,
        shard: ShardId,
        message: ProducerMessage,
    ) -> Result<Ack, ProposeError> {
        match watermark_of(&message) {
            _ if is_from_the_future(&message, self.now()) => {
                self.propose_from_the_future(shard, vec![message]).await.remove(0)
            }
            // The shard may take a new producer for one that has expired long ago.
            Some(watermark) if watermark < EARLIEST_WATERMARK => {
                match self.store.propose(shard, message.clone()).await? {
                    Ack::ProducerClosed => {
                        self.store.propose(shard, message.with_watermark(i64::MIN)).await
                    }
                    ack => Ok(ack),
                }
            }
            _ => self.store.propose(shard, message).await,
        }
    }

    /// Proposes messages in order, after it has set the watermarks that are far ahead of the
    /// cluster time back to the present. Otherwise the edge's data would count as complete up to
    /// that future time, whether the edge sends it or not.
    async fn propose_from_the_future(
        &self,
        shard: ShardId,
        messages: Vec<ProducerMessage>,
    ) -> Vec<Result<Ack, ProposeError>> {
        let now = self.now();
        let count = messages.len();
        let edge = messages[0].producer().edge;
        let are_ahead: Vec<_> =
            messages.iter().map(|message| is_from_the_future(message, now)).collect();
        let present = now.floor(MAX_WATERMARK_LEAD);
        let messages: Vec<_> = messages
            .into_iter()
            .zip(&are_ahead)
            .map(
                |(message, is_ahead)| {
                    if *is_ahead { message.with_watermark(present.as_ms()) } else { message }
                },
            )
            .collect();
        let cluster = self.clone();
        // The task goes on if the edge stops waiting, since the shard's next response would not
        // tell of a loss.
        let proposed = tokio::spawn(async move {
            let answers = cluster.store.propose_in_order(shard, &messages).await;
            let is_dropped = |(answer, is_ahead)| is_ahead && answer == &Ok(Ack::AppliedInPart);
            if answers.iter().zip(are_ahead).any(is_dropped) {
                cluster.record_samples_from_the_future(shard, edge).await;
            }
            answers
        });
        proposed.await.unwrap_or_else(|error| {
            vec![Err(ProposeError::Unavailable { shard, reason: error.to_string() }); count]
        })
    }

    /// Records a data loss for samples that the shard has dropped because they lie in the future.
    /// The edge, whose clock is far ahead, has already acknowledged them to its clients.
    async fn record_samples_from_the_future(&self, shard: ShardId, edge: EdgeId) {
        let now = self.now();
        let mut loss = DataLoss::after(LossCause::MissingBatches, now, now, [shard.0]);
        let name = self.metadata().edges.get(&edge.to_string()).map(|edge| edge.name.to_string());
        warn!(edge = name, %shard, "samples are dropped, since the edge's clock is far ahead of the cluster time");
        loss.edges.extend(name);
        loss.tenants = self.edge_tenants(edge);
        while let Err(ChangeError::Unavailable(_)) = self.record_loss(loss.clone()).await
            && !self.is_stopping()
        {
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn loss_from_report(&self, edge: EdgeId, report: &ReportLoss) -> Result<DataLoss, ChangeError> {
        let metadata = self.metadata();
        let to = Timestamp::from_ms(report.to_ms).min(self.now());
        let mut loss = match report.shard {
            None => {
                let shards = 0..self.store.shards();
                let from = Timestamp::from_ms(report.from_ms());
                DataLoss::new(LossCause::DamagedJournal, from, to, shards)
            }
            Some(number) => {
                let ShardId(shard) = self.shard(number)?;
                // A shard that does not know the edge was restored to a time before the edge began.
                let known =
                    metadata.losses.all().iter().filter(|loss| loss.shards.contains(&shard));
                let reported = report.from_ms.map(Timestamp::from_ms);
                let from = reported.or(known.map(|loss| loss.from).min()).unwrap_or_default();
                DataLoss::new(LossCause::MissingBatches, from, to, [shard])
            }
        };
        loss.edges.extend(metadata.edges.get(&edge.to_string()).map(|edge| edge.name.to_string()));
        Ok(DataLoss { tenants: self.edge_tenants(edge), ..loss })
    }
}

fn is_from_the_future(message: &ProducerMessage, now: Timestamp) -> bool {
    watermark_of(message) > Some(now + MAX_WATERMARK_LEAD)
}

fn watermark_of(message: &ProducerMessage) -> Option<Timestamp> {
    message.watermark_ms().map(Timestamp::from_ms)
}
