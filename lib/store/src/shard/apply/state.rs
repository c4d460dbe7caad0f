//! A shard's state in memory: the view that queries read, and what the next checkpoint has to
//! write.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tributary_disk::Snapshot;
use tributary_model::Tenant;
use tributary_model::codec::DecodeError;
use tributary_proto::ProducerId;
use tributary_time::Millis;

use crate::delete::DeleteCommand;
use crate::family::commit::CheckpointRow;
use crate::late_periods::LatePeriods;
use crate::log_position::Leader;
use crate::run::RunList;
use crate::shard::apply::log_entry::{CommandResponse, EntryContent, LogEntry, decode_commands};
use crate::shard::apply::plan::{ApplyContext, StateChange, plan_apply};
use crate::shard::model::active_series::ActiveSeriesCache;
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::checkpoint::{CheckpointInput, WrittenCheckpoint};
use crate::shard::model::head::{IndexEntry, TenantBatch};
use crate::shard::model::ingested_samples::remove_counts_until;
use crate::shard::model::options::ShardOptions;
use crate::shard::model::view::{View, ViewData};

/// The state of a shard's state machine in memory.
pub(crate) struct ShardState {
    pub(crate) view: View,
    pub(crate) active_series: ActiveSeriesCache,
    /// The metadata, such as producers and cutoffs, that has changed since the last checkpoint
    /// began.
    changed: Changed,
    /// The changed metadata that the checkpoint in progress writes, including that of earlier
    /// checkpoints that failed.
    frozen: Changed,
    /// Number of entries that the checkpoint in progress contains.
    frozen_until: u64,
    /// Number of entries that the last durable checkpoint contains.
    written_until: u64,
    /// The leader that proposed the last applied entry.
    pub(crate) leader: Leader,
}

/// The result of applying a log entry: the responses to its commands, and the numbers of dropped
/// samples.
#[derive(Debug)]
pub(crate) struct Applied {
    /// The response to each command, in order.
    pub(crate) responses: Vec<CommandResponse>,
    pub(crate) samples_expired: u64,
    pub(crate) samples_ahead: u64,
    pub(crate) samples_too_large: u64,
}

/// Metadata that no durable checkpoint contains yet.
#[derive(Debug, Default)]
struct Changed {
    producers: BTreeSet<ProducerId>,
    cutoffs: BTreeSet<Tenant>,
    has_expired_producers: bool,
}

impl ShardState {
    pub(crate) fn new(view: View, leader: Leader) -> Self {
        let frozen_until = view.applied;
        let written_until = view.applied;
        let changed = Changed::default();
        let frozen = Changed::default();
        ShardState {
            view,
            active_series: ActiveSeriesCache::default(),
            changed,
            frozen,
            frozen_until,
            written_until,
            leader,
        }
    }

    pub(crate) fn apply_context(&self, options: &ShardOptions) -> ApplyContext<'_> {
        let ViewData { producers, cutoffs, deletes: tombstones, .. } = &*self.view;
        let ShardOptions { shard, shards, .. } = *options;
        let active_series = &self.active_series;
        let applied = self.view.applied + 1;
        let is_skipped = false;
        ApplyContext {
            shard,
            shards,
            producers,
            cutoffs,
            tombstones,
            active_series,
            applied,
            is_skipped,
        }
    }

    /// Applies the next entry of the log. Its outcome depends on this state and the entry only.
    /// After an error or a panic, the state must not be used any more.
    pub(crate) fn apply_entry(
        &mut self,
        options: &ShardOptions,
        entry: &LogEntry,
        is_skipped: bool,
    ) -> Result<Applied, DecodeError> {
        let plan = || {
            let commands = match &entry.content {
                EntryContent::Commands(commands) => decode_commands(commands)?,
                EntryContent::Blank | EntryContent::Membership(_) => Vec::new(),
            };
            Ok(plan_apply(ApplyContext { is_skipped, ..self.apply_context(options) }, &commands))
        };
        let mut change = if is_skipped {
            // If even the numbers of its batches cannot be applied, the entry has no effect at all.
            catch_unwind(AssertUnwindSafe(plan)).ok().and_then(Result::ok).unwrap_or_default()
        } else {
            plan()?
        };
        let responses = std::mem::take(&mut change.responses);
        let StateChange { samples_expired, samples_ahead, samples_too_large, .. } = change;
        self.change(options, change);
        self.view.data_mut().applied += 1;
        self.leader = entry.leader;
        Ok(Applied { responses, samples_expired, samples_ahead, samples_too_large })
    }

    fn change(&mut self, options: &ShardOptions, change: StateChange) {
        if change.evaluator_epoch.is_some() {
            Arc::make_mut(&mut self.view.data_mut().producers).evaluator_epoch =
                change.evaluator_epoch;
        }
        if let Some(expired) = change.expired_producers {
            let known = Arc::make_mut(&mut self.view.data_mut().producers);
            known.expired = expired;
            self.changed.has_expired_producers = true;
            for producer in change.removed_producers {
                known.remove(producer);
                self.changed.producers.insert(producer);
            }
        }
        if !change.producers.is_empty() {
            let known = Arc::make_mut(&mut self.view.data_mut().producers);
            for (producer, state) in change.producers {
                known.insert(producer, state);
                self.changed.producers.insert(producer);
            }
        }
        let mut affected_tenants = BTreeSet::new();
        if !change.cutoffs.is_empty() {
            let by_tenant = Arc::make_mut(&mut self.view.data_mut().cutoffs);
            for (tenant, cutoffs) in change.cutoffs {
                by_tenant.insert(tenant.clone(), cutoffs);
                affected_tenants.insert(tenant.clone());
                self.changed.cutoffs.insert(tenant);
            }
        }
        for tombstone in change.tombstones {
            if tombstone.is_expired_series {
                let DeleteCommand { tenant, groups, series, .. } = &*tombstone.delete;
                let ids = groups.iter().map(|id| id.0).chain(series.iter().map(|id| id.0));
                self.active_series.remove(tenant, ids);
            }
            if tombstone.delete.id.erases() {
                self.view.data_mut().late_periods.remove_mut(&tombstone.delete.tenant);
            }
            affected_tenants.insert(tombstone.delete.tenant.clone());
            Arc::make_mut(&mut self.view.data_mut().deletes).push(tombstone);
        }
        for tenant in affected_tenants {
            let cutoffs = self.view.cutoffs(&tenant);
            Arc::make_mut(&mut self.view.data_mut().deletes).remove_expired(&tenant, cutoffs);
        }
        for (tenant, until) in change.expired_counts {
            remove_counts_until(&mut self.view.data_mut().ingested, &tenant, until);
            // Marks the tenant as changed, for the next checkpoint.
            self.changed.cutoffs.insert(tenant);
        }
        if let Some(received) = change.received {
            self.active_series.advance_to(received);
        }
        for (tenant, period) in change.late_periods {
            let by_tenant = &mut self.view.data_mut().late_periods;
            let periods = by_tenant.get(&tenant).unwrap_or(&LatePeriods::default()).with(period);
            by_tenant.insert_mut(tenant, periods);
        }
        for batch in change.batches {
            for (tenant, tenant_batch) in batch.tenants() {
                self.register(options, tenant, tenant_batch);
            }
            let ViewData { head, deletes, .. } = self.view.data_mut();
            head.push(batch, self.frozen_until, deletes);
        }
    }

    /// Updates the sample counts, the active series and the layouts from a batch.
    fn register(&mut self, options: &ShardOptions, tenant: &Tenant, tenant_batch: &TenantBatch) {
        #[cfg(feature = "testing")]
        assert!(tenant.as_str() != crate::PANICKING_TENANT, "a bug for a test");
        self.view.contents.add(tenant, tenant_batch);
        tenant_batch.ingested.add_to(tenant, &mut self.view.data_mut().ingested);
        for day in tenant_batch.ingested.days() {
            self.active_series.touch(tenant, day);
        }
        for IndexEntry { series_ref, day, .. } in tenant_batch.pending_index.iter() {
            self.active_series.insert(tenant, day, series_ref.id(), options.active_series_bytes);
        }
        for layout_batch in &tenant_batch.layouts {
            let key = (tenant.clone(), layout_batch.id);
            if !self.view.layouts.contains_key(&key) {
                Arc::make_mut(&mut self.view.data_mut().layouts)
                    .insert(key.clone(), layout_batch.layout.clone());
            }
            Arc::make_mut(&mut self.view.data_mut().layouts_last_used)
                .insert(key, layout_batch.received);
        }
    }

    /// Whether a checkpoint has nothing to write. Entries that changed nothing count too, since the
    /// checkpoint row records how many were applied.
    pub(crate) fn is_checkpointed(&self) -> bool {
        self.written_until == self.view.applied
    }

    /// The size in bytes of the data that no checkpoint contains, not even the one in progress.
    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.view.head.bytes_after(self.frozen_until)
    }

    pub(crate) fn has_moved_cutoffs(&self) -> bool {
        !self.changed.cutoffs.is_empty()
    }

    /// Whether the cutoffs have moved so far that a checkpoint is due at once, because some run
    /// expired at least a day ago. The writer learns new cutoffs only with a checkpoint. The usual
    /// step of one day waits for the next regular one, so that shards and replicas do not all
    /// compact at midnight.
    pub(crate) fn has_expired_runs(&self) -> bool {
        self.changed.cutoffs.iter().any(|tenant| {
            let cutoffs = self.view.cutoffs(tenant);
            let mut oldest = self.view.catalogue.lists(tenant).map(RunList::first);
            oldest.any(|run| {
                run.period().to.saturating_add(Millis::DAY) <= run.content.cutoff(cutoffs)
            })
        })
    }

    /// Starts a checkpoint, and returns everything that it has to write.
    pub(crate) fn freeze(&mut self) -> CheckpointInput {
        let Changed { mut producers, mut cutoffs, has_expired_producers } =
            std::mem::take(&mut self.changed);
        // `frozen` still holds the changes of a checkpoint that failed.
        self.frozen.producers.append(&mut producers);
        self.frozen.cutoffs.append(&mut cutoffs);
        self.frozen.has_expired_producers |= has_expired_producers;
        self.frozen_until = self.view.applied;
        let ViewData { producers: known, cutoffs, .. } = &*self.view;
        let changed = self.frozen.producers.iter();
        let producers = changed.map(|id| (*id, known.get(*id).cloned())).collect();
        let moved = self.frozen.cutoffs.iter();
        let moved = moved.filter_map(|tenant| Some((tenant.clone(), *cutoffs.get(tenant)?)));
        CheckpointInput {
            cutoffs: moved.collect(),
            producers,
            head: self.view.head.clone(),
            all_cutoffs: self.view.cutoffs.clone(),
            deletes: self.view.deletes.clone(),
            ingested: self.view.ingested.clone(),
            late_periods: self.view.late_periods.clone(),
            evaluator_epoch: known.evaluator_epoch,
            expired_producers: self
                .frozen
                .has_expired_producers
                .then_some(self.view.producers.expired),
            applied: self.view.applied,
            leader: self.leader,
        }
    }

    /// Updates the state after a checkpoint has become durable: drops its data from the head, and
    /// switches queries to `snapshot`, which contains that data.
    pub(crate) fn checkpoint_written(
        &mut self,
        WrittenCheckpoint { row, cleared }: WrittenCheckpoint,
        snapshot: Arc<dyn Snapshot>,
        catalogue: Arc<Catalogue>,
    ) {
        self.drop_written(row);
        self.frozen = Changed::default();
        if self.view.deletes.iter().any(|tombstone| tombstone.is_done(cleared)) {
            Arc::make_mut(&mut self.view.data_mut().deletes).remove_cleared(cleared);
        }
        self.set_snapshot(snapshot, catalogue);
    }

    /// Drops the entries from the head that a checkpoint has written as runs.
    pub(crate) fn drop_written(&mut self, row: CheckpointRow) {
        self.written_until = row.applied;
        self.view.data_mut().head.drop_until(row.applied);
        if self.view.deletes.fresh().next().is_some() {
            Arc::make_mut(&mut self.view.data_mut().deletes).written(row);
        }
    }

    /// Replaces the snapshot that queries read.
    pub(crate) fn set_snapshot(&mut self, snapshot: Arc<dyn Snapshot>, catalogue: Arc<Catalogue>) {
        let data = self.view.data_mut();
        if !Arc::ptr_eq(&data.catalogue, &catalogue) {
            data.index_cache.remove_runs(&data.catalogue.parts_removed_in(&catalogue));
        }
        data.snapshot = snapshot;
        data.catalogue = catalogue;
    }
}
