//! Writes the runs of the index. A checkpoint writes a new part for each day that has groups or
//! series not indexed there yet, and compaction merges parts in one step.

use tributary_disk::Batch;
use tributary_model::Field;

use super::Writer;
use super::job::MergeJob;
use crate::index::{self, Directory};
use crate::run::Run;
use crate::shard::model::error::ShardError;

impl Writer {
    pub(super) async fn merge_index(&mut self, job: MergeJob) -> Result<(), ShardError> {
        let snapshot = self.database.snapshot();
        let mut parts = Vec::<Vec<_>>::new();
        for input in &job.inputs {
            let rows = snapshot.scan(input.rows().family(), vec![input.rows().all()]).await?;
            parts.push(rows.into_iter().flatten().map(|(_, value)| value).collect());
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
        self.replace(&job.tenant, batch, &job.replaced(), Some(run.clone())).await?;
        self.end_file(&run, run.bytes()).await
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
    run.include_times(run.start_ms + 1, run.period().to_ms);
    for (number, row) in (0..).zip(rows) {
        run.stream_bytes[0] += row.len() as u64;
        batch.put(run.rows().family(), run.rows().index_row(number), row);
    }
    Ok(())
}
