//! The pure half of apply: computes how the commands of an entry change a shard's state, without
//! changing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::{Limit, MAX_AHEAD, Tenant, decode_exemplars, is_filtered};
use tributary_proto::{
    Ack, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, ProposeError, Seq, ShardId,
};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use crate::command::{RuleWrite, SetRetention, ShardCommand, TimestampedCommand};
use crate::definition::SeriesRef;
use crate::delete::{DeleteCommand, DeleteId, TimeRange};
use crate::expire_series::ExpireSeries;
use crate::family::commit::{ExpiredProducers, ProducerState};
use crate::family::tombstone::Tombstone;
use crate::family::{CutoffsByTenant, RetentionCutoffs, TimePartition};
use crate::late_periods::LatePeriod;
use crate::shard::model::active_series::ActiveSeriesCache;
use crate::shard::model::head::HeadBatch;
use crate::shard::model::lateness::Lateness;
use crate::shard::model::producers::{Decision, Producers, decide};
use crate::shard::model::tombstones::TombstoneSet;

/// The part of a shard's state that decides what a command does.
#[derive(Clone, Copy)]
pub(crate) struct ApplyContext<'a> {
    pub(crate) shard: ShardId,
    pub(crate) shards: u16,
    pub(crate) producers: &'a Producers,
    pub(crate) cutoffs: &'a CutoffsByTenant,
    pub(crate) tombstones: &'a TombstoneSet,
    pub(crate) active_series: &'a ActiveSeriesCache,
    /// The number of applied entries, including the entry that is being planned.
    pub(crate) applied: u64,
    /// Whether an operator has skipped the entry. Its batches then count as applied, so that edges
    /// do not send them again, but their content is not read. Its other commands have no effect.
    pub(crate) is_skipped: bool,
}

/// How the commands of an entry change a shard's state.
#[derive(Debug, Default)]
pub(crate) struct StateChange {
    /// The response to each command, in order.
    pub(crate) responses: Vec<Result<Ack, ProposeError>>,
    /// The applied batches that are not empty.
    pub(crate) batches: Vec<HeadBatch>,
    pub(crate) late_periods: Vec<(Tenant, LatePeriod)>,
    /// The new state of each producer whose state changed.
    pub(crate) producers: BTreeMap<ProducerId, ProducerState>,
    /// Expired producers, whose state is removed. One that has sent a message since is also in
    /// `producers`.
    pub(crate) removed_producers: BTreeSet<ProducerId>,
    pub(crate) expired_producers: Option<ExpiredProducers>,
    /// The epoch of the rule evaluator, if a write in this entry has a higher one than the shard
    /// has seen before.
    pub(crate) evaluator_epoch: Option<u64>,
    /// The new cutoffs of each tenant whose cutoffs moved.
    pub(crate) cutoffs: BTreeMap<Tenant, RetentionCutoffs>,
    pub(crate) tombstones: Vec<Tombstone>,
    /// Tenants whose scan for expired series has finished, each with the time up to which its
    /// counts of ingested samples can now be removed.
    pub(crate) expired_counts: Vec<(Tenant, Timestamp)>,
    /// Number of samples that were dropped because their time is before the tenant's cutoff.
    pub(crate) samples_expired: u64,
    /// Number of samples that were dropped because their time is too far ahead.
    pub(crate) samples_ahead: u64,
    /// Number of samples that were dropped because the labels of their series exceed
    /// [`Limit::SERIES_BYTES`].
    pub(crate) samples_too_large: u64,
    /// When the last of the batches with deltas or samples was received.
    pub(crate) received: Option<Timestamp>,
    /// The size of the entry's batches that have been planned so far, as [`Limit::INDEXED_BYTES`]
    /// counts it.
    indexed_bytes: usize,
}

pub(crate) fn plan_apply(
    context: ApplyContext<'_>,
    commands: &[TimestampedCommand],
) -> StateChange {
    let mut change = StateChange::default();
    for TimestampedCommand { command, received } in commands {
        let unavailable = |reason: &str| {
            Err(ProposeError::Unavailable { shard: context.shard, reason: reason.into() })
        };
        let response = match command {
            _ if context.is_skipped && command.producer().is_none() => {
                unavailable("an operator has skipped the entry")
            }
            // The proposer cannot see for how many days the labels of a batch count. The command is
            // proposed again.
            _ if change.indexed_bytes > Limit::INDEXED_BYTES.allowed => {
                unavailable("the earlier batches of the entry have filled it")
            }
            ShardCommand::SetRetention(retention) => change.set_retention(context, retention),
            ShardCommand::DeleteCommand(delete) => change.delete(context, delete),
            ShardCommand::FromEdge(message) => change.apply_message(context, message, *received),
            ShardCommand::SuspendProducers { except } => change.suspend_producers(context, except),
            ShardCommand::ExpireSeries(expired) => change.expire_series(context, expired),
            ShardCommand::ExpireProducers { until } => change.expire_producers(context, *until),
            ShardCommand::FromEvaluator { epoch, write } => {
                change.apply_rule_write(context, *epoch, write, *received)
            }
        };
        change.responses.push(response);
    }
    change
}

impl StateChange {
    fn apply_message(
        &mut self,
        context: ApplyContext<'_>,
        message: &ProducerMessage,
        received: Timestamp,
    ) -> Result<Ack, ProposeError> {
        let producer = message.producer();
        let state = self.producer_state(context, producer);
        if state.is_none() && self.is_expired(context, message) {
            return Ok(Ack::ProducerClosed);
        }
        let last_watermark = state.map_or(Timestamp::MIN, |state| state.watermark);
        let mut next = match decide(state, message) {
            Decision::Ack(ack) => return Ok(ack),
            Decision::Apply(next) => next,
        };
        // The clocks of the edge and the cores were far ahead, and have been corrected. A watermark
        // at which the producer would expire is from a clock that is wrong now.
        if let ProducerMessage::Watermark { watermark_ms, .. } = *message
            && let watermark = Timestamp::from_ms(watermark_ms)
            && watermark > Timestamp::MIN
            && watermark < next.watermark.saturating_sub(MAX_AHEAD)
            && !self.is_expired(context, message)
        {
            next.watermark = watermark;
        }
        let dropped_before = self.dropped_samples();
        let read = match message {
            _ if context.is_skipped => Ok(HeadBatch::default()),
            ProducerMessage::Batch(batch) => {
                let lateness = Lateness::for_edge(producer.edge, last_watermark, received);
                self.read_batch(context, batch, received, lateness)
            }
            ProducerMessage::Exemplars { payload, .. } => read_exemplars(context, payload),
            ProducerMessage::Watermark { .. }
            | ProducerMessage::Gap { .. }
            | ProducerMessage::Close { .. } => Ok(HeadBatch::default()),
        };
        let shard = context.shard;
        let mut batch = read.map_err(|reason| ProposeError::Malformed { shard, reason })?;
        batch.set_until(context.applied);
        if !batch.is_empty() {
            self.batches.push(batch);
        }
        self.producers.insert(producer, next);
        let lacks_rows = matches!(message, ProducerMessage::Batch(batch)
            if context.is_skipped || is_filtered(&batch.payload));
        if lacks_rows || self.dropped_samples() > dropped_before {
            Ok(Ack::AppliedInPart)
        } else {
            Ok(Ack::Applied)
        }
    }

    fn dropped_samples(&self) -> u64 {
        self.samples_expired + self.samples_ahead + self.samples_too_large
    }

    fn apply_rule_write(
        &mut self,
        context: ApplyContext<'_>,
        epoch: u64,
        write: &RuleWrite,
        received: Timestamp,
    ) -> Result<Ack, ProposeError> {
        let newest = self.evaluator_epoch.or(context.producers.evaluator_epoch);
        if Some(epoch) < newest {
            return Ok(Ack::ProducerClosed);
        }
        if Some(epoch) > newest {
            self.evaluator_epoch = Some(epoch);
        }
        match write {
            RuleWrite::Delete(delete) => self.delete(context, delete),
            RuleWrite::Samples(payload) | RuleWrite::Corrections(payload) => {
                let is_correction = matches!(write, RuleWrite::Corrections(_));
                // A correction is the consequence of late data, and none itself.
                let lateness =
                    Lateness::for_evaluator(if is_correction { Timestamp::MAX } else { received });
                let read = self.read_payload(context, payload, received, lateness);
                let shard = context.shard;
                let mut batch = read.map_err(|reason| ProposeError::Malformed { shard, reason })?;
                if is_correction {
                    batch = batch.into_corrections();
                }
                batch.set_until(context.applied);
                if !batch.is_empty() {
                    self.batches.push(batch);
                }
                Ok(Ack::Applied)
            }
        }
    }

    fn set_retention(
        &mut self,
        context: ApplyContext<'_>,
        retention: &SetRetention,
    ) -> Result<Ack, ProposeError> {
        let shard = context.shard;
        let tenant = Tenant::new(&retention.tenant)
            .map_err(|error| ProposeError::Malformed { shard, reason: error.to_string() })?;
        let before = self.planned_cutoffs(context, &tenant);
        let moved = before.moved(retention.cutoffs);
        if moved == before {
            return Ok(Ack::Duplicate);
        }
        self.cutoffs.insert(tenant, moved);
        Ok(Ack::Applied)
    }

    fn delete(
        &mut self,
        context: ApplyContext<'_>,
        delete: &DeleteCommand,
    ) -> Result<Ack, ProposeError> {
        let cutoffs = self.planned_cutoffs(context, &delete.tenant);
        let is_known = |tombstone: &Tombstone| {
            tombstone.is(delete.id)
                && !tombstone.is_expired(self.planned_cutoffs(context, &tombstone.delete.tenant))
        };
        if context.tombstones.iter().chain(&self.tombstones).any(is_known) {
            return Ok(Ack::Duplicate);
        }
        let mut delete = delete.clone();
        delete.groups.sort_unstable();
        delete.series.sort_unstable();
        let delete = Arc::new(delete);
        let at = context.applied;
        let live = context.producers.iter().take_while(|(_, state)| !state.closed);
        let watermark = live.map(|(_, state)| state.watermark).max();
        self.tombstones.push(Tombstone {
            delete,
            is_expired_series: false,
            cutoffs,
            at,
            commit: None,
            applied_at: watermark.filter(|time| *time > Timestamp::MIN),
        });
        Ok(Ack::Applied)
    }

    fn expire_series(
        &mut self,
        context: ApplyContext<'_>,
        expired: &ExpireSeries,
    ) -> Result<Ack, ProposeError> {
        let ExpireSeries { tenant, groups, until, after } = expired;
        // The shard has applied other entries since the scan. They may have data of these series.
        if after.is_some_and(|after| after + 1 != context.applied) {
            return Ok(Ack::Duplicate);
        }
        let cutoffs = self.planned_cutoffs(context, tenant);
        // Counter sums are stored by month, so only whole months expire.
        let to = cutoffs
            .first_month()
            .min(TimePartition::Month.start(until.saturating_add(Millis::ONE)));
        if groups.is_empty() {
            self.expired_counts.push((tenant.clone(), to));
            return Ok(Ack::Applied);
        }
        let mut groups = groups.clone();
        groups.sort_unstable();
        let series = Vec::new();
        // Tombstones of expired series are never looked up by id.
        let id = DeleteId(0);
        let range = TimeRange { from: Timestamp::MIN, to };
        let tenant = tenant.clone();
        let services = Vec::new();
        let delete = Arc::new(DeleteCommand { id, tenant, groups, series, services, range });
        let at = context.applied;
        self.tombstones.push(Tombstone {
            delete,
            is_expired_series: true,
            cutoffs,
            at,
            commit: None,
            applied_at: None,
        });
        Ok(Ack::Applied)
    }

    /// Expires closed producers up to `until`, but never beyond the lowest watermark of a live
    /// producer: that edge may still deliver batches of its earlier processes.
    fn expire_producers(
        &mut self,
        context: ApplyContext<'_>,
        until: Timestamp,
    ) -> Result<Ack, ProposeError> {
        let before = self.expired_producers.unwrap_or(context.producers.expired);
        // Most of these commands are repeated ones, which must not look at all producers.
        if until <= before.until {
            return Ok(Ack::Duplicate);
        }
        let known = || {
            let before = context.producers.iter().map(|(producer, _)| *producer);
            let producers: BTreeSet<_> = before.chain(self.producers.keys().copied()).collect();
            producers
                .into_iter()
                .filter_map(|producer| Some((producer, self.producer_state(context, producer)?)))
        };
        let live = known().filter(|(_, state)| !state.closed).map(|(_, state)| state.watermark);
        let until = live.fold(until, Timestamp::min);
        if until <= before.until {
            return Ok(Ack::Duplicate);
        }
        let has_no_batch = |state: &ProducerState| state.last == Seq(0);
        let has_watermark_or_no_data =
            |state: &ProducerState| state.watermark > Timestamp::MIN || has_no_batch(state);
        let is_expired = |state: &ProducerState| {
            state.closed && has_watermark_or_no_data(state) && state.watermark <= until
        };
        let expired = known().filter(|(_, state)| is_expired(state));
        let expired: Vec<_> =
            expired.map(|(producer, state)| (producer, state.watermark)).collect();
        let watermarks = expired.iter().map(|(_, watermark)| *watermark);
        let max_watermark = watermarks.fold(before.max_watermark, Timestamp::max);
        for (producer, _) in expired {
            self.producers.remove(&producer);
            self.removed_producers.insert(producer);
        }
        self.expired_producers = Some(ExpiredProducers { until, max_watermark });
        Ok(Ack::Applied)
    }

    /// Whether a message comes from an expired producer, if the shard has no state for its
    /// producer: the message's watermark is not above the limit up to which producers have expired.
    fn is_expired(&self, context: ApplyContext<'_>, message: &ProducerMessage) -> bool {
        let ExpiredProducers { until, .. } =
            self.expired_producers.unwrap_or(context.producers.expired);
        let watermark = match message {
            ProducerMessage::Batch(batch) => Timestamp::from_ms(batch.watermark_ms),
            ProducerMessage::Watermark { watermark_ms, .. } => Timestamp::from_ms(*watermark_ms),
            ProducerMessage::Gap { .. }
            | ProducerMessage::Close { .. }
            | ProducerMessage::Exemplars { .. } => return false,
        };
        // A message without a watermark may come from a new producer: batches that an edge recovers
        // after a crash have none.
        watermark > Timestamp::MIN && watermark <= until
    }

    /// The producer's state after the commands planned so far.
    fn producer_state<'a>(
        &'a self,
        context: ApplyContext<'a>,
        producer: ProducerId,
    ) -> Option<&'a ProducerState> {
        if let Some(state) = self.producers.get(&producer) {
            return Some(state);
        }
        if self.removed_producers.contains(&producer) {
            return None;
        }
        context.producers.get(producer)
    }

    /// Suspends all live producers, except for those of the edges in `except`. The command is alone
    /// in its entry, so no producer has changed yet.
    fn suspend_producers(
        &mut self,
        context: ApplyContext<'_>,
        except: &[EdgeId],
    ) -> Result<Ack, ProposeError> {
        for (producer, state) in context.producers.iter() {
            if !state.closed && !except.contains(&producer.edge) {
                let suspended = ProducerState { closed: true, is_suspended: true, ..state.clone() };
                self.producers.insert(*producer, suspended);
            }
        }
        Ok(Ack::Applied)
    }

    /// The tenant's cutoffs after the commands planned so far.
    fn planned_cutoffs(&self, context: ApplyContext<'_>, tenant: &Tenant) -> RetentionCutoffs {
        let cutoffs = self.cutoffs.get(tenant).or_else(|| context.cutoffs.get(tenant));
        cutoffs.copied().unwrap_or_default()
    }

    fn read_batch(
        &mut self,
        context: ApplyContext<'_>,
        batch: &DeltaBatch,
        received: Timestamp,
        lateness: Lateness,
    ) -> Result<HeadBatch, String> {
        if batch.shard != context.shard {
            return Err(format!("the batch is for shard {}", batch.shard));
        }
        // Equal deltas always have equal bytes, so the digest of the bytes identifies the content.
        let digest = Digest(xxh3_128(&batch.payload));
        if digest != batch.digest && !is_filtered(&batch.payload) {
            return Err(format!(
                "the batch states digest {}, but its content has {digest}",
                batch.digest
            ));
        }
        self.read_payload(context, &batch.payload, received, lateness)
    }

    fn read_payload(
        &mut self,
        context: ApplyContext<'_>,
        payload: &[u8],
        received: Timestamp,
        mut lateness: Lateness,
    ) -> Result<HeadBatch, String> {
        let is_home = |series_ref: SeriesRef| series_ref.shard(context.shards) == context.shard.0;
        let mut expired = 0;
        let mut ahead = 0;
        let mut too_large = 0;
        let latest = received.saturating_add(MAX_AHEAD);
        let head_batch = HeadBatch::read(
            payload,
            received,
            is_home,
            context.active_series,
            &mut lateness,
            |tenant, labels, points| {
                // Only this series is dropped: a rejected batch would hold up the data of other
                // tenants.
                if Limit::SERIES_BYTES.check(labels.len()).is_err() {
                    too_large += points.len() as u64;
                    return &[];
                }
                let until = |time| points.partition_point(|point| point.0 <= time);
                let first = until(self.planned_cutoffs(context, tenant).samples);
                let end = until(latest).max(first);
                expired += first as u64;
                ahead += (points.len() - end) as u64;
                &points[first..end]
            },
        );
        let (head_batch, indexed_bytes) = head_batch.map_err(|error| error.to_string())?;
        self.received = Some(received);
        self.late_periods.extend(lateness.into_periods());
        self.indexed_bytes += indexed_bytes;
        self.samples_too_large += too_large;
        self.samples_expired += expired;
        self.samples_ahead += ahead;
        Ok(head_batch)
    }
}

fn read_exemplars(context: ApplyContext<'_>, payload: &[u8]) -> Result<HeadBatch, String> {
    Limit::BATCH_BYTES.check(payload.len()).map_err(|error| error.to_string())?;
    let exemplars = decode_exemplars(payload).map_err(|error| error.to_string())?;
    let mut groups = exemplars.values().flat_map(BTreeMap::keys);
    if groups.any(|id| id.shard(context.shards) != context.shard.0) {
        return Err("some exemplars belong to groups of another shard".into());
    }
    Ok(HeadBatch::from_exemplars(exemplars))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tributary_model::{
        Delta, DeltaSet, Group, GroupContent, Labels, Layout, SampleValue, SeriesContent, SeriesId,
        Tenant, WindowEnd,
    };
    use tributary_proto::{BootId, EdgeId};

    use super::*;

    /// Proposes a batch with one window to one of two shards: the group's own, or the other.
    fn propose(end_ms: i64, to_own_shard: bool) -> Result<Ack, ProposeError> {
        propose_with(Layout::default(), end_ms, to_own_shard)
    }

    fn propose_with(layout: Layout, end_ms: i64, to_own_shard: bool) -> Result<Ack, ProposeError> {
        let tenant = Tenant::default();
        let group = Group { service: "cart".into(), ..Group::default() };
        let id = group.id(&tenant);
        let windows = [(WindowEnd(end_ms), Delta::default())].into();
        let mut deltas = DeltaSet::default();
        let layout_content = deltas.tenant(&tenant).layout(layout.id(), &layout);
        layout_content.groups.insert(id, GroupContent { group, windows });
        let shard = ShardId(if to_own_shard { id.shard(2) } else { 1 - id.shard(2) });
        let mut change = plan(&deltas, shard, 2);
        assert_eq!(change.batches.is_empty(), change.responses[0].is_err());
        change.responses.remove(0)
    }

    fn plan(deltas: &DeltaSet, shard: ShardId, shards: u16) -> StateChange {
        let message = ProducerMessage::Batch(DeltaBatch {
            producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) },
            shard,
            seq: Seq(1),
            digest: Digest(deltas.digest()),
            watermark_ms: 0,
            payload: Bytes::from(deltas.encode()),
        });
        let context = ApplyContext {
            shard,
            shards,
            producers: &Producers::default(),
            cutoffs: &CutoffsByTenant::new(),
            tombstones: &TombstoneSet::default(),
            active_series: &ActiveSeriesCache::default(),
            applied: 1,
            is_skipped: false,
        };
        plan_apply(context, &[ShardCommand::from(message).into()])
    }

    /// Plans a batch whose series have a label of this length, and a sample on each of some days.
    fn plan_series(series: usize, label_bytes: usize, days: i64) -> StateChange {
        let tenant = Tenant::default();
        let mut deltas = DeltaSet::default();
        for number in 0..series {
            let labels =
                Labels::from_pairs([("a", "x".repeat(label_bytes)), ("n", number.to_string())]);
            let points = (0..days)
                .map(|day| (Timestamp::from_ms(1) + Millis::from_days(day), SampleValue::Float(0)))
                .collect();
            let id = SeriesId::from_labels(&tenant, &labels);
            deltas.tenant(&tenant).samples.insert(id, SeriesContent { labels, points });
        }
        plan(&deltas, ShardId(0), 1)
    }

    #[test]
    fn a_shard_checks_the_sizes_that_a_stolen_edge_may_ignore() {
        let refusal = |mut change: StateChange| change.responses.remove(0).unwrap_err().to_string();
        assert_eq!(plan_series(1, 60_000, 366).responses, [Ok(Ack::Applied)]);
        assert!(refusal(plan_series(8, 60_000, 366)).contains("indexed_bytes"));
        assert!(refusal(plan_series(1200, 60_000, 1)).contains("batch_bytes"));
        assert!(refusal(plan_series(1, 1, 40_000)).contains("indexed_bytes"));
        let too_long = plan_series(2, 2 << 20, 360);
        assert_eq!(
            (&too_long.responses[..], too_long.samples_too_large),
            (&[Ok(Ack::AppliedInPart)][..], 720)
        );
        assert!(propose_with(Layout::new(Millis::ONE, vec![]).unwrap(), 20_000, true).is_err());
    }

    #[test]
    fn a_batch_is_applied_as_a_whole_or_rejected_with_the_reason() {
        assert_eq!(propose(20_000, true), Ok(Ack::Applied));
        let reason = |response: Result<Ack, ProposeError>| response.unwrap_err().to_string();
        assert!(reason(propose(20_000, false)).contains("of another shard"));
        assert!(reason(propose(20_001, true)).contains("its layout does not have it"));
    }
}
