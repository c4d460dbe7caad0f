//! Merges runs of chunks. The same code downsamples and purges them.
//!
//! A merge writes one stream after the other, and one slice after the other, so its keys ascend and
//! its memory does not grow with the runs. A stream of sums is made from the same stream of each
//! input, or else from the next finer one that the input has.

use std::sync::Arc;

use tokio::task::yield_now;
use tributary_disk::Batch;
use tributary_model::Tenant;

use super::combiner::Combiner;
use super::job::MergeJob;
use super::{Writer, put_state};
use crate::delete::TimeRange;
use crate::family::commit::StateRow;
use crate::family::{self, blocks};
use crate::run::{Content, Run, RunBuilder, Slice, Stream};
use crate::shard::model::entries::EntryReader;
use crate::shard::model::error::ShardError;

/// A step ends once it has read this many bytes. A checkpoint can come between two steps.
const STEP_BYTES: u64 = 1 << 20;

/// The number of chunks that are read together from all inputs, and the least from each.
const PAGE_CHUNKS: usize = 48;
const MIN_PAGE_CHUNKS: usize = 4;

/// A merge in progress.
pub(super) struct Merge {
    job: MergeJob,
    output: RunBuilder,
    /// The stream and the start of the slice that is being written. `None` at the end.
    slice: Option<(Stream, i64)>,
    /// The id with which that slice continues.
    next_id: u128,
    /// The number of windows in the values of the output.
    windows: u64,
}

impl Writer {
    pub(super) async fn begin_merge(&mut self, job: MergeJob) -> Result<(), ShardError> {
        let run = job.output(self.take_number(), self.written.id);
        self.end_file(&run, job.input_bytes()).await?;
        let slice = first_slice(&run, &Stream::ALL, 0);
        self.continue_merge(Merge {
            job,
            output: RunBuilder::new(run),
            slice,
            next_id: 0,
            windows: 0,
        })
        .await
    }

    /// Writes a run again if it has data that was deleted. Otherwise only its version changes.
    pub(super) async fn purge(&mut self, tenant: Tenant, run: Run) -> Result<(), ShardError> {
        let of_tenant = self.deletes.iter().filter(|tombstone| tombstone.delete.tenant == tenant);
        let affecting = of_tenant.filter(|tombstone| tombstone.may_affect(&run));
        let mut ids = Vec::from_iter(affecting.flat_map(|tombstone| tombstone.ids_in(&run)));
        ids.sort_unstable();
        ids.dedup();
        let snapshot = self.database.snapshot();
        let reader = EntryReader { snapshot: &*snapshot, dir: self.database.dir() };
        if reader.contains(&Vec::from_iter(Slice::coarsest(&run)), &ids).await?.contains(&true) {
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
        while let Some((stream, start_ms)) = merge.slice
            && read_bytes < STEP_BYTES
        {
            let sources = sources(&job.inputs, Slice { run: &output.run, stream, start_ms });
            let page = reader.page(&sources, merge.next_id, page_chunks(&sources)).await?;
            for entries in page.entries.chunk_by(|one, next| one.0 == next.0) {
                let id = entries[0].0;
                let parts = entries.iter().map(|(_, slice, value)| (sources[*slice], &value[..]));
                let entry =
                    combiner.combine(id, stream, parts, &mut output.run).map_err(|damage| {
                        reader.damaged_entry(sources[entries[0].1], id, damage.into())
                    })?;
                if !entry.is_empty() {
                    if stream == Stream::Values && matches!(job.content, Content::Deltas { .. }) {
                        merge.windows += blocks::count_windows(entry);
                    }
                    output.push(&mut batch, (stream, start_ms), id, entry);
                }
            }
            let sizes = page.entries.iter().map(|(id, _, value)| size_of_val(id) + value.len());
            read_bytes += sizes.sum::<usize>() as u64;
            merge.next_id = page.next_id.unwrap_or(0);
            if page.next_id.is_none() {
                output.end_slices(&mut batch);
                merge.slice =
                    next_slice(Slice { run: &output.run, stream, start_ms }, merge.windows);
            }
            yield_now().await;
        }
        self.done.conflicts += combiner.conflicts;
        self.debt_bytes = self.debt_bytes.saturating_sub(read_bytes);
        if merge.slice.is_some() {
            return self.write(batch).await;
        }
        // All data may have been deleted.
        let run = (output.run.bytes() > 0).then(|| output.run.clone());
        if run.is_none() {
            batch = Batch::default();
            batch.delete(family::COMMIT, StateRow::key_of_run(output.run.number));
        }
        self.replace(&job.tenant, batch, &job.replaced(), Vec::from_iter(run)).await
    }
}

impl Merge {
    pub(super) fn first_run(&self) -> u64 {
        self.job.inputs[0].number
    }
}

/// The number of chunks that a page has of each of these slices.
pub(super) fn page_chunks(sources: &[Slice<'_>]) -> usize {
    (PAGE_CHUNKS / sources.len().max(1)).max(MIN_PAGE_CHUNKS)
}

/// The slices of the inputs that a slice of the output is made from, the oldest first.
fn sources<'a>(inputs: &'a [Run], output: Slice<'_>) -> Vec<Slice<'a>> {
    let of_input = |run: &'a Run| {
        let stream = run.streams().rfind(|stream| *stream <= output.stream)?;
        Some(Slice::within(run, stream, output.range().intersection(run.extent())))
    };
    inputs.iter().filter_map(of_input).flatten().collect()
}

/// The first slice of the first of these streams that a run needs.
fn first_slice(run: &Run, streams: &[Stream], windows: u64) -> Option<(Stream, i64)> {
    let stream = *streams.iter().find(|stream| run.needs(**stream, windows))?;
    Some((stream, run.content.slices(stream).start(run.first_ms)))
}

fn next_slice(slice: Slice<'_>, windows: u64) -> Option<(Stream, i64)> {
    let Slice { run, stream, .. } = slice;
    let rest = TimeRange { from_ms: slice.range().to_ms, to_ms: run.last_ms };
    let next = Slice::within(run, stream, rest).next().map(|next| (stream, next.start_ms));
    next.or_else(|| first_slice(run, &Stream::ALL[stream as usize + 1..], windows))
}
