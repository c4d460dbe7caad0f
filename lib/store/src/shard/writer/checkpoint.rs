//! Writes a checkpoint: everything that the shard holds in memory and the database does not contain
//! yet.
//!
//! A checkpoint is one batch, so a crash keeps all or nothing of it. If it fails, or its outcome is
//! unknown, the next one writes the same data again under the same id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_journal::disk::Batch;
use tributary_model::{GroupId, Layout, LayoutId, Point, SeriesId, Tenant, keep_first_values};

use super::Writer;
use crate::family::blocks::Block;
use crate::family::blocks::with_sums::encode_recent;
use crate::family::commit::{CheckpointRow, StateRow, row_version};
use crate::family::dictionary::{Definition, SeriesRef};
use crate::family::index::PartKey;
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::{self, Points};
use crate::family::tombstone::Tombstone;
use crate::family::{self, OF_SAMPLES, TimePartition};
use crate::shard::model::catalogue::PartSummary;
use crate::shard::model::checkpoint::{CheckpointInput, WrittenCheckpoint};
use crate::shard::model::error::ShardError;
use crate::shard::model::head::{Head, HeadPoints};
use crate::shard::model::index_part::new_index_parts;
use crate::shard::model::tombstones::{TombstoneSet, WriteVersion};

impl Writer {
    /// Writes a checkpoint, and waits until it is durable.
    pub(crate) async fn checkpoint(
        &mut self,
        mut input: CheckpointInput,
    ) -> Result<WrittenCheckpoint, ShardError> {
        let row =
            CheckpointRow { id: self.written.id + 1, applied: input.applied, leader: input.leader };
        let mut output = CheckpointBatch::of(row.id, input.deletes.clone());
        let expires_series = input.deletes.fresh().any(|tombstone| tombstone.is_expired_series);
        self.expire_series(&input, &mut output.batch).await?;
        for tenant in input.head.tenants() {
            output.add_tenant(tenant, &input.head);
        }
        for (producer, state) in std::mem::take(&mut input.producers) {
            match state {
                Some(state) => output.put_state(StateRow::Producer(producer, state)),
                None => output.batch.delete(family::COMMIT, StateRow::key_of_producer(producer)),
            }
        }
        if let Some(epoch) = input.evaluator_epoch {
            output.put_state(StateRow::EvaluatorEpoch(epoch));
        }
        if let Some(expired_producers) = input.expired_producers {
            output.put_state(StateRow::ExpiredProducers(expired_producers));
        }
        for (tenant, cutoffs) in std::mem::take(&mut input.cutoffs) {
            output.put_state(StateRow::RetentionCutoffs(tenant, cutoffs));
        }
        for tombstone in input.deletes.fresh() {
            let tombstone = Tombstone { commit: Some(row.id), ..tombstone.clone() };
            output.put_state(StateRow::Tombstone(tombstone));
        }
        for tombstone in self.deletes.iter() {
            let is_needed = input.deletes.iter().any(|other| other.at == tombstone.at);
            if tombstone.commit.is_some() && (tombstone.is_done(self.cleared) || !is_needed) {
                output.batch.delete(family::COMMIT, StateRow::Tombstone(tombstone.clone()).key());
            }
        }
        for ((tenant, month_ms), samples) in &*input.ingested {
            if self.ingested.get(&(tenant.clone(), *month_ms)) != Some(samples) {
                output.put_state(StateRow::IngestedSamples(tenant.clone(), *month_ms, *samples));
            }
        }
        for (tenant, month_ms) in self.ingested.keys() {
            if !input.ingested.contains_key(&(tenant.clone(), *month_ms)) {
                let expired = StateRow::IngestedSamples(tenant.clone(), *month_ms, 0);
                output.batch.delete(family::COMMIT, expired.key());
            }
        }
        let days = self.write_exemplars(&input, row_version(row.id), &mut output.batch).await?;
        output.put_state(StateRow::Checkpoint(row));
        self.database.write(output.batch).await?;
        self.database.flush().await?;
        self.written = row;
        self.conflicts += output.conflicts;
        self.cutoffs = input.all_cutoffs;
        self.ingested = input.ingested;
        drop(output.deletes);
        let deletes = Arc::make_mut(&mut input.deletes);
        deletes.written(row);
        deletes.remove_cleared(self.cleared);
        self.deletes = input.deletes;
        let catalogue = Arc::make_mut(&mut self.catalogue);
        for recent in output.recent {
            let last_end_ms = input.head.last_end_ms(&recent.tenant);
            let run_count = catalogue.recent_rows.entry(recent).or_default();
            run_count.last_end_ms = run_count.last_end_ms.max(last_end_ms);
            run_count.commits = run_count.commits.saturating_add(1);
            run_count.last = row.id;
        }
        if expires_series {
            catalogue.last_expiry = row.id;
        }
        catalogue.parts.extend(output.parts);
        catalogue.days_of_exemplars.extend(days);
        let layouts = Arc::make_mut(&mut self.layouts);
        layouts.extend(output.layouts);
        Ok(WrittenCheckpoint { row, series_refs: output.series_refs, cleared: self.cleared })
    }
}

/// The batch of a checkpoint, and what it adds to the writer's state.
#[derive(Default)]
struct CheckpointBatch {
    /// The checkpoint's id.
    commit: u64,
    /// Data that these tombstones hide is not written.
    deletes: Arc<TombstoneSet>,
    batch: Batch,
    /// The partitions that receive rows.
    recent: BTreeSet<RecentRows>,
    layouts: BTreeMap<(Tenant, LayoutId), Arc<Layout>>,
    /// Number of groups and series that are written.
    series_refs: usize,
    /// Number of samples that are dropped because there is another value for the same time.
    conflicts: u64,
    /// New parts of the index.
    parts: Vec<(PartKey, PartSummary)>,
}

impl CheckpointBatch {
    fn of(commit: u64, deletes: Arc<TombstoneSet>) -> Self {
        CheckpointBatch { commit, deletes, ..CheckpointBatch::default() }
    }

    fn put_state(&mut self, row: StateRow) {
        self.batch.put(family::COMMIT, row.key(), row.value());
    }

    fn add_tenant(&mut self, tenant: &Tenant, head: &Head) {
        let mut layouts = BTreeMap::new();
        for head_batch in head.of_tenant(tenant) {
            for of_layout in &head_batch.layouts {
                layouts.insert(of_layout.id, (of_layout.layout.clone(), of_layout.received_ms));
            }
            self.conflicts += head_batch.conflicts;
            for new in head_batch.pending_index.iter().filter(|entry| entry.is_new) {
                let value = Definition::value(new.definition);
                self.batch.put(family::DICTIONARY, new.series_ref.key(tenant), value);
            }
        }
        for (part, rows) in new_index_parts(tenant, self.commit, head) {
            self.parts.push((part.clone(), rows.summary));
            for (number, row) in (0..).zip(rows.rows) {
                self.batch.put(family::INDEX, part.row(number), row);
            }
        }
        for (id, (layout, received_ms)) in layouts {
            self.put_state(StateRow::Layout(tenant.clone(), (*layout).clone(), received_ms));
            self.add_deltas(tenant, id, &layout, head);
            self.layouts.insert((tenant.clone(), id), layout);
        }
        let mut points = Vec::new();
        for parts in head.by_series(tenant).chunk_by(|a, b| a.0 == b.0) {
            for (series, entry, part) in parts {
                self.add_visible_points(tenant, *series, *entry, part, &mut points);
            }
            self.conflicts += keep_first_values(&mut points);
            self.add_samples(tenant, parts[0].0, points.drain(..).collect());
        }
    }

    fn add_deltas(&mut self, tenant: &Tenant, id: LayoutId, layout: &Layout, head: &Head) {
        let mut partitions = BTreeSet::new();
        let deletes = self.deletes.clone();
        let all = head.by_group(tenant, id);
        for of_group in all.chunk_by(|a, b| a.0 == b.0) {
            let group = of_group[0].0;
            let tombstones = deletes.of(tenant, SeriesRef::Group(group));
            let mut block = Block::default();
            if tombstones.is_empty() {
                of_group.iter().for_each(|(_, deltas)| block.add_deltas(*deltas, layout));
            } else {
                for (entry, head_batch) in head.by_entry(tenant) {
                    let of_layout = head_batch.layouts.iter().find(|of_layout| of_layout.id == id);
                    let Some(mut more) = of_layout.and_then(|of_layout| of_layout.block(group))
                    else {
                        continue;
                    };
                    let ends = more.visible.ends();
                    partitions.extend(ends.map(|end| TimePartition::of(layout).start(end.0)));
                    tombstones.hide(WriteVersion::Entry(entry), &mut more, layout);
                    block.add(more);
                }
                // A failed checkpoint may have left rows with deleted data: see
                // `add_visible_points`.
                for partition_ms in std::mem::take(&mut partitions) {
                    let recent =
                        RecentRows { tenant: tenant.clone(), partition_ms, kind: Kind::Deltas(id) };
                    self.batch.delete(family::RECENT, self.key(&recent, SeriesRef::Group(group)));
                }
            }
            self.add_group(tenant, id, layout, group, &block);
        }
    }

    /// Writes a group's windows: one row for each partition of time.
    fn add_group(
        &mut self,
        tenant: &Tenant,
        id: LayoutId,
        layout: &Layout,
        group: GroupId,
        block: &Block,
    ) {
        let partition = TimePartition::of(layout);
        let mut put = |partition_ms, block: &Block| {
            let recent =
                RecentRows { tenant: tenant.clone(), partition_ms, kind: Kind::Deltas(id) };
            self.put(recent, SeriesRef::Group(group), encode_recent(block, layout));
        };
        let starts = [block.first(), block.last()].map(|end| end.map(|end| partition.start(end.0)));
        match starts {
            [Some(first), Some(last)] if first == last => put(first, block),
            _ => {
                let mut rest = block.clone();
                while let Some(first) = rest.first() {
                    let partition_ms = partition.start(first.0);
                    let (of_partition, later) = rest.split(partition.end(partition_ms));
                    put(partition_ms, &of_partition);
                    rest = later;
                }
            }
        }
        self.series_refs += 1;
    }

    /// Adds the samples of `part` that are not deleted to `points`. An earlier attempt at this
    /// checkpoint may have written the others before the delete came, and failed then; so the rows
    /// under these keys are deleted, unless they are written again.
    fn add_visible_points(
        &mut self,
        tenant: &Tenant,
        series: SeriesId,
        entry: u64,
        part: &HeadPoints<'_>,
        points: &mut Vec<Point>,
    ) {
        let series_ref = SeriesRef::Series(series);
        let before = points.len();
        points.extend(
            self.deletes
                .of(tenant, series_ref)
                .visible_points(WriteVersion::Entry(entry), part.clone()),
        );
        if points.len() - before < part.clone().count() {
            for partition_ms in
                BTreeSet::from_iter(part.clone().map(|(time_ms, _)| OF_SAMPLES.start(time_ms)))
            {
                let recent =
                    RecentRows { tenant: tenant.clone(), partition_ms, kind: Kind::Samples };
                self.batch.delete(family::RECENT, self.key(&recent, series_ref));
            }
        }
    }

    fn add_samples(&mut self, tenant: &Tenant, series: SeriesId, mut points: Points) {
        while let Some((first, _)) = points.first_key_value() {
            let partition_ms = OF_SAMPLES.start(*first);
            // `None`: the partition reaches to the end of time.
            let next_ms = OF_SAMPLES.end(partition_ms).checked_add(1);
            let later = next_ms.map_or_else(Points::new, |next_ms| points.split_off(&next_ms));
            let recent = RecentRows { tenant: tenant.clone(), partition_ms, kind: Kind::Samples };
            self.put(recent, SeriesRef::Series(series), samples::encode(&points));
            points = later;
        }
        self.series_refs += 1;
    }

    fn put(&mut self, recent: RecentRows, series_ref: SeriesRef, value: Vec<u8>) {
        self.batch.put(family::RECENT, self.key(&recent, series_ref), value);
        if !self.recent.contains(&recent) {
            self.recent.insert(recent);
        }
    }

    fn key(&self, recent: &RecentRows, series_ref: SeriesRef) -> Vec<u8> {
        recent.of_series_ref(series_ref.id()).u64(row_version(self.commit)).done()
    }
}
