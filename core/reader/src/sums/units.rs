//! Divides the groups of a request into units of work, so that the sums of all tasks together stay
//! within a fixed amount of memory.

use std::ops::Range;

use tributary_query::POINT_BYTES;

use super::members::Member;
use crate::limits::Limits;

/// The memory for the sums of the outputs that are being read, over all tasks of a request.
const MAX_WORK_BYTES: usize = 32 << 20;
/// The divisor of the query's memory limit that gives its budget for sums, if that is less than
/// [`MAX_WORK_BYTES`].
const WORK_FRACTION: usize = 16;
/// The maximum number of tasks for one request. Each holds a page of the store's rows in memory.
const MAX_TASKS: usize = 8;
/// The number of units for each task of a large request. Units differ in size, so several for each
/// task balance the load. But each unit reads from every shard, so there should be few.
const UNITS_PER_TASK: usize = 2;
/// The number of groups for each task from which a request counts as large. Below it, each task
/// gets one unit, because the groups of a service share rows that every unit would have to load.
const MANY_MEMBERS: usize = 2048;
/// The number of groups below which a unit is not divided further. The overhead of reading from the
/// shards would exceed the time for adding up the windows.
const MIN_UNIT_MEMBERS: usize = 16;
/// The number of hours, summed over its groups, below which a unit is not divided further.
const MIN_UNIT_HOURS: usize = 64;

/// The number of tasks of a request, and the number of outputs that each may have in memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    pub(super) tasks: usize,
    max_unit_outputs: usize,
}

/// The groups that one task reads together, with the indexes of their outputs.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) outputs: Range<usize>,
    pub(super) members: Vec<Member>,
    /// Whether no other unit has members of its outputs.
    pub(super) has_whole_outputs: bool,
}

impl Workload {
    /// Chooses a workload that fits the query's limits. `output_bytes` is the memory of one
    /// output's sums.
    pub(super) fn new(limits: &Limits, output_bytes: usize) -> Self {
        let allowed_bytes = limits.max_points.saturating_mul(POINT_BYTES) / WORK_FRACTION;
        let outputs = (allowed_bytes.min(MAX_WORK_BYTES) / output_bytes).max(1);
        let tasks = limits.parallel_tasks.clamp(1, MAX_TASKS).min(outputs);
        Workload { tasks, max_unit_outputs: outputs / tasks }
    }

    /// Divides the members into units. They must be sorted by output, and every output must have at
    /// least one. `hours` is the length of the time range that is read.
    pub(super) fn units(self, members: Vec<Member>, hours: usize) -> Vec<Unit> {
        let has_many = self.tasks > 1 && members.len() >= self.tasks * MANY_MEMBERS;
        let wanted = if has_many { self.tasks * UNITS_PER_TASK } else { self.tasks };
        let max_members =
            members.len().div_ceil(wanted).max(MIN_UNIT_MEMBERS).max(MIN_UNIT_HOURS / hours.max(1));
        let mut units = Vec::<Unit>::new();
        for output_members in members.chunk_by(|a, b| a.output == b.output) {
            let output = output_members[0].output as usize;
            let has_whole_outputs = output_members.len() <= max_members;
            if let Some(unit) = units.last_mut()
                && has_whole_outputs
                && unit.has_whole_outputs
                && unit.outputs.len() < self.max_unit_outputs
                && unit.members.len() < max_members
            {
                unit.outputs.end = output + 1;
                unit.members.extend(output_members);
                continue;
            }
            units.extend(output_members.chunks(max_members).map(|members| Unit {
                outputs: output..output + 1,
                members: members.to_vec(),
                has_whole_outputs,
            }));
        }
        units
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::GroupId;
    use tributary_time::Timestamp;

    use super::*;
    use crate::options::Options;

    fn units(parallel_tasks: usize, output_bytes: usize, sizes: &[usize]) -> (usize, Vec<Unit>) {
        let time = (Timestamp::EPOCH, Timestamp::from_ms(1));
        let member = |output| Member { output, view: 0, time, id: GroupId(0) };
        let members = (0..).zip(sizes).flat_map(|(output, size)| vec![member(output); *size]);
        let workload =
            Workload::new(&Options { parallel_tasks, ..Options::default() }.limits(), output_bytes);
        (workload.tasks, workload.units(members.collect(), 24))
    }

    #[test]
    fn more_tasks_take_no_more_memory() {
        for parallel_tasks in [1, 2, 32] {
            for output_bytes in [5_000, 600_000, 20 << 20] {
                let (tasks, units) = units(parallel_tasks, output_bytes, &[4; 500]);
                let largest = units.iter().map(|unit| unit.outputs.len()).max().unwrap();
                assert!(tasks * largest * output_bytes <= MAX_WORK_BYTES);
                assert_eq!(units.iter().map(|unit| unit.outputs.len()).sum::<usize>(), 500);
            }
        }
    }

    #[test]
    fn output_with_most_groups_is_shared_by_the_tasks() {
        let sizes = |largest| {
            let (_, units) = units(2, 5_000, &[1, 1, largest, 1]);
            units
                .iter()
                .map(|unit| (unit.members.len(), unit.has_whole_outputs))
                .collect::<Vec<_>>()
        };
        assert_eq!(sizes(397), [(2, true), (200, false), (197, false), (1, true)]);
        assert_eq!(sizes(7997)[1..5], [2000, 2000, 2000, 1997].map(|size| (size, false)));
    }
}
