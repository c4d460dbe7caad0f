//! Memory limits that follow the memory of the machine, for `--fit-memory`.
//!
//! The limits keep the proportions of their defaults. The rest of the memory is left to the system and to its cache of files.

use serde_json::Value;

use crate::{Edge, Query, Size, Store};

/// The limits of a machine with less memory are those of one with this much.
const LEAST_MEMORY: Size = Size::mib(512);
/// The memory that an edge needs for each of its groups, in bytes.
const GROUP_BYTES: u64 = 512;

/// The memory that a node has for itself, and how it divides it.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    memory_mib: u64,
    /// The share of `edge.memory.hard`, which covers all but queries.
    hard_percent: u64,
}

impl Machine {
    pub fn core(memory_bytes: u64) -> Self {
        Machine { hard_percent: 50, ..Machine::edge(memory_bytes) }
    }

    pub fn edge(memory_bytes: u64) -> Self {
        Machine { memory_mib: memory_bytes.max(LEAST_MEMORY.get()) >> 20, hard_percent: 70 }
    }

    /// Sets the limits that `file` does not have.
    pub(crate) fn fit(self, edge: &mut Edge, store: &mut Store, query: &mut Query, file: &Value) {
        let is_set = |path: &str| file.pointer(path).is_some();
        let fit = |path, limit: &mut Size, mib: u64| {
            if !is_set(path) {
                *limit = Size::mib(mib);
            }
            limit.get() >> 20
        };
        let least_hard =
            if is_set("/edge/memory/soft") { (edge.memory.soft.get() >> 20) * 3 / 2 } else { 0 };
        let hard = fit(
            "/edge/memory/hard",
            &mut edge.memory.hard,
            least_hard.max(self.memory_mib * self.hard_percent / 100),
        );
        let soft = fit("/edge/memory/soft", &mut edge.memory.soft, hard * 2 / 3);
        fit("/edge/groups/memory", &mut edge.groups.memory, soft / 2);
        fit("/store/head_size", &mut store.head_size, (hard / 12).min(1024));
        fit("/query/memory", &mut query.memory, self.memory_mib / 4);
        if !is_set("/edge/groups/limit") {
            edge.groups.limit = (edge.groups.memory.get() / GROUP_BYTES).min(1_000_000_000);
        }
    }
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
        assert_eq!(limits(core, "# nothing\n"), [3072, 2048, 1024, 1536]);
        assert_eq!(
            limits(core, "{ edge: { memory: { hard: 600MiB } }, query: { memory: 1GiB } }"),
            [600, 400, 200, 1024]
        );
        assert_eq!(limits(core, "edge: { memory: { soft: 4GiB } }"), [6144, 4096, 2048, 1536]);
    }

    #[test]
    fn limits_are_valid_on_any_machine() {
        for memory_bytes in [0, 1 << 30, 4 << 40] {
            limits(Machine::core(memory_bytes), "");
            limits(Machine::edge(memory_bytes), "");
        }
    }
}
