//! The jobs of compaction.

use tributary_model::Tenant;
use tributary_time::Millis;

use crate::run::{Content, Run};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Merge(MergeJob),
    /// Writes a run again, without the data that was deleted since.
    Purge(Tenant, Run),
    /// Removes runs that have expired, or sums that no longer equal their data.
    Drop(Tenant, Vec<Run>),
    SumOperations(SumsJob),
}

/// A job that makes the operation sums of a day.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SumsJob {
    pub(super) tenant: Tenant,
    /// The parts of the day's index of label sets. There is at least one.
    pub(super) index: Vec<Run>,
    /// The runs with the deltas of the day's label sets, which the job adds up.
    pub(super) inputs: Vec<Run>,
}

/// A job that merges several runs into one. All inputs lie in the period of the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MergeJob {
    pub(super) tenant: Tenant,
    /// The runs to merge, the oldest first. There is at least one.
    pub(super) inputs: Vec<Run>,
    pub(super) content: Content,
    pub(super) level: u8,
}

impl Job {
    /// The number of the job's first run, which identifies the job.
    pub(super) fn first_run(&self) -> u64 {
        match self {
            Job::Merge(MergeJob { inputs: runs, .. }) | Job::Drop(_, runs) => runs[0].number,
            Job::Purge(_, run) => run.number,
            Job::SumOperations(job) => job.index[0].number,
        }
    }
}

impl MergeJob {
    /// Describes the merged run, before it has any rows. `checkpoint` is the id of the last
    /// checkpoint.
    pub(super) fn output(&self, number: u64, checkpoint: u64) -> Run {
        let start = self.content.period().start(self.inputs[0].start.saturating_add(Millis::ONE));
        let mut run =
            Run { level: self.level, ..Run::new(number, self.content, start, checkpoint) };
        run.last_checkpoint = self.inputs.iter().map(|run| run.last_checkpoint).fold(0, u64::max);
        for input in &self.inputs {
            run.include_times(input.first_time, input.last_time);
        }
        run
    }

    /// The inputs that the new run replaces.
    pub(super) fn replaced(&self) -> Vec<Run> {
        let is_kept = |run: &Run| self.content.is_copy() && run.content != self.content;
        self.inputs.iter().filter(|run| !is_kept(run)).cloned().collect()
    }

    pub(super) fn input_bytes(&self) -> u64 {
        self.inputs.iter().map(Run::bytes).sum()
    }
}
