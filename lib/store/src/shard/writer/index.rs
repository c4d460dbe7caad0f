//! Writes the runs of the index. A checkpoint writes a new part for each day that has groups or
//! series not indexed there yet, and compaction merges parts in one step.

use bytes::Bytes;
use tributary_disk::Batch;
use tributary_model::Field;
use tributary_time::Millis;

use super::Writer;
use super::job::MergeJob;
use crate::index::{self, Directory};
use crate::run::Run;
use crate::shard::model::error::ShardError;

impl Writer {
    pub(super) async fn merge_index(&mut self, job: MergeJob) -> Result<(), ShardError> {
        let mut parts = Vec::new();
        for input in &job.inputs {
            parts.push(self.read_part(input).await?);
        }
        let rows = match &parts[..] {
            [single] => single.iter().map(|row| row.to_vec()).collect(),
            _ => index::merge(&parts)?,
        };
        let mut run = job.output(self.take_number(), self.written.id);
        let mut batch = Batch::default();
        put_part(&mut run, rows, &mut batch)?;
        self.debt_bytes = self.debt_bytes.saturating_sub(job.input_bytes());
        self.end_file(&run, run.bytes()).await?;
        self.replace(&job.tenant, batch, &job.replaced(), vec![run.clone()]).await?;
        self.end_file(&run, run.bytes()).await
    }

    /// Returns all rows of an index part.
    pub(super) async fn read_part(&self, part: &Run) -> Result<Vec<Bytes>, ShardError> {
        let snapshot = self.database.snapshot();
        let rows = snapshot.scan(part.rows().family(), vec![part.rows().all()]).await?;
        Ok(rows.into_iter().flatten().map(|(_, value)| value).collect())
    }
}

/// Adds the rows of an index part to a batch, and describes them in `run`.
pub(super) fn put_part(
    run: &mut Run,
    rows: Vec<Vec<u8>>,
    batch: &mut Batch,
) -> Result<(), ShardError> {
    let directory = Directory::decode(rows.first().ok_or(index::MISSING)?)?;
    let is_label = |name: &str| matches!(Field::from_name(name), Some(Field::Label(_)));
    run.has_otlp_counters = directory.fields().iter().any(|field| is_label(&field.name));
    run.entries = directory.series_refs().into();
    run.include_times(run.start + Millis::ONE, run.period().to);
    for (number, row) in (0..).zip(rows) {
        run.stream_bytes[0] += row.len() as u64;
        batch.put(run.rows().family(), run.rows().index_row(number), row);
    }
    Ok(())
}
