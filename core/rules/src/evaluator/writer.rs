//! Writes the states and the samples of all tenants that a core evaluates. Those of many share a
//! Raft entry (group commit).
//!
//! Each write carries the cluster's latest epoch as this core knows it, and is made only for
//! tenants that this core has in that epoch. If it is rejected because there is a later epoch, it
//! is repeated for the tenants that have not moved.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};
use tributary_metadata::{DocumentChanges, RuleChange};
use tributary_model::{RequestSamples, Tenant};
use tributary_proto::{Ack, ProposeError, ShardId};
use tributary_raft::Cluster;
use tributary_store::{RuleWrite, ShardCommand};

use super::role::Term;
use crate::cluster::document::Key;

/// How long this core may assume that it still has its tenants after the cluster has confirmed its
/// epoch. A new evaluator waits for so long before it begins.
pub(super) const LEASE: Duration = Duration::from_millis(500);
/// The size in bytes at which a Raft entry with saved states is full. Further states go into the
/// next entry.
const ENTRY_BYTES: usize = 512 << 10;
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

pub(super) struct Writer {
    pub(super) cluster: Cluster,
    /// When this core proposed its latest entry that the cluster has accepted. The lease counts
    /// from then.
    confirmed: Mutex<Option<Instant>>,
    /// The states that wait to be saved. Each task has at most one save here.
    unsaved: Mutex<BTreeMap<Tenant, VecDeque<Unsaved>>>,
    is_due: Notify,
    gathered: Mutex<Option<Gathered>>,
    /// The latest epoch that was sent to all shards.
    pub(super) fenced_epoch: tokio::sync::Mutex<u64>,
    /// Whether a shard rejects the latest epoch, as one may that was restored from a backup.
    needs_epoch: AtomicBool,
}

/// One document of a save, or only a request to confirm the epoch.
struct Unsaved {
    term: Arc<Term>,
    change: Option<(Key, Option<Bytes>)>,
    /// The last document of a save signals its end. It is dropped if the tenant has moved.
    done: Option<oneshot::Sender<()>>,
}

/// The samples that rule groups have collected for one shared write to the shards.
struct Gathered {
    pending: Vec<(Arc<Term>, RequestSamples)>,
    /// The future that starts the write after the linger time.
    writes: SharedFuture<Writes>,
}

/// A future that any of the tasks that wait for it can drive, so each of them may be cancelled.
type SharedFuture<T> = futures::future::Shared<BoxFuture<'static, T>>;
type ShardWrite = SharedFuture<Result<Ack, ProposeError>>;

/// The pending writes of some samples, as futures that several tasks can await.
#[derive(Clone)]
pub(super) struct Writes {
    pub(super) epoch: u64,
    pub(super) by_shard: Arc<BTreeMap<u16, Vec<ShardWrite>>>,
}

impl Writer {
    pub(super) fn new(cluster: Cluster) -> Self {
        Writer {
            cluster,
            confirmed: Mutex::default(),
            unsaved: Mutex::default(),
            is_due: Notify::new(),
            gathered: Mutex::default(),
            fenced_epoch: Default::default(),
            needs_epoch: AtomicBool::new(false),
        }
    }

    /// Proposes the states that wait, one entry at a time. It never returns.
    pub(super) async fn run(&self) {
        let mut last_tenant = None;
        loop {
            self.is_due.notified().await;
            while let entry = self.take_entry(&mut last_tenant)
                && !entry.is_empty()
            {
                self.propose(entry).await;
            }
        }
    }

    /// Saves states after at most `linger`. Returns false if the tenant has moved.
    pub(super) async fn save(
        &self,
        term: &Arc<Term>,
        states: DocumentChanges,
        linger: Duration,
    ) -> bool {
        let (done, mut is_done) = oneshot::channel();
        let mut changes: Vec<_> = states.into_iter().map(Some).collect();
        let last =
            Unsaved { term: term.clone(), change: changes.pop().flatten(), done: Some(done) };
        let earlier =
            changes.into_iter().map(|change| Unsaved { term: term.clone(), change, done: None });
        self.unsaved.lock().entry(term.tenant.clone()).or_default().extend(earlier.chain([last]));
        if !linger.is_zero()
            && let Ok(done) = tokio::time::timeout(linger, &mut is_done).await
        {
            return done.is_ok();
        }
        self.is_due.notify_one();
        is_done.await.is_ok()
    }

    /// Whether the cluster has confirmed this core's epoch for an entry that is younger than `age`.
    pub(super) fn is_confirmed_within(&self, age: Duration) -> bool {
        self.confirmed.lock().is_some_and(|confirmed| confirmed.elapsed() < age)
    }

    /// Adds samples to a write to the shards that several rule groups share, and returns its
    /// future. The write starts after the `linger` of the first caller.
    pub(super) fn gather(
        self: &Arc<Self>,
        term: &Arc<Term>,
        samples: RequestSamples,
        linger: Duration,
    ) -> SharedFuture<Writes> {
        let mut gathered = self.gathered.lock();
        let Gathered { pending, writes } = gathered.get_or_insert_with(|| {
            // The writer has this future, which must not keep it alive.
            let writer = Arc::downgrade(self);
            let writes = sleep(linger).map(move |()| {
                let writer = writer.upgrade().expect("the task that polls this has the writer");
                let pending = writer.gathered.lock().take().expect("only this takes them").pending;
                let states = writer.cluster.rule_states();
                let own = pending.into_iter().filter(|(term, _)| term.goes_on(&states));
                let samples: Vec<_> = own.map(|(_, samples)| samples).collect();
                writer.writes(&samples, states.evaluator.epoch)
            });
            Gathered { pending: Vec::new(), writes: writes.boxed().shared() }
        });
        pending.push((term.clone(), samples));
        writes.clone()
    }

    pub(super) fn writes(&self, samples: &[RequestSamples], epoch: u64) -> Writes {
        let batches = RequestSamples::batches(samples, self.cluster.store().shards());
        let by_shard = batches.into_iter().map(|(shard, payloads)| {
            let writes = payloads.into_iter().map(|payload| RuleWrite::Samples(payload.into()));
            let writes = writes.map(|write| self.write_one(shard, epoch, write).boxed().shared());
            (shard, writes.collect())
        });
        Writes { epoch, by_shard: Arc::new(by_shard.collect()) }
    }

    pub(super) fn write_one(
        &self,
        shard: u16,
        epoch: u64,
        write: RuleWrite,
    ) -> impl Future<Output = Result<Ack, ProposeError>> + use<> {
        let cluster = self.cluster.clone();
        let command = ShardCommand::FromEvaluator { epoch, write };
        async move {
            let store = cluster.store();
            // The first attempt may have timed out only because this process was paused.
            match store.propose(ShardId(shard), command.clone()).await {
                Err(error) if error.is_retryable() => store.propose(ShardId(shard), command).await,
                response => response,
            }
        }
    }

    /// Waits until this core knows a later epoch than one that a shard has rejected. If none
    /// arrives, it asks for a new one.
    pub(super) async fn await_epoch_after(&self, rejected: u64) {
        let began = Instant::now();
        while self.cluster.rule_states().evaluator.epoch <= rejected {
            if began.elapsed() > 4 * LEASE {
                self.needs_epoch.store(true, Ordering::Relaxed);
            }
            sleep(RETRY_BACKOFF / 4).await;
        }
    }

    pub(super) fn take_need_for_epoch(&self) -> bool {
        self.needs_epoch.swap(false, Ordering::Relaxed)
    }

    /// Takes the documents of the next entry, one of each tenant in turn, beginning after
    /// `last_tenant`. So the large states of one tenant delay those of others by only one entry.
    fn take_entry(&self, last_tenant: &mut Option<Tenant>) -> Vec<Unsaved> {
        let mut unsaved = self.unsaved.lock();
        let mut entry = Vec::new();
        let mut bytes = 0;
        while bytes < ENTRY_BYTES {
            let after = last_tenant.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            let next = unsaved
                .range::<Tenant, _>((after, Bound::Unbounded))
                .next()
                .or(unsaved.first_key_value());
            let Some(tenant) = next.map(|(tenant, _)| tenant.clone()) else { break };
            let mut queue = unsaved.remove(&tenant).unwrap_or_default();
            let taken = queue.pop_front();
            if let Some((key, state)) = taken.as_ref().and_then(|taken| taken.change.as_ref()) {
                bytes += key.len() + state.as_ref().map_or(0, Bytes::len);
            }
            entry.extend(taken);
            if !queue.is_empty() {
                unsaved.insert(tenant.clone(), queue);
            }
            *last_tenant = Some(tenant);
        }
        entry
    }

    /// Proposes an entry until it is accepted, or until all its tenants have moved.
    async fn propose(&self, mut entry: Vec<Unsaved>) {
        loop {
            let known = self.cluster.rule_states();
            entry.retain(|unsaved| unsaved.term.goes_on(&known));
            if entry.is_empty() {
                return;
            }
            let began = Instant::now();
            let states = entry.iter().filter_map(|unsaved| unsaved.change.clone()).collect();
            let change = RuleChange::PutStates { evaluator: Some(known.evaluator), states };
            if self.cluster.change_rule_states(&change).await.is_ok() {
                *self.confirmed.lock() = Some(began);
                break;
            }
            if self.cluster.rule_states().evaluator == known.evaluator {
                sleep(RETRY_BACKOFF).await;
            }
        }
        for done in entry.into_iter().filter_map(|unsaved| unsaved.done) {
            let _ = done.send(());
        }
    }
}
