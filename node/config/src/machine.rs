//! Memory limits that follow from others: from the memory of the machine with `--fit-memory`, and
//! from `edge.memory.soft`.
//!
//! The limits keep the proportions of their defaults. The rest of the memory is left to the system
//! and to its cache of files.

use serde_json::Value;

use crate::{Edge, Query, Size, Store};

/// The limits of a machine with less memory are those of one with this much.
const LEAST_MEMORY: Size = Size::mib(512);
/// The memory that an edge needs for each of its groups, in bytes.
const GROUP_BYTES: u64 = 512;
/// The memory that a core has in use without any groups, in MiB: for the program, its Raft groups,
/// and buffers that it keeps.
const CORE_BASE_MIB: u64 = 144;

/// The memory that a node has for itself, and how it divides it.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    memory_mib: u64,
    /// The share of `edge.memory.hard`, which covers all but queries.
    hard_percent: u64,
    /// The part of `edge.memory.soft` that does not count for the share of the groups.
    reserved_mib: u64,
}

impl Machine {
    pub fn core(memory_bytes: u64) -> Self {
        Machine { hard_percent: 50, reserved_mib: CORE_BASE_MIB, ..Machine::edge(memory_bytes) }
    }

    pub fn edge(memory_bytes: u64) -> Self {
        Machine {
            memory_mib: memory_bytes.max(LEAST_MEMORY.get()) >> 20,
            hard_percent: 70,
            reserved_mib: 0,
        }
    }

    /// Sets the limits that `file` does not have.
    pub(crate) fn fit(self, edge: &mut Edge, store: &mut Store, query: &mut Query, file: &Value) {
        let has_soft = file.pointer("/edge/memory/soft").is_some();
        let least_hard = if has_soft { (edge.memory.soft.get() >> 20) * 3 / 2 } else { 0 };
        let hard = least_hard.max(self.memory_mib * self.hard_percent / 100);
        let hard = fit(file, "/edge/memory/hard", &mut edge.memory.hard, hard);
        fit(file, "/edge/memory/soft", &mut edge.memory.soft, hard * 2 / 3);
        fit(file, "/query/memory", &mut query.memory, self.memory_mib / 4);
        fit_to_soft_limit(edge, store, file, self.reserved_mib);
    }
}

/// Lowers the limits that `file` does not have, if its `edge.memory.soft` is below the default.
pub(crate) fn follow_low_soft_limit(edge: &mut Edge, store: &mut Store, file: &Value) {
    if edge.memory.soft < Edge::default().memory.soft {
        fit_to_soft_limit(edge, store, file, CORE_BASE_MIB);
    }
}

/// Groups stay in memory for an hour. If they could fill the soft limit, the node would refuse all
/// requests for that long.
fn fit_to_soft_limit(edge: &mut Edge, store: &mut Store, file: &Value, reserved_mib: u64) {
    let soft = edge.memory.soft.get() >> 20;
    let of_groups = (soft.saturating_sub(reserved_mib) / 2).max(soft / 8).max(1);
    fit(file, "/edge/groups/memory", &mut edge.groups.memory, of_groups);
    fit(file, "/store/head_size", &mut store.head_size, (soft / 8).clamp(8, 1024));
    if file.pointer("/edge/groups/limit").is_none() {
        edge.groups.limit = (edge.groups.memory.get() / GROUP_BYTES).min(1_000_000_000);
    }
}

/// Sets a limit to `mib`, unless `file` has it at `path`. Returns the limit in MiB.
fn fit(file: &Value, path: &str, limit: &mut Size, mib: u64) -> u64 {
    if file.pointer(path).is_none() {
        *limit = Size::mib(mib);
    }
    limit.get() >> 20
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn limits(machine: Machine, text: &str) -> [u64; 4] {
        let Config { edge, query, .. } =
            Config::parse_for("test".as_ref(), text, Some(machine)).unwrap();
        [edge.memory.hard, edge.memory.soft, edge.groups.memory, query.memory]
            .map(|size| size.get() >> 20)
    }

    #[test]
    fn limits_follow_the_machine_unless_the_file_has_them() {
        let core = Machine::core(6 << 30);
        assert_eq!(limits(core, "# nothing\n"), [3072, 2048, 952, 1536]);
        assert_eq!(limits(Machine::edge(1 << 30), "# nothing\n"), [716, 477, 238, 256]);
        assert_eq!(
            limits(core, "{ edge: { memory: { hard: 600MiB } }, query: { memory: 1GiB } }"),
            [600, 400, 128, 1024]
        );
        assert_eq!(limits(core, "edge: { memory: { soft: 4GiB } }"), [6144, 4096, 1976, 1536]);
    }

    #[test]
    fn groups_follow_a_low_soft_limit_without_a_machine() {
        let groups = |text| {
            let groups = Config::parse_for("test".as_ref(), text, None).unwrap().edge.groups;
            (groups.memory.get() >> 20, groups.limit)
        };
        assert_eq!(groups("edge: { memory: { soft: 1GiB } }"), (512, 1_000_000));
        assert_eq!(groups("edge: { memory: { soft: 192MiB } }"), (24, 49_152));
        assert_eq!(groups("edge: { memory: { soft: 64MiB } }"), (8, 16_384));
        assert_eq!(groups("edge: { memory: { soft: 64MiB }, groups: { limit: 5 } }"), (8, 5));
    }

    #[test]
    fn limits_are_valid_on_any_machine() {
        for memory_bytes in [0, 1 << 30, 4 << 40] {
            limits(Machine::core(memory_bytes), "");
            limits(Machine::edge(memory_bytes), "");
        }
    }
}
