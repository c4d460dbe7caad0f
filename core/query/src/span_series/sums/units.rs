//! Divides the groups of a request into units of work, so that the sums of all tasks together stay
//! within a fixed amount of memory.

use std::ops::Range;

use super::members::Member;
use crate::memory::POINT_BYTES;
use crate::span_series::Options;

/// The memory for the sums of the outputs that are being read, over all tasks of a request.
const MAX_WORK_BYTES: usize = 32 << 20;
/// A query with a low limit uses this fraction of it instead.
const WORK_FRACTION: usize = 16;
/// Each task also holds a page of the store's rows, so their number is limited too.
const MAX_TASKS: usize = 8;
/// Units differ in their numbers of windows. With several for each task, all end at about the same
/// time. But each unit has to ask each shard, so they should be few.
const UNITS_PER_TASK: usize = 2;
/// A task with fewer groups gets one unit. Those of a single service lie in the same rows, which
/// each unit has to load.
const MANY_MEMBERS: usize = 2048;
/// A unit is not divided further if it has so few groups, or so few hours of them together. Asking
/// the shards would then take longer than adding up the windows.
const MIN_UNIT_MEMBERS: usize = 16;
const MIN_UNIT_HOURS: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    pub(super) tasks: usize,
    max_unit_outputs: usize,
}

#[derive(Debug)]
pub(super) struct Unit {
    pub(super) outputs: Range<usize>,
    pub(super) members: Vec<Member>,
    /// Whether no other unit has members of its outputs.
    pub(super) has_whole_outputs: bool,
}

impl Workload {
    /// `output_bytes` is the memory of one output's sums.
    pub(super) fn new(options: &Options, output_bytes: usize) -> Self {
        let allowed_bytes = options.max_points.saturating_mul(POINT_BYTES) / WORK_FRACTION;
        let outputs = (allowed_bytes.min(MAX_WORK_BYTES) / output_bytes).max(1);
        let tasks = options.parallel_tasks.clamp(1, MAX_TASKS).min(outputs);
        Workload { tasks, max_unit_outputs: outputs / tasks }
    }

    /// The members must be sorted by their outputs, each of which must have some. `hours` is the
    /// length of the time range that is read.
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

    fn units(parallel_tasks: usize, output_bytes: usize, sizes: &[usize]) -> (usize, Vec<Unit>) {
        let time = (Timestamp::EPOCH, Timestamp::from_ms(1));
        let member = |output| Member { output, view: 0, time, id: GroupId(0) };
        let members = (0..).zip(sizes).flat_map(|(output, size)| vec![member(output); *size]);
        let workload =
            Workload::new(&Options { parallel_tasks, ..Options::default() }, output_bytes);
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
            Vec::from_iter(units.iter().map(|unit| (unit.members.len(), unit.has_whole_outputs)))
        };
        assert_eq!(sizes(397), [(2, true), (200, false), (197, false), (1, true)]);
        assert_eq!(sizes(7997)[1..5], [2000, 2000, 2000, 1997].map(|size| (size, false)));
    }
}
