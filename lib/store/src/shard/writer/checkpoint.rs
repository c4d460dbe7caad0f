//! Writes a checkpoint: everything that the shard holds in memory and the database does not contain
//! yet.
//!
//! A checkpoint is one batch, so a crash keeps all or nothing of it. If it fails, or its outcome is
//! unknown, the next one has the same id. It deletes the runs of the failed attempt, and writes
//! their data again.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_disk::Batch;
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_time::Timestamp;

use super::garbage::Garbage;
use super::head_runs::HeadRuns;
use super::{DEBT_FACTOR, Writer, put_state};
use crate::family;
use crate::family::commit::{CheckpointRow, StateRow};
use crate::family::tombstone::Tombstone;
use crate::run::{Run, RunRows, Stream};
use crate::shard::model::checkpoint::{CheckpointInput, WrittenCheckpoint};
use crate::shard::model::error::ShardError;
use crate::shard::model::layouts::Layouts;

/// The batch of a checkpoint, and what it adds to the writer's state.
#[derive(Default)]
struct CheckpointBatch {
    batch: Batch,
    runs: Vec<(Tenant, Run)>,
    layouts: Layouts,
    /// When the last of the checkpoint's windows was received.
    received: Option<Timestamp>,
    /// Number of samples that are dropped because there is another value for the same time.
    conflicts: u64,
}

impl Writer {
    /// Writes a checkpoint, and waits until it is durable.
    pub(crate) async fn checkpoint(
        &mut self,
        mut input: CheckpointInput,
    ) -> Result<WrittenCheckpoint, ShardError> {
        let row =
            CheckpointRow { id: self.written.id + 1, applied: input.applied, leader: input.leader };
        if !self.has_level_of_late_periods() {
            input.late_periods = Default::default();
        }
        let mut output = CheckpointBatch::default();
        for &number in &self.unconfirmed {
            Garbage::delete(RunRows { number, is_archived: false }, &mut output.batch);
        }
        for tenant in input.head.tenants() {
            self.add_tenant(tenant, &input, &mut output)?;
        }
        self.add_state(&input, row, &mut output.batch);
        self.unconfirmed.extend(output.runs.iter().map(|(_, run)| run.number));
        self.write(output.batch).await?;
        self.database.flush().await?;

        self.unconfirmed.clear();
        self.written = row;
        self.done.conflicts += output.conflicts;
        self.cutoffs = input.all_cutoffs;
        self.ingested = input.ingested;
        self.late_periods = input.late_periods;
        self.received = output.received.unwrap_or(self.received);
        let deletes = Arc::make_mut(&mut input.deletes);
        deletes.written(row);
        deletes.remove_cleared(self.cleared);
        self.deletes = input.deletes;
        Arc::make_mut(&mut self.layouts).extend(output.layouts);
        let runs = output.runs.iter().map(|(_, run)| run);
        self.debt_bytes = DEBT_FACTOR * runs.map(Run::bytes).sum::<u64>();
        let catalogue = Arc::make_mut(&mut self.catalogue);
        for (tenant, run) in output.runs {
            catalogue.insert(&tenant, run);
        }
        let cleared = self.cleared;
        self.plan();
        Ok(WrittenCheckpoint { row, cleared })
    }

    fn add_tenant(
        &mut self,
        tenant: &Tenant,
        input: &CheckpointInput,
        output: &mut CheckpointBatch,
    ) -> Result<(), ShardError> {
        let mut layouts = BTreeMap::new();
        for head_batch in input.head.for_tenant(tenant) {
            for layout_batch in &head_batch.layouts {
                layouts
                    .insert(layout_batch.id, (layout_batch.layout.clone(), layout_batch.received));
            }
            output.conflicts += head_batch.conflicts;
        }
        let mut runs = HeadRuns {
            tenant,
            head: &input.head,
            deletes: &input.deletes,
            checkpoint: self.written.id + 1,
            streams: Stream::writable_at(self.format_level),
            next_number: &mut self.next_number,
            batch: &mut output.batch,
            runs: BTreeMap::new(),
        };
        runs.add_index()?;
        for (layout, _) in layouts.values() {
            runs.add_deltas(layout);
        }
        output.conflicts += runs.add_samples();
        runs.add_exemplars();
        for run in runs.finish() {
            put_state(&mut output.batch, &StateRow::Run(tenant.clone(), run.clone()));
            output.runs.push((tenant.clone(), run));
        }
        for (id, (layout, received)) in layouts {
            let row = StateRow::Layout(tenant.clone(), (*layout).clone(), received);
            put_state(&mut output.batch, &row);
            output.layouts.insert((tenant.clone(), id), layout);
            output.received = output.received.max(Some(received));
        }
        Ok(())
    }

    /// Just after a start the format level is not known yet, but rows that exist show it.
    fn has_level_of_late_periods(&self) -> bool {
        self.format_level >= Levels::LATE_PERIODS || !self.late_periods.is_empty()
    }

    /// Adds the metadata that has changed, and the row of the checkpoint itself.
    fn add_state(&self, input: &CheckpointInput, row: CheckpointRow, batch: &mut Batch) {
        for (producer, state) in &input.producers {
            match state {
                Some(state) => put_state(batch, &StateRow::Producer(*producer, state.clone())),
                None => batch.delete(family::COMMIT, StateRow::producer_key(*producer)),
            }
        }
        if let Some(epoch) = input.evaluator_epoch {
            put_state(batch, &StateRow::EvaluatorEpoch(epoch));
        }
        if let Some(expired_producers) = input.expired_producers {
            put_state(batch, &StateRow::ExpiredProducers(expired_producers));
        }
        for (tenant, cutoffs) in &input.cutoffs {
            put_state(batch, &StateRow::RetentionCutoffs(tenant.clone(), *cutoffs));
        }
        for tombstone in input.deletes.fresh() {
            let applied_at = tombstone.applied_at.filter(|_| self.has_level_of_late_periods());
            let tombstone = Tombstone { commit: Some(row.id), applied_at, ..tombstone.clone() };
            put_state(batch, &StateRow::Tombstone(tombstone));
        }
        for tombstone in self.deletes.iter() {
            let is_needed = input.deletes.iter().any(|other| other.at == tombstone.at);
            if tombstone.commit.is_some() && (tombstone.is_done(self.cleared) || !is_needed) {
                batch.delete(family::COMMIT, StateRow::Tombstone(tombstone.clone()).key());
            }
        }
        for ((tenant, month), samples) in &input.ingested {
            if self.ingested.get(&(tenant.clone(), *month)) != Some(samples) {
                put_state(batch, &StateRow::IngestedSamples(tenant.clone(), *month, *samples));
            }
        }
        for (tenant, month) in self.ingested.keys() {
            if !input.ingested.contains_key(&(tenant.clone(), *month)) {
                let expired = StateRow::IngestedSamples(tenant.clone(), *month, 0);
                batch.delete(family::COMMIT, expired.key());
            }
        }
        for (tenant, periods) in &input.late_periods {
            if self.late_periods.get(tenant) != Some(periods) {
                put_state(batch, &StateRow::LatePeriods(tenant.clone(), periods.clone()));
            }
        }
        for tenant in self.late_periods.keys() {
            if !input.late_periods.contains_key(tenant) {
                let erased = StateRow::LatePeriods(tenant.clone(), Default::default());
                batch.delete(family::COMMIT, erased.key());
            }
        }
        put_state(batch, &StateRow::Checkpoint(row));
    }
}
