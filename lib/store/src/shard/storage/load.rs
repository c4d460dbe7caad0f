//! Loads a shard's metadata from its last checkpoint.
//!
//! That includes the description of each run, but no groups or series.
//! The cache of active series fills as they get new data.

use std::sync::Arc;

use crate::family;
use crate::family::CutoffsByTenant;
use crate::family::commit::{CheckpointRow, StateRow};
use crate::late_periods::LatePeriodsByTenant;
use crate::metrics::StoreMetrics;
use crate::run::RunRows;
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::contents::Contents;
use crate::shard::model::entries::EntryReader;
use crate::shard::model::head::Head;
use crate::shard::model::index_cache::IndexCache;
use crate::shard::model::ingested_samples::IngestedSamples;
use crate::shard::model::layouts::Layouts;
use crate::shard::model::options::ShardOptions;
use crate::shard::model::producers::Producers;
use crate::shard::model::tombstones::TombstoneSet;
use crate::shard::model::view::{View, ViewData};
use crate::shard::storage::database::Database;

/// A shard as of its last checkpoint.
pub(crate) struct LoadedShard {
    pub(crate) written: CheckpointRow,
    /// The rows that belong to no run, and have not been deleted yet.
    pub(crate) garbage: Vec<RunRows>,
    pub(crate) view: View,
    /// All stored deletes, including those that have expired but still have a row.
    pub(crate) deletes: Arc<TombstoneSet>,
}

/// Loads a shard's metadata. `memory` is the current view if a running shard reopens its database.
/// Cutoffs and layouts are then taken from that view.
pub(crate) async fn load(
    database: &Database,
    options: &ShardOptions,
    metrics: Arc<StoreMetrics>,
    dir: Arc<str>,
    memory: Option<&View>,
) -> tributary_disk::Result<LoadedShard> {
    let snapshot = database.snapshot();
    let mut written = CheckpointRow::default();
    let mut catalogue = Catalogue::default();
    let mut garbage = Vec::new();
    let mut deletes = TombstoneSet::default();
    let mut producers = Producers::default();
    let mut cutoffs = CutoffsByTenant::new();
    let mut layouts = Layouts::new();
    let mut layouts_last_used = std::collections::BTreeMap::new();
    let mut ingested = IngestedSamples::default();
    let mut late_periods = LatePeriodsByTenant::default();
    let rows = snapshot.scan(family::COMMIT, vec![(Vec::new(), vec![0xff])]).await?;
    let reader = EntryReader { snapshot: &*snapshot, dir: &dir };
    for (key, value) in rows.concat() {
        let row = StateRow::decode(&key, &value)
            .map_err(|damage| reader.damaged(family::COMMIT, &key, damage))?;
        match row {
            StateRow::Checkpoint(found) => written = found,
            StateRow::Producer(producer, state) => producers.insert(producer, state),
            StateRow::RetentionCutoffs(tenant, found) => drop(cutoffs.insert(tenant, found)),
            StateRow::Layout(tenant, layout, last_used) => {
                layouts_last_used.insert((tenant.clone(), layout.id()), last_used);
                layouts.insert((tenant, layout.id()), Arc::new(layout));
            }
            // Rows are sorted by entry number, which is the order in which the deletes were
            // applied.
            StateRow::Tombstone(tombstone) => deletes.push(tombstone),
            StateRow::Run(tenant, run) => catalogue.insert(&tenant, run),
            StateRow::Garbage(rows) => garbage.push(rows),
            StateRow::EvaluatorEpoch(epoch) => producers.evaluator_epoch = Some(epoch),
            StateRow::ExpiredProducers(expired) => producers.expired = expired,
            StateRow::LatePeriods(tenant, periods) => late_periods.insert_mut(tenant, periods),
            StateRow::IngestedSamples(tenant, month, samples) => {
                ingested.insert_mut((tenant, month), samples);
            }
        }
    }
    if let Some(memory) = memory {
        cutoffs = (*memory.cutoffs).clone();
        layouts = (*memory.layouts).clone();
        layouts_last_used = (*memory.layouts_last_used).clone();
    }
    let all_deletes = Arc::new(deletes.clone());
    for (tenant, cutoffs) in &cutoffs {
        deletes.remove_expired(tenant, *cutoffs);
    }
    let mut catalogue = Arc::new(catalogue);
    catalogue.pack();
    let view = View::new(ViewData {
        snapshot,
        contents: Arc::new(Contents::new(&catalogue, &layouts)),
        catalogue,
        index_cache: Arc::new(IndexCache::new(options.index_cache_bytes, metrics)),
        head: Head::default(),
        layouts: Arc::new(layouts),
        layouts_last_used: Arc::new(layouts_last_used),
        cutoffs: Arc::new(cutoffs),
        deletes: Arc::new(deletes),
        producers: Arc::new(producers),
        ingested,
        late_periods,
        applied: written.applied,
        shard: options.shard,
        shards: options.shards,
        dir,
        damage: database.damage.clone(),
    });
    Ok(LoadedShard { written, garbage, view, deletes: all_deletes })
}
