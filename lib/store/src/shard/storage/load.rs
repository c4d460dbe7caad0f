//! Loads a shard's metadata from its last checkpoint.
//!
//! Groups and series are not loaded. The cache of active series fills as they get new data.

use std::sync::Arc;

use tributary_journal::disk;

use crate::family;
use crate::family::CutoffsByTenant;
use crate::family::commit::{CheckpointRow, StateRow};
use crate::metrics::StoreMetrics;
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::head::Head;
use crate::shard::model::index_cache::IndexCache;
use crate::shard::model::ingested_samples::IngestedSamples;
use crate::shard::model::options::ShardOptions;
use crate::shard::model::producers::Producers;
use crate::shard::model::tombstones::TombstoneSet;
use crate::shard::model::view::{Layouts, View, damaged_row};
use crate::shard::storage::database::Database;

/// A shard as of its last checkpoint.
pub(crate) struct LoadedShard {
    pub(crate) written: CheckpointRow,
    /// The log entry of the last purged tombstone. Rows contain no data any more that it or an
    /// earlier one hides.
    pub(crate) cleared: u64,
    pub(crate) view: View,
    /// All stored deletes, including those that have expired but still have a row.
    pub(crate) deletes: Arc<TombstoneSet>,
}

/// Loads a shard's metadata. `memory`: the current view, if a running shard reopens its database.
/// Then cutoffs and layouts are taken from it.
pub(crate) async fn load(
    database: &Database,
    options: &ShardOptions,
    metrics: Arc<StoreMetrics>,
    dir: Arc<str>,
    memory: Option<&View>,
) -> disk::Result<LoadedShard> {
    let snapshot = database.snapshot();
    let mut written = CheckpointRow::default();
    let mut cleared = 0;
    let mut deletes = TombstoneSet::default();
    let mut producers = Producers::default();
    let mut cutoffs = CutoffsByTenant::new();
    let mut layouts = Layouts::new();
    let mut layouts_used_ms = std::collections::BTreeMap::new();
    let mut ingested = IngestedSamples::new();
    let rows = snapshot.scan(family::COMMIT, vec![(Vec::new(), vec![0xff])]).await?;
    for (key, value) in rows.concat() {
        let row = StateRow::decode(&key, &value)
            .map_err(|damage| damaged_row(&dir, family::COMMIT, &key, damage))?;
        match row {
            StateRow::Checkpoint(found) => written = found,
            StateRow::Producer(producer, state) => producers.insert(producer, state),
            StateRow::RetentionCutoffs(tenant, found) => drop(cutoffs.insert(tenant, found)),
            StateRow::Layout(tenant, layout, used_ms) => {
                layouts_used_ms.insert((tenant.clone(), layout.id()), used_ms);
                layouts.insert((tenant, layout.id()), Arc::new(layout));
            }
            // Rows are sorted by entry number, which is the order in which the deletes were
            // applied.
            StateRow::Tombstone(tombstone) => deletes.push(tombstone),
            StateRow::Cleared(at) => cleared = at,
            StateRow::EvaluatorEpoch(epoch) => producers.evaluator_epoch = Some(epoch),
            StateRow::ExpiredProducers(expired) => producers.expired = expired,
            StateRow::IngestedSamples(tenant, month_ms, samples) => {
                ingested.insert((tenant, month_ms), samples);
            }
        }
    }
    if let Some(View { cutoffs: of_tenants, layouts: known, layouts_used_ms: used_ms, .. }) = memory
    {
        cutoffs = (**of_tenants).clone();
        layouts = (**known).clone();
        layouts_used_ms = (**used_ms).clone();
    }
    let catalogue = Catalogue::of(&*snapshot).await?;
    let all_deletes = Arc::new(deletes.clone());
    cutoffs.iter().for_each(|(tenant, cutoffs)| deletes.remove_expired(tenant, *cutoffs));
    let view = View {
        snapshot,
        catalogue: Arc::new(catalogue),
        index_cache: Arc::new(IndexCache::new(options.index_cache_bytes, metrics)),
        head: Head::default(),
        layouts: Arc::new(layouts),
        layouts_used_ms: Arc::new(layouts_used_ms),
        cutoffs: Arc::new(cutoffs),
        deletes: Arc::new(deletes),
        producers: Arc::new(producers),
        ingested: Arc::new(ingested),
        applied: written.applied,
        shard: options.shard,
        dir,
        damage: database.damage.clone(),
        budget: None,
        counters: None,
    };
    Ok(LoadedShard { written, cleared, view, deletes: all_deletes })
}
