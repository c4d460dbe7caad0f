//! What a sender does when its shard lacks data that the edge no longer has. The cluster records
//! each loss before the shard goes on, so that no crash can hide it (decision 0087).

use tokio::time::sleep;
use tracing::{debug, warn};
use tributary_proto::link::ReportLoss;
use tributary_proto::{Ack, DeltaBatch, ProducerId, ProducerMessage, Seq, Timeline};

use super::{BACKOFF, Delivery, ShardSender, TimelineChanged};

impl ShardSender {
    /// Whether there is a known reason why the shard lacks batches in front of this message. The
    /// last batch before a `Close` may have been rejected and dropped.
    pub(super) fn may_have_lost(&self, message: &ProducerMessage) -> bool {
        self.outbox.is_damaged
            || self.damaged.contains(&message.producer())
            || (self.timeline != Timeline::default()
                && self.in_step != Some((message.producer(), self.timeline)))
            || matches!(message, ProducerMessage::Close { .. })
    }

    /// Reports the batches from `from` up to the message `next` as lost, and tells the shard to
    /// continue without them. Returns whether the shard has accepted the gap.
    pub(super) async fn declare_gap(&mut self, from: Seq, next: &ProducerMessage) -> bool {
        let shard = self.shard.0;
        let to_ms = match *next {
            ProducerMessage::Batch(DeltaBatch { watermark_ms: to_ms @ 1.., .. }) => to_ms,
            _ => i64::MAX,
        };
        let reported = async {
            let known = self.shards.producers(self.shard, self.edge).await?;
            self.report_missing_batches(known.complete_to_ms(), to_ms).await
        };
        if let Err(reason) = reported.await {
            debug!(shard, reason, "a loss cannot be reported yet");
            return false;
        }
        let producer = next.producer();
        let until = next.after();
        let answer =
            self.shards.propose(self.shard, ProducerMessage::Gap { producer, from, until }).await;
        if answer == Ok(Ack::Applied) {
            warn!(shard, %producer, %from, %until, "the shard lacks batches that this edge no longer has, and goes on without their counts; if they had the labels of a series, its other samples of that day are not found until the series gets a new one");
            self.metrics.batches_lost.add(until.next().0.saturating_sub(from.0));
        }
        matches!(answer, Ok(Ack::Applied | Ack::Duplicate))
    }

    /// Closes the producers of this edge's earlier processes that are still open in a restored
    /// shard, although the edge has no messages of them left, and reports their missing batches as
    /// lost. All messages of earlier processes must have been sent in this timeline. If the cluster
    /// does not respond, the next call tries again.
    pub(super) async fn close_forgotten_producers(
        &mut self,
        current: ProducerId,
    ) -> Result<(), TimelineChanged> {
        if self.checked_timeline == self.timeline {
            return Ok(());
        }
        let known = self.shards.producers(self.shard, self.edge).await.ok();
        let Some(mut known) = known.filter(|known| Timeline(known.timeline) == self.timeline)
        else {
            return Ok(());
        };
        known.open.retain(|open| open.id(current.edge) != current);
        if known.open.is_empty() {
            self.checked_timeline = self.timeline;
        } else if self.report_missing_batches(known.complete_to_ms(), i64::MAX).await.is_ok() {
            for producer in known.open.iter().map(|open| open.id(current.edge)) {
                warn!(shard = self.shard.0, %producer, "the shard lacks the end of an earlier process, which this edge no longer has");
                let close = ProducerMessage::Close { producer, after: Seq(0) };
                self.deliver(&close, Delivery::Repeated).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn report_damage(&mut self) {
        let Some(damage_report) = self.damage_report.take() else { return };
        let mut backoff = BACKOFF;
        while let Err(reason) = self.report_damaged_period().await {
            debug!(reason, "the damage of the journal cannot be reported yet");
            sleep(backoff.next_delay()).await;
        }
        damage_report.mark_as_sent().await;
    }

    /// Sends the saved loss reports to the cluster again, since a restore may have removed them
    /// from its metadata. The cluster ignores those that it still has.
    pub(super) async fn repeat_loss_reports(&mut self) {
        let mut backoff = BACKOFF;
        for report in self.reported_losses.all().await {
            while let Err(reason) = self.shards.report_loss(self.edge, report.clone()).await {
                debug!(shard = self.shard.0, reason, "a loss cannot be reported again yet");
                sleep(backoff.next_delay()).await;
            }
        }
    }

    /// Reports a loss for the period since the edge's watermark in the shard. Earlier windows had
    /// already left the damaged journal. This process must not have sent anything to the shard yet.
    async fn report_damaged_period(&mut self) -> Result<(), String> {
        let from_ms = self.shards.producers(self.shard, self.edge).await?.complete_to_ms();
        self.report(ReportLoss { from_ms, to_ms: i64::MAX, ..ReportLoss::default() }).await
    }

    async fn report_missing_batches(
        &mut self,
        from_ms: Option<i64>,
        to_ms: i64,
    ) -> Result<(), String> {
        let shard = Some(self.shard.0.into());
        self.report(ReportLoss { shard, from_ms, to_ms, ..ReportLoss::default() }).await
    }

    async fn report(&mut self, report: ReportLoss) -> Result<(), String> {
        let sent_at = self.clock.now();
        self.shards.report_loss(self.edge, report.clone()).await?;
        self.reported_losses.add(report, sent_at).await;
        Ok(())
    }
}
