//! Opening a shard: loads its metadata from the last checkpoint.
//!
//! Groups and series are not loaded. The cache of active series fills as they get new data.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tributary_journal::disk::{self, Disk};
use tributary_journal::log::streams::StreamsHandle;
use tributary_proto::{ShardId, Shutdown};

use crate::family;
use crate::family::commit::{CheckpointRow, StateRow};
use crate::metrics::StoreMetrics;
use crate::shard::apply::deletes::TombstoneSet;
use crate::shard::apply::head::Head;
use crate::shard::apply::producers::Producers;
use crate::shard::apply::state::ShardState;
use crate::shard::apply::taken::IngestedSamples;
use crate::shard::read::view::{CutoffsByTenant, Layouts, View, damaged_row};
use crate::shard::storage::catalogue::Catalogue;
use crate::shard::storage::database::Database;
use crate::shard::storage::shard_storage::ShardStorage;
use crate::shard::task::failed::{FailedShard, ShardFailure};
use crate::shard::task::handle::ShardHandle;
use crate::shard::task::proposer::ProposerRequest;
use crate::shard::task::replica::ReplicaState;
use crate::shard::task::service::{Context, ShardOptions, ShardService};
use crate::shard::task::writer_permits::WriterPermits;

pub(crate) struct Loaded {
    pub(crate) written: CheckpointRow,
    /// The log entry of the last purged tombstone. Rows contain no data any more that it or an earlier one hides.
    pub(crate) cleared: u64,
    pub(crate) state: ShardState,
    /// All stored deletes, including those that have expired but still have a row.
    pub(crate) deletes: Arc<TombstoneSet>,
}

/// A shard of a store: open, or failed.
pub(crate) enum Shard {
    Open(Box<ShardService>),
    Failed(Box<FailedShard>),
}

/// What others use of a shard.
pub(crate) struct ShardEnds {
    pub(crate) handle: ShardHandle,
    /// For the shard's proposer.
    pub(crate) proposals: mpsc::Receiver<ProposerRequest>,
    pub(crate) replica_state: watch::Receiver<Option<ReplicaState>>,
}

impl ShardEnds {
    /// For a shard of which only other nodes have replicas. Nothing answers requests to its task.
    pub(crate) fn elsewhere(shard: ShardId) -> Self {
        let (handle, proposals, _) = ShardHandle::new(shard, None);
        ShardEnds { handle, proposals, replica_state: watch::channel(None).1 }
    }
}

impl Shard {
    /// Opens the shard. If that fails, the result is a failed shard, which reports the reason.
    pub(crate) async fn open(
        disk: Arc<dyn Disk>,
        streams: StreamsHandle,
        options: ShardOptions,
        permits: WriterPermits,
        metrics: Arc<StoreMetrics>,
    ) -> (Shard, ShardEnds) {
        let mut storage = ShardStorage::new(disk, streams, options.shard);
        let found = storage.find().await;
        let initial = match &found {
            Ok(opened) => Ok(opened.state.view.clone()),
            Err(error) => Err(ShardFailure { shard: options.shard, error: error.clone() }),
        };
        let (published, watching) = watch::channel(initial);
        let (handle, proposals, requests) = ShardHandle::new(options.shard, Some(watching));
        let (replica, replica_state) = watch::channel(None);
        let context = Context { options, requests, published, replica, permits, metrics };
        let shard = match found {
            Ok(opened) => Shard::Open(Box::new(ShardService::new(context, storage, opened))),
            Err(error) => {
                // There are no views of a shard that was never opened.
                let dir = Arc::from("");
                Shard::Failed(Box::new(FailedShard::new(context, storage, dir, error)))
            }
        };
        (shard, ShardEnds { handle, proposals, replica_state })
    }

    /// Runs until `shutdown` is requested or every handle is dropped. Commands that are being applied are finished
    /// first.
    pub(crate) async fn run(mut self, shutdown: Shutdown) {
        loop {
            let next = match self {
                Shard::Open(service) => service.run(shutdown.clone()).await.map(Shard::Failed),
                Shard::Failed(failed) => failed.run(shutdown.clone()).await.map(Shard::Open),
            };
            match next {
                Some(next) => self = next,
                None => return,
            }
        }
    }
}

/// Loads a shard's metadata. `memory`: the current view, if a running shard reopens its database. Then cutoffs and
/// layouts are taken from it.
pub(crate) async fn load(
    database: &Database,
    (shard, dir): (ShardId, Arc<str>),
    memory: Option<&View>,
) -> disk::Result<Loaded> {
    let snapshot = database.snapshot();
    let (mut written, mut cleared) = (CheckpointRow::default(), 0);
    let mut deletes = TombstoneSet::default();
    let (mut producers, mut cutoffs, mut layouts) =
        (Producers::default(), CutoffsByTenant::new(), Layouts::new());
    let mut ingested = IngestedSamples::new();
    let rows = snapshot.scan(family::COMMIT, vec![(Vec::new(), vec![0xff])]).await?;
    for (key, value) in rows.concat() {
        let row = StateRow::decode(&key, &value)
            .map_err(|damage| damaged_row(&dir, family::COMMIT, &key, damage))?;
        match row {
            StateRow::Checkpoint(found) => written = found,
            StateRow::Producer(producer, state) => producers.insert(producer, state),
            StateRow::RetentionCutoffs(tenant, found) => drop(cutoffs.insert(tenant, found)),
            StateRow::Layout(tenant, layout) => {
                layouts.insert((tenant, layout.id()), Arc::new(layout));
            }
            // Rows are sorted by entry number, which is the order in which the deletes were applied.
            StateRow::Tombstone(tombstone) => deletes.push(tombstone),
            StateRow::Cleared(at) => cleared = at,
            StateRow::Replaced => producers.were_replaced = true,
            StateRow::ExpiredProducers(expired) => producers.forgotten = expired,
            StateRow::IngestedSamples(tenant, month_ms, samples) => {
                ingested.insert((tenant, month_ms), samples);
            }
        }
    }
    if let Some(View { cutoffs: of_tenants, layouts: known, .. }) = memory {
        (cutoffs, layouts) = ((**of_tenants).clone(), (**known).clone());
    }
    let catalogue = Catalogue::of(&*snapshot).await?;
    let all_deletes = Arc::new(deletes.clone());
    cutoffs.iter().for_each(|(tenant, cutoffs)| deletes.remove_expired(tenant, *cutoffs));
    let view = View {
        snapshot,
        catalogue: Arc::new(catalogue),
        head: Head::default(),
        layouts: Arc::new(layouts),
        cutoffs: Arc::new(cutoffs),
        deletes: Arc::new(deletes),
        producers: Arc::new(producers),
        taken: Arc::new(ingested),
        applied: written.applied,
        shard,
        dir,
        damage: database.damage.clone(),
    };
    Ok(Loaded {
        written,
        cleared,
        state: ShardState::new(view, written.leader),
        deletes: all_deletes,
    })
}
