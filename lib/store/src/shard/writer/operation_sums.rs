//! Makes the operation sums of a day (decision 0117).
//!
//! The day's index tells to which sum each label set adds. The job holds that and one encoded sum
//! for each label set in memory. It is a single step of compaction, so that only a few shards do so
//! at a time, and it writes the sums with their index in one batch.

use std::collections::{BTreeMap, BTreeSet};

use tokio::task::yield_now;
use tributary_disk::Batch;
use tributary_model::codec::{self, Reader};
use tributary_model::{Family, Group, GroupId, LayoutId};
use tributary_time::Millis;

use super::Writer;
use super::combiner::Combiner;
use super::index::put_part;
use super::job::SumsJob;
use super::merge::page_chunks;
use crate::definition::Definition;
use crate::family::{Damaged, TimePartition};
use crate::index;
use crate::run::{Content, FINAL_LEVEL, Run, RunBuilder, SeriesKind, Slice, Stream};
use crate::shard::model::entries::EntryReader;
use crate::shard::model::error::ShardError;
use crate::shard::model::index_part::rows_of_definitions;

/// The operation sums that a day needs, as derived from its index of label sets.
#[derive(Default)]
struct Operations {
    /// For the id of each label set, the id of the operation sum that it is added to.
    sum_ids: BTreeMap<u128, u128>,
    /// For the id of each operation sum, its encoded `Group`.
    groups: BTreeMap<u128, Vec<u8>>,
}

/// The addends of each operation sum, by its id: one encoded entry for each of its label sets, with
/// that label set's sum over the day.
type Terms = BTreeMap<u128, Vec<Vec<u8>>>;

impl Writer {
    pub(super) async fn sum_operations(&mut self, job: SumsJob) -> Result<(), ShardError> {
        let operations = self.read_operations(&job).await?;
        let mut batch = Batch::default();
        let mut runs = Vec::new();
        let mut with_data = BTreeSet::new();
        let layouts: BTreeSet<_> =
            job.inputs.iter().filter_map(|run| run.content.layout()).collect();
        for layout in layouts {
            let terms = self.read_terms(&job, layout, &operations).await?;
            if !terms.is_empty() {
                runs.push(self.put_sums(&job, layout, &terms, &mut batch)?);
                with_data.extend(terms.into_keys());
            }
        }
        // The labels of deleted data are left out. Even an empty index marks the day as done.
        let definitions = with_data.into_iter().map(|id| {
            let encoded = &operations.groups[&id][..];
            let group = Group::decode(&mut Reader::new(encoded)).expect("it was encoded before");
            (Definition::Group(GroupId(id), group.into()), encoded)
        });
        let mut part = self.new_run(&job, Content::Index(SeriesKind::Operations));
        put_part(&mut part, rows_of_definitions(definitions), &mut batch)?;
        runs.push(part);
        self.replace(&job.tenant, batch, &[], runs).await
    }

    async fn read_operations(&self, job: &SumsJob) -> Result<Operations, ShardError> {
        let mut operations = Operations::default();
        for part in &job.index {
            let rows = self.read_part(part).await?;
            for (id, encoded) in index::all_members(&rows)? {
                if Family::from_encoded(encoded).is_some_and(|family| family.is_volatile()) {
                    continue;
                }
                let group = Group::decode(&mut Reader::new(encoded)).map_err(Damaged::from)?;
                let group = group.without_churning_labels();
                let sum_id = group.id(&job.tenant).0 | SeriesKind::OPERATION_BIT;
                let mut w = codec::Writer::new();
                group.encode(&mut w);
                operations.sum_ids.insert(id, sum_id);
                operations.groups.insert(sum_id, w.into_bytes());
            }
        }
        Ok(operations)
    }

    /// Reads the addends of a day's operation sums in one layout: each label set's sum over the
    /// day, without deleted windows.
    async fn read_terms(
        &mut self,
        job: &SumsJob,
        layout: LayoutId,
        Operations { sum_ids, .. }: &Operations,
    ) -> Result<Terms, ShardError> {
        let sources = self.sources(job, layout);
        let snapshot = self.database.snapshot();
        let reader = EntryReader { snapshot: &*snapshot, dir: self.database.dir() };
        let content = Content::OperationSums { layout, is_month: false };
        let mut combiner = Combiner::new(&job.tenant, content, &self.layouts, &self.deletes);
        let mut terms = Terms::new();
        let mut next_id = Some(0);
        // Starting each page at a wanted id skips the volatile families, which have much of the
        // data.
        while let Some((&first_id, _)) = next_id.and_then(|id| sum_ids.range(id..).next()) {
            let page = reader.page(&sources, first_id, page_chunks(&sources)).await?;
            for entries in page.entries.chunk_by(|entry, next| entry.id == next.id) {
                let id = entries[0].id;
                let Some(sum_id) = sum_ids.get(&id) else { continue };
                let inputs = entries.iter().map(|entry| (sources[entry.slice], &entry.value[..]));
                let term = combiner.sum_visible(GroupId(id), inputs).map_err(|damage| {
                    reader.damaged_entry(sources[entries[0].slice], id, damage.into())
                })?;
                if !term.is_empty() {
                    terms.entry(*sum_id).or_default().push(term);
                }
            }
            let read_bytes: usize = page.entries.iter().map(|entry| entry.value.len()).sum();
            self.debt_bytes = self.debt_bytes.saturating_sub(read_bytes as u64);
            next_id = page.next_id;
            yield_now().await;
        }
        Ok(terms)
    }

    /// The coarsest slices that have the day's visible windows of a layout.
    fn sources<'a>(&self, job: &'a SumsJob, layout: LayoutId) -> Vec<Slice<'a>> {
        let day = job.index[0].period();
        let deleted = self.deletes.deleted_group_ranges(&job.tenant);
        let has_deletes = deleted.iter().any(|range| !range.intersection(day).is_empty());
        let day_slices = |run: &'a Run| {
            // Sums include deleted windows, and the slice of a month has other days too.
            let is_usable = |stream: &Stream| {
                !has_deletes && run.content.slices(*stream) != TimePartition::Month
            };
            let stream = run.complete_streams().rfind(is_usable).unwrap_or(Stream::Values);
            Slice::within(run, stream, day.intersection(run.extent()))
        };
        job.inputs
            .iter()
            .filter(|run| run.content.layout() == Some(layout))
            .flat_map(day_slices)
            .collect()
    }

    /// Adds the rows of a layout's sums to a batch, and returns their run.
    fn put_sums(
        &mut self,
        job: &SumsJob,
        layout: LayoutId,
        terms: &Terms,
        batch: &mut Batch,
    ) -> Result<Run, Damaged> {
        let run = self.new_run(job, Content::OperationSums { layout, is_month: false });
        let slice = Slice { run: &run, stream: Stream::Days, start: run.start };
        let mut output = RunBuilder::new(run.clone());
        let mut combiner = Combiner::new(&job.tenant, run.content, &self.layouts, &self.deletes);
        for (&id, label_set_terms) in terms {
            let inputs = label_set_terms.iter().map(|term| (slice, &term[..]));
            let entry = combiner.combine(id, slice.stream, inputs, &mut output.run)?;
            output.push(batch, slice.stream, slice.start, id, entry);
        }
        output.end_slices(batch);
        Ok(output.run)
    }

    fn new_run(&mut self, job: &SumsJob, content: Content) -> Run {
        let day = job.index[0].period();
        let mut run = Run::new(self.take_number(), content, day.from, self.written.id);
        run.level = FINAL_LEVEL;
        run.include_times(day.from + Millis::ONE, day.to);
        run
    }
}
