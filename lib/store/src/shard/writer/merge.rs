//! Merges runs of chunks. The same code downsamples and purges them.
//!
//! A merge writes one stream after the other, and one slice after the other, so its keys ascend and
//! its memory does not grow with the runs. A stream of sums is made from the same stream of each
//! input, or else from the next finer one that the input has: see [`Run::source_of`].

use std::sync::Arc;

use tokio::task::yield_now;
use tributary_disk::Batch;
use tributary_model::Tenant;
use tributary_time::Timestamp;

use super::combiner::Combiner;
use super::job::MergeJob;
use super::{Writer, put_state};
use crate::delete::TimeRange;
use crate::family::commit::StateRow;
use crate::family::{self, blocks};
use crate::run::{Content, Run, RunBuilder, Slice, Stream};
use crate::shard::model::entries::EntryReader;
use crate::shard::model::error::ShardError;

/// The number of bytes after which a step of a merge ends. A checkpoint can come between two steps.
const STEP_BYTES: u64 = 1 << 20;

/// The number of chunks that one page of a merge reads from all inputs together.
const PAGE_CHUNKS: usize = 48;
/// The minimum number of chunks that one page of a merge reads from each input slice.
const MIN_PAGE_CHUNKS: usize = 4;

/// A merge in progress.
pub(super) struct Merge {
    job: MergeJob,
    output: RunBuilder,
    /// The streams that the output may get.
    streams: &'static [Stream],
    /// The stream and the start of the slice that is being written. `None` at the end.
    slice: Option<(Stream, Timestamp)>,
    /// The id of the group or series at which the merge continues in the current slice.
    next_id: u128,
    /// The number of windows written to the output's stream of values so far. It decides which
    /// streams of sums the output gets.
    windows: u64,
}

impl Writer {
    pub(super) async fn begin_merge(&mut self, job: MergeJob) -> Result<(), ShardError> {
        let run = job.output(self.take_number(), self.written.id);
        self.end_file(&run, job.input_bytes()).await?;
        let streams = Stream::writable_at(self.format_level);
        let slice = first_slice(&run, streams, 0);
        self.continue_merge(Merge {
            job,
            output: RunBuilder::new(run),
            streams,
            slice,
            next_id: 0,
            windows: 0,
        })
        .await
    }

    /// Writes a run again if it has data that was deleted. Otherwise only its version changes.
    pub(super) async fn purge(&mut self, tenant: Tenant, run: Run) -> Result<(), ShardError> {
        let mut ids: Vec<_> = self
            .deletes
            .iter()
            .filter(|tombstone| tombstone.delete.tenant == tenant && tombstone.may_affect(&run))
            .flat_map(|tombstone| tombstone.ids_in(&run))
            .collect();
        ids.sort_unstable();
        ids.dedup();
        let snapshot = self.database.snapshot();
        let reader = EntryReader { snapshot: &*snapshot, dir: self.database.dir() };
        let slices: Vec<_> = Slice::coarsest(&run).collect();
        if reader.contains(&slices, &ids).await?.contains(&true) {
            let Run { content, level, .. } = run;
            return self.begin_merge(MergeJob { tenant, inputs: vec![run], content, level }).await;
        }
        let purged = Run { version: self.written.id, ..run.clone() };
        let mut batch = Batch::default();
        put_state(&mut batch, &StateRow::Run(tenant.clone(), purged.clone()));
        self.write(batch).await?;
        let catalogue = Arc::make_mut(&mut self.catalogue);
        catalogue.remove(&tenant, &run);
        catalogue.insert(&tenant, purged);
        Ok(())
    }

    /// Does one step of a merge.
    pub(super) async fn continue_merge(&mut self, mut merge: Merge) -> Result<(), ShardError> {
        if let Err(error) = self.merge_some(&mut merge).await {
            self.garbage.add_unfinished(merge.output.run.rows());
            return Err(error);
        }
        if merge.slice.is_some() {
            self.merge = Some(merge);
            return Ok(());
        }
        self.end_file(&merge.output.run, merge.job.input_bytes()).await
    }

    async fn merge_some(&mut self, merge: &mut Merge) -> Result<(), ShardError> {
        let Merge { job, output, .. } = merge;
        let mut batch = Batch::default();
        put_state(&mut batch, &StateRow::Garbage(output.run.rows()));
        let snapshot = self.database.snapshot();
        let reader = EntryReader { snapshot: &*snapshot, dir: self.database.dir() };
        let mut combiner = Combiner::new(&job.tenant, job.content, &self.layouts, &self.deletes);
        let mut read_bytes = 0;
        while let Some((stream, start)) = merge.slice
            && read_bytes < STEP_BYTES
        {
            let sources = sources(&job.inputs, Slice { run: &output.run, stream, start });
            let page = reader.page(&sources, merge.next_id, page_chunks(&sources)).await?;
            for entries in page.entries.chunk_by(|entry, next| entry.id == next.id) {
                let id = entries[0].id;
                let parts = entries.iter().map(|entry| (sources[entry.slice], &entry.value[..]));
                let entry =
                    combiner.combine(id, stream, parts, &mut output.run).map_err(|damage| {
                        reader.damaged_entry(sources[entries[0].slice], id, damage.into())
                    })?;
                if !entry.is_empty() {
                    if stream == Stream::Values && matches!(job.content, Content::Deltas { .. }) {
                        merge.windows += blocks::count_windows(entry);
                    }
                    output.push(&mut batch, stream, start, id, entry);
                }
            }
            let sizes = page.entries.iter().map(|entry| size_of_val(&entry.id) + entry.value.len());
            read_bytes += sizes.sum::<usize>() as u64;
            merge.next_id = page.next_id.unwrap_or(0);
            if page.next_id.is_none() {
                output.end_slices(&mut batch);
                let written = Slice { run: &output.run, stream, start };
                merge.slice = next_slice(written, merge.streams, merge.windows);
            }
            yield_now().await;
        }
        self.done.conflicts += combiner.conflicts;
        self.debt_bytes = self.debt_bytes.saturating_sub(read_bytes);
        if merge.slice.is_some() {
            return self.write(batch).await;
        }
        // All data may have been deleted.
        let new_runs = if output.run.bytes() > 0 {
            vec![output.run.clone()]
        } else {
            batch = Batch::default();
            batch.delete(family::COMMIT, StateRow::run_key(output.run.number));
            Vec::new()
        };
        self.replace(&job.tenant, batch, &job.replaced(), new_runs).await
    }
}

impl Merge {
    pub(super) fn first_run(&self) -> u64 {
        self.job.inputs[0].number
    }
}

/// The number of chunks that one page of a merge reads from each of these slices.
pub(super) fn page_chunks(sources: &[Slice<'_>]) -> usize {
    (PAGE_CHUNKS / sources.len().max(1)).max(MIN_PAGE_CHUNKS)
}

/// The slices of the inputs that a slice of the output is made from, the oldest first.
fn sources<'a>(inputs: &'a [Run], output: Slice<'_>) -> Vec<Slice<'a>> {
    let mut slices = Vec::new();
    for run in inputs {
        if let Some(stream) = run.source_of(output.stream) {
            slices.extend(Slice::within(run, stream, output.range().intersection(run.extent())));
        }
    }
    slices
}

/// The first of `streams` that a run needs, with the start of its first slice. `None` if the run
/// needs none of them.
fn first_slice(run: &Run, streams: &[Stream], windows: u64) -> Option<(Stream, Timestamp)> {
    let stream = *streams.iter().find(|stream| run.needs(**stream, windows))?;
    Some((stream, run.content.slices(stream).start(run.first_time)))
}

fn next_slice(slice: Slice<'_>, streams: &[Stream], windows: u64) -> Option<(Stream, Timestamp)> {
    let Slice { run, stream, .. } = slice;
    let rest = TimeRange { from: slice.range().to, to: run.last_time };
    let next = Slice::within(run, stream, rest).next().map(|next| (stream, next.start));
    next.or_else(|| first_slice(run, &streams[stream as usize + 1..], windows))
}
