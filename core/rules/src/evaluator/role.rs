//! Fencing token: everything that the evaluator changes carries the epoch of its role, and is
//! rejected once another core has a higher one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tributary_metadata::{DocumentChanges, Evaluator, MetadataCommand, RuleChange};
use tributary_model::{
    Labels, Limit, LimitExceeded, Point, RequestSamples, RequestSamplesBuilder, SeriesId, Tenant,
};
use tributary_proto::{Ack, ProposeError, ShardId};
use tributary_raft::Cluster;
use tributary_store::{DeleteCommand, DeleteId, RuleWrite, ShardCommand, TimeRange};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use crate::evaluation::Points;

/// How long this core may assume that it is still the evaluator after the cluster has confirmed
/// that. No other core can be elected sooner.
const LEASE: Duration = Duration::from_millis(500);
/// The size in bytes at which a Raft entry with saved states is full. Further states go into the
/// next entry.
const ENTRY_BYTES: usize = 512 << 10;
/// The size in bytes above which a rule group's samples are written at once, without waiting for
/// those of others.
const GATHERED_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub(super) struct Role(Arc<Shared>);

struct Shared {
    cluster: Cluster,
    evaluator: Evaluator,
    has_ended: watch::Sender<bool>,
    /// When this evaluator proposed its latest change that the cluster has accepted. The lease on
    /// its role counts from then.
    confirmed: Mutex<Option<Instant>>,
    /// The states that wait to be saved with the next Raft entry. The task that holds the lock
    /// `proposing` proposes it.
    unsaved: Mutex<DocumentChanges>,
    proposing: tokio::sync::Mutex<()>,
    /// The samples that rule groups have collected for one shared write to the shards, and the
    /// future that starts this write after the linger time.
    gathered: Mutex<Option<(Vec<RequestSamples>, SharedFuture<Writes>)>>,
}

/// A future that any of the tasks that wait for it can drive, so each of them may be cancelled.
type SharedFuture<T> = futures::future::Shared<BoxFuture<'static, T>>;
/// The pending writes of rule results by shard, as futures that several tasks can await.
type Writes = Arc<BTreeMap<u16, Vec<SharedFuture<Result<Ack, ProposeError>>>>>;

/// Tells whether this core is still the evaluator of the rules. It is a trait so that the tests of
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

/// The error that this core is no longer the evaluator of the rules, so that its tasks have to end.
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

impl Role {
    /// Makes this core the evaluator of the rules, with a higher epoch than any earlier evaluator.
    /// `None` if the cluster does not accept that.
    pub(super) async fn claim(cluster: &Cluster, now: Timestamp) -> Option<Role> {
        // Epochs follow the clock, since shards that were restored from a backup know those of
        // another cluster.
        let epoch = (cluster.rule_states().evaluator.epoch + 1).max(now.as_ms().unsigned_abs());
        let evaluator = Evaluator { core: cluster.id(), epoch };
        cluster.change_rule_states(&RuleChange::Claim(evaluator)).await.ok()?;
        // The evaluator deletes the states of rule groups that it does not know, so it needs the
        // latest rule files.
        cluster.change(MetadataCommand::Barrier).await.ok()?;
        Some(Role(Arc::new(Shared {
            cluster: cluster.clone(),
            evaluator,
            has_ended: Default::default(),
            confirmed: Default::default(),
            unsaved: Default::default(),
            proposing: Default::default(),
            gathered: Default::default(),
        })))
    }

    pub(super) fn end(&self) {
        self.0.has_ended.send_replace(true);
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
        let keys: Vec<_> = states.keys().cloned().collect();
        self.0.unsaved.lock().extend(states);
        if !linger.is_zero() {
            sleep(linger).await;
        }
        let _guard = self.0.proposing.lock().await;
        while keys.iter().any(|key| self.0.unsaved.lock().contains_key(key)) {
            let mut entry = DocumentChanges::new();
            let mut bytes = 0;
            while bytes < ENTRY_BYTES
                && let Some((key, state)) = { self.0.unsaved.lock().pop_first() }
            {
                bytes += key.len() + state.as_ref().map_or(0, bytes::Bytes::len);
                entry.insert(key, state);
            }
            self.propose(entry).await?;
        }
        if self.has_ended() { Err(Deposed) } else { Ok(()) }
    }

    /// Makes all shards reject the writes of earlier evaluators, by sending them an empty write
    /// with this evaluator's epoch. A shard that misses it learns the epoch from this evaluator's
    /// first real write.
    pub(super) async fn fence_shards(&self) {
        let nothing = RuleWrite::Samples(tributary_model::DeltaSet::default().encode().into());
        let _ = self
            .write((0..self.0.cluster.store().shards()).map(|shard| (shard, nothing.clone())))
            .await;
    }

    /// Stores samples. After an error, some may be stored. A few samples wait up to `linger` for
    /// those of other tasks, so that each shard gets one batch for all of them.
    pub(super) async fn store<'a>(
        &self,
        tenant: &Tenant,
        series: impl Iterator<Item = (&'a Labels, &'a Points)>,
        after: Timestamp,
        linger: Duration,
    ) -> Result<Result<(), WriteError>, Deposed> {
        let mut samples = RequestSamplesBuilder::new(tenant);
        let shards = self.0.cluster.store().shards();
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
        let samples = samples.finish();
        let own_shards: BTreeSet<_> = samples.rows().map(|row| row.id.shard(shards)).collect();
        let writes = if linger.is_zero() || samples.is_empty() || samples.bytes() > GATHERED_BYTES {
            self.writes(&[samples])
        } else {
            self.gather(samples, linger).await
        };
        let own_writes = own_shards.iter().flat_map(|shard| writes[shard].iter().cloned());
        let written = self.outcome(join_all(own_writes.collect::<Vec<_>>()).await)?;
        Ok(written.and(refused.map_err(WriteError::TooLarge)))
    }

    /// Adds samples to a write to the shards that several rule groups share, and returns its
    /// future. The write starts after the `linger` of the first caller.
    fn gather(&self, samples: RequestSamples, linger: Duration) -> SharedFuture<Writes> {
        let mut gathered = self.0.gathered.lock();
        let (pending, writes) = gathered.get_or_insert_with(|| {
            // The role has this future, which must not keep it alive.
            let role = Arc::downgrade(&self.0);
            let writes = sleep(linger).map(move |()| {
                let role = Role(role.upgrade().expect("the task that polls this has the role"));
                let (pending, _) = role.0.gathered.lock().take().expect("only this takes them");
                role.writes(&pending)
            });
            (Vec::new(), writes.boxed().shared())
        });
        pending.push(samples);
        writes.clone()
    }

    fn writes(&self, samples: &[RequestSamples]) -> Writes {
        let batches = RequestSamples::batches(samples, self.0.cluster.store().shards());
        let by_shard = batches.into_iter().map(|(shard, payloads)| {
            let writes = payloads.into_iter().map(|payload| RuleWrite::Samples(payload.into()));
            (shard, writes.map(|write| self.write_one(shard, write).boxed().shared()).collect())
        });
        Arc::new(by_shard.collect())
    }

    /// Deletes the samples of some series in a range of time.
    pub(super) async fn delete(
        &self,
        tenant: &Tenant,
        ids: &[SeriesId],
        range: TimeRange,
        now: Timestamp,
    ) -> Result<Result<(), WriteError>, Deposed> {
        let shards = self.0.cluster.store().shards();
        let id = DeleteId(xxh3_128(
            format!("{} {} {range:?} {ids:?}", self.0.evaluator.epoch, now.as_ms()).as_bytes(),
        ));
        let delete_in_shard = |shard| {
            let series: Vec<_> =
                ids.iter().copied().filter(|id| id.shard(shards) == shard).collect();
            let delete = DeleteCommand {
                id,
                tenant: tenant.clone(),
                groups: Vec::new(),
                series,
                services: Vec::new(),
                range,
            };
            (!delete.series.is_empty()).then_some((shard, RuleWrite::Delete(delete)))
        };
        self.write((0..shards).filter_map(delete_in_shard)).await
    }

    async fn write(
        &self,
        writes: impl Iterator<Item = (u16, RuleWrite)>,
    ) -> Result<Result<(), WriteError>, Deposed> {
        let writes = writes.map(|(shard, write)| self.write_one(shard, write));
        self.outcome(join_all(writes.collect::<Vec<_>>()).await)
    }

    fn write_one(
        &self,
        shard: u16,
        write: RuleWrite,
    ) -> impl Future<Output = Result<Ack, ProposeError>> + use<> {
        let cluster = self.0.cluster.clone();
        let command = ShardCommand::FromEvaluator { epoch: self.0.evaluator.epoch, write };
        async move {
            let store = cluster.store();
            // The first attempt may have timed out only because this process was paused.
            match store.propose(ShardId(shard), command.clone()).await {
                Err(error) if error.is_retryable() => store.propose(ShardId(shard), command).await,
                response => response,
            }
        }
    }

    /// Combines the responses of shards into the first error, if any. If a shard knows a later
    /// evaluator, this core gives up the role.
    fn outcome(
        &self,
        responses: Vec<Result<Ack, ProposeError>>,
    ) -> Result<Result<(), WriteError>, Deposed> {
        if responses.contains(&Ok(Ack::ProducerClosed)) {
            self.end();
            return Err(Deposed);
        }
        for response in responses {
            if let Err(error) = response {
                return Ok(Err(WriteError::Shard(error)));
            }
        }
        Ok(Ok(()))
    }

    async fn propose(&self, states: DocumentChanges) -> Result<(), Deposed> {
        let began = Instant::now();
        let mut has_ended = self.0.has_ended.subscribe();
        let command = RuleChange::PutStates { evaluator: Some(self.0.evaluator), states };
        let is_accepted = tokio::select! {
            biased;
            _ = has_ended.wait_for(|has_ended| *has_ended) => false,
            response = self.0.cluster.change_rule_states_eventually(&command) => response.is_ok(),
        };
        if !is_accepted {
            self.end();
            return Err(Deposed);
        }
        *self.0.confirmed.lock() = Some(began);
        Ok(())
    }
}

#[async_trait]
impl RoleCheck for Role {
    async fn is_held(&self) -> bool {
        while !self.has_ended() {
            if self.0.confirmed.lock().is_some_and(|confirmed| confirmed.elapsed() < LEASE) {
                return true;
            }
            // Over a high-latency link, the confirmation itself takes longer than the lease.
            let began = Instant::now();
            if self.propose(DocumentChanges::new()).await.is_ok() && began.elapsed() < 10 * LEASE {
                return !self.has_ended();
            }
        }
        false
    }

    fn has_ended(&self) -> bool {
        *self.0.has_ended.borrow() || self.0.cluster.rule_states().evaluator != self.0.evaluator
    }
}
