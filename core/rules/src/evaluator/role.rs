//! Fencing token: everything that an evaluator changes for its tenant carries an epoch, and is
//! rejected once the tenant has moved to another core.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use thiserror::Error;
use tributary_metadata::{DocumentChanges, Evaluator, RuleStates};
use tributary_model::{
    DeltaSet, Labels, Limit, LimitExceeded, Point, RequestSamples, RequestSamplesBuilder, SeriesId,
    Tenant,
};
use tributary_proto::{Ack, ProposeError};
use tributary_store::{DeleteCommand, DeleteId, RuleWrite, TimeRange};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use super::writer::{LEASE, Writer};
use crate::evaluation::Points;

/// The size in bytes above which a rule group's samples are written at once, without waiting for
/// those of others.
const GATHERED_BYTES: usize = 64 << 10;

/// The right of this core to evaluate the rules of one tenant, through which it writes for them.
#[derive(Clone)]
pub(super) struct Role {
    writer: Arc<Writer>,
    term: Arc<Term>,
}

/// The period for which a tenant stays on one core.
pub(super) struct Term {
    pub(super) tenant: Tenant,
    evaluator: Evaluator,
    has_ended: AtomicBool,
}

/// Tells whether this core is still the evaluator of a tenant. It is a trait so that the tests of
/// the Alertmanager queues can replace it.
#[async_trait]
pub(super) trait RoleCheck: Send + Sync {
    /// Whether this core still evaluates the rules. This asks the cluster, unless the cluster has
    /// just confirmed it.
    async fn is_held(&self) -> bool;

    /// Whether this core already knows that it is no longer the evaluator. This does not ask the
    /// cluster.
    fn has_ended(&self) -> bool;
}

/// The error that this core is no longer the evaluator of a tenant, so that its tasks have to end.
#[derive(Debug)]
pub(super) struct Deposed;

/// Why some samples were not stored or deleted, although this core is still the evaluator.
#[derive(Debug, Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    TooLarge(LimitExceeded),
    #[error(transparent)]
    Shard(ProposeError),
}

impl Term {
    pub(super) fn goes_on(&self, states: &RuleStates) -> bool {
        !self.has_ended.load(Ordering::Relaxed)
            && states.evaluator_of(&self.tenant) == Some(self.evaluator)
    }
}

impl Role {
    pub(super) fn new(writer: Arc<Writer>, tenant: Tenant, evaluator: Evaluator) -> Self {
        let term = Term { tenant, evaluator, has_ended: AtomicBool::new(false) };
        Role { writer, term: Arc::new(term) }
    }

    pub(super) fn tenant(&self) -> &Tenant {
        &self.term.tenant
    }

    pub(super) fn end(&self) {
        self.term.has_ended.store(true, Ordering::Relaxed);
    }

    /// Saves states, such as those of rule groups, through Raft. The waiting states of other tasks
    /// share the entry.
    pub(super) async fn save(&self, states: DocumentChanges) -> Result<(), Deposed> {
        self.save_soon(states, Duration::ZERO).await
    }

    /// Saves states after waiting for `linger`, so that those of other tasks can share the Raft
    /// entry.
    pub(super) async fn save_soon(
        &self,
        states: DocumentChanges,
        linger: Duration,
    ) -> Result<(), Deposed> {
        if !states.is_empty() && !self.writer.save(&self.term, states, linger).await {
            return Err(Deposed);
        }
        self.epoch().map(drop)
    }

    /// Makes all shards reject the writes of this tenant's earlier evaluators, by sending them an
    /// empty write. A shard that misses it learns the epoch from the first real write.
    pub(super) async fn fence_shards(&self) -> Result<(), Deposed> {
        // Tenants that arrive together need this only once.
        let mut fenced_epoch = self.writer.fenced_epoch.lock().await;
        if *fenced_epoch < self.term.evaluator.epoch {
            let epoch = self.epoch()?;
            let nothing = RuleWrite::Samples(DeltaSet::default().encode().into());
            let shards = 0..self.writer.cluster.store().shards();
            let _ = self.write(shards.map(|shard| (shard, nothing.clone())).collect()).await?;
            *fenced_epoch = epoch;
        }
        Ok(())
    }

    /// Stores samples. After an error, some may be stored. A few samples wait up to `linger` for
    /// those of other tasks, so that each shard gets one batch for all of them.
    pub(super) async fn store<'a>(
        &self,
        series: impl Iterator<Item = (&'a Labels, &'a Points)>,
        after: Timestamp,
        linger: Duration,
    ) -> Result<Result<(), WriteError>, Deposed> {
        let shards = self.writer.cluster.store().shards();
        let (samples, refused) = self.encode(series, after);
        let own_shards: BTreeSet<_> = samples.rows().map(|row| row.id.shard(shards)).collect();
        let alone = || Ok(self.writer.writes(std::slice::from_ref(&samples), self.epoch()?));
        let is_small = !samples.is_empty() && samples.bytes() <= GATHERED_BYTES;
        let mut writes = if is_small && !linger.is_zero() {
            self.writer.gather(&self.term, samples.clone(), linger).await
        } else {
            alone()?
        };
        loop {
            // A shared write leaves out the samples of a tenant that has moved.
            self.epoch()?;
            let own = own_shards.iter().flat_map(|shard| writes.by_shard[shard].iter().cloned());
            let responses = join_all(own.collect::<Vec<_>>()).await;
            if let Some(written) = outcome(responses) {
                return Ok(written.and(refused.map_err(WriteError::TooLarge)));
            }
            self.writer.await_epoch_after(writes.epoch).await;
            writes = alone()?;
        }
    }

    /// Stores samples in place of those that the shards have for the same times. It needs format
    /// level 3. After an error, some may be stored.
    pub(super) async fn correct<'a>(
        &self,
        series: impl Iterator<Item = (&'a Labels, &'a Points)>,
    ) -> Result<Result<(), WriteError>, Deposed> {
        let (samples, refused) = self.encode(series, Timestamp::MIN);
        let batches = RequestSamples::batches(&[samples], self.writer.cluster.store().shards());
        let writes = batches.into_iter().flat_map(|(shard, payloads)| {
            payloads.into_iter().map(move |payload| (shard, RuleWrite::Corrections(payload.into())))
        });
        let written = self.write(writes.collect()).await?;
        Ok(written.and(refused.map_err(WriteError::TooLarge)))
    }

    /// Deletes the samples of some series in a range of time.
    pub(super) async fn delete(
        &self,
        ids: &[SeriesId],
        range: TimeRange,
        now: Timestamp,
    ) -> Result<Result<(), WriteError>, Deposed> {
        let shards = self.writer.cluster.store().shards();
        let id = DeleteId(xxh3_128(
            format!("{} {} {range:?} {ids:?}", self.term.evaluator.epoch, now.as_ms()).as_bytes(),
        ));
        let delete_in_shard = |shard| {
            let series: Vec<_> =
                ids.iter().copied().filter(|id| id.shard(shards) == shard).collect();
            let delete = DeleteCommand {
                id,
                tenant: self.tenant().clone(),
                groups: Vec::new(),
                series,
                services: Vec::new(),
                range,
            };
            (!delete.series.is_empty()).then_some((shard, RuleWrite::Delete(delete)))
        };
        self.write((0..shards).filter_map(delete_in_shard).collect()).await
    }

    /// Encodes the samples after a time. A series that exceeds a limit is left out, and the first
    /// such limit is returned too.
    fn encode<'a>(
        &self,
        series: impl Iterator<Item = (&'a Labels, &'a Points)>,
        after: Timestamp,
    ) -> (RequestSamples, Result<(), LimitExceeded>) {
        let mut samples = RequestSamplesBuilder::new(self.tenant());
        let mut refused = Ok(());
        for (labels, points) in series {
            let points: Vec<Point> = points
                .range(after.saturating_add(Millis::ONE)..)
                .map(|(time, value)| (*time, value.clone()))
                .collect();
            let largest = points.iter().map(|(_, value)| value.heap_bytes()).max().unwrap_or(0);
            let fits = |_, _: &[(&str, &str)], bytes| {
                Limit::SERIES_BYTES.check(bytes).and(Limit::SAMPLE_BYTES.check(largest))
            };
            refused = refused.and(samples.add_if(&mut labels.iter().collect(), &points, fits));
        }
        (samples.finish(), refused)
    }

    async fn write(
        &self,
        writes: Vec<(u16, RuleWrite)>,
    ) -> Result<Result<(), WriteError>, Deposed> {
        loop {
            let epoch = self.epoch()?;
            let write = |(shard, write): &(u16, RuleWrite)| {
                self.writer.write_one(*shard, epoch, write.clone())
            };
            let responses = join_all(writes.iter().map(write).collect::<Vec<_>>()).await;
            if let Some(written) = outcome(responses) {
                return Ok(written);
            }
            self.writer.await_epoch_after(epoch).await;
        }
    }

    /// The latest epoch that this core knows, if it still has the tenant in it.
    fn epoch(&self) -> Result<u64, Deposed> {
        let states = self.writer.cluster.rule_states();
        if self.term.goes_on(&states) { Ok(states.evaluator.epoch) } else { Err(Deposed) }
    }
}

#[async_trait]
impl RoleCheck for Role {
    async fn is_held(&self) -> bool {
        while !self.has_ended() {
            if self.writer.is_confirmed_within(LEASE) {
                return !self.has_ended();
            }
            // Over a high-latency link, the confirmation itself takes longer than the lease.
            let confirmation = self.writer.save(&self.term, DocumentChanges::new(), Duration::ZERO);
            if confirmation.await && self.writer.is_confirmed_within(10 * LEASE) {
                return !self.has_ended();
            }
        }
        false
    }

    fn has_ended(&self) -> bool {
        self.epoch().is_err()
    }
}

/// Combines the responses of shards into the first error, if any. Returns `None` if a shard knows a
/// later epoch.
fn outcome(responses: Vec<Result<Ack, ProposeError>>) -> Option<Result<(), WriteError>> {
    if responses.contains(&Ok(Ack::ProducerClosed)) {
        return None;
    }
    let error = responses.into_iter().find_map(Result::err);
    Some(error.map_or(Ok(()), |error| Err(WriteError::Shard(error))))
}
