//! The table that divides a node's memory among its consumers.
//!
//! ```text
//!  0                                          soft limit      hard limit           memory
//!  ├────────┬─────────────────────────────────────┼───────────────┼──────────────────┤
//!  │  base  │  the pool: groups, head, caches, …  │    flushes    │ queries (a core) │
//! ```
//!
//! Above the soft limit a node rejects requests. Whatever stays in memory for long therefore gets a
//! share of the pool, and the shares leave a part of it free: a node whose caches are all full
//! still accepts requests. That part also covers the gaps between allocations, which can be as
//! large as the head and the index cache themselves. Nothing is allocated in advance.

use tributary_query::POINT_BYTES;
use tributary_receivers::serving::MIN_FLOW_CONTROL_BYTES;

use super::setting::{Machine, Memory, Role};
use crate::{Config, Size};

/// The least memory in bytes that a core reserves for the requests of other nodes. With it, each of
/// the link's pools holds two of the largest requests.
pub const MIN_LINK_BYTES: usize = 520 << 20;
const MIB: usize = 1 << 20;
const GIB: usize = 1 << 30;

/// The memory of a core without data, in bytes: the program, 64 databases and their Raft groups.
const CORE_BASE_BYTES: usize = 192 * MIB;
/// The memory of an edge without data, in bytes.
const EDGE_BASE_BYTES: usize = 48 * MIB;
/// The memory of an edge's local copy without data, in bytes, with its queue.
const COPY_BASE_BYTES: usize = 64 * MIB;
/// The memory that an edge needs for each of its groups, in bytes.
const GROUP_BYTES: usize = 512;
/// The memory of a table file that RocksDB has open, in bytes.
const OPEN_TABLE_BYTES: usize = 6 << 10;
/// The minimum number of files that the database of each shard may keep open. Their memory is a
/// part of the core's base memory.
const MIN_OPEN_FILES: usize = 32;
/// The number of shards of a cluster, unless it is configured.
const USUAL_SHARDS: usize = 64;
/// The greatest value of `edge.label_sets.limit`.
const MAX_GROUPS: usize = 1_000_000_000;
/// The greatest number of points that one query may have, as in Prometheus.
const MAX_POINTS: usize = 50_000_000;
/// The least number of queries of rules that run at the same time.
const MIN_RULE_SLOTS: usize = 4;

/// The limits of a node's memory, and of the threads that need much of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budgets {
    /// The memory that the node may use in total, from the setting `memory`.
    pub total_bytes: usize,
    /// The limit below which the memory in use stays, not counting that of queries.
    pub hard_limit_bytes: usize,
    /// The memory in use above which requests are rejected.
    pub soft_limit_bytes: usize,
    pub queries_bytes: usize,
    /// The memory budget of the search for incidents. A core needs it only for the tenants that it
    /// evaluates, so it has no share in the pool from which the other budgets come.
    pub incidents_bytes: usize,
    /// The budget for the catalogue, which describes all stored data. Nothing can be evicted from
    /// it, so an alert fires above this size.
    pub catalogue_bytes: usize,
    /// The budget for the edge's table of groups, their open windows, and the totals that
    /// Prometheus scrapes.
    pub groups_bytes: usize,
    /// The maximum number of groups in the edge's table.
    pub groups: usize,
    /// The budget for the fingerprints by which the edge recognises retries.
    pub dedup_bytes: usize,
    /// The budget for the edge's hashes of the series whose labels the shards already have.
    pub known_series_bytes: usize,
    /// The budget for the decisions of tail sampling, and for the index of the spans that wait.
    pub sampling_bytes: usize,
    /// The budget for the bodies of requests. They come and go within milliseconds, so they have no
    /// share of the pool, and are admitted only below the soft limit.
    pub bodies_bytes: usize,
    /// The budget for the data that clients may send before the edge reads it (flow control).
    pub flow_control_bytes: usize,
    /// The budget for the requests of other nodes on a core's link. They are short-lived, but are
    /// also read above the soft limit, so the budget comes from the space between the two limits.
    pub link_bytes: usize,
    /// The budget for the heads of all shards together.
    pub head_bytes: usize,
    pub index_cache_bytes: usize,
    /// The budget for the shards' hashes of the series that are in their indexes.
    pub active_series_bytes: usize,
    /// The size of RocksDB's block cache.
    pub block_cache_bytes: usize,
    /// The budget for RocksDB's memtables.
    pub write_buffer_bytes: usize,
    /// The number of files that the database of each shard keeps open.
    pub open_files_per_shard: usize,
    /// The number of shards that encode rows at the same time.
    pub shard_writers: usize,
    /// The number of RocksDB's threads for flushes.
    pub flush_threads: usize,
    /// The number of RocksDB's threads for compactions.
    pub compaction_threads: usize,
}

impl Budgets {
    pub fn new(config: &Config, role: Role, machine: Machine) -> Self {
        let total_bytes = config.memory.bytes(role, machine);
        // An edge with a local copy divides its memory as a core does.
        let has_copy = role == Role::Edge && config.local_copy.is_on();
        let has_store = role == Role::Core || has_copy;
        let by_role = |core: usize, edge: usize| if has_store { core } else { edge };
        let queries = overridden(config.query.memory, total_bytes / 4).min(total_bytes / 2);
        let queries_bytes = by_role(queries, 0);
        let hard_limit_bytes = total_bytes - queries_bytes;
        let flush_bytes = (hard_limit_bytes / 8).max(256 * MIB).min(hard_limit_bytes / 4);
        let soft_limit_bytes = hard_limit_bytes - flush_bytes;
        let base = if has_copy {
            EDGE_BASE_BYTES + COPY_BASE_BYTES
        } else {
            by_role(CORE_BASE_BYTES, EDGE_BASE_BYTES)
        };
        let pool = soft_limit_bytes.saturating_sub(base).max(soft_limit_bytes / 4);

        let groups_bytes = by_role(pool / 4, pool / 2);
        let groups = match usize::try_from(config.edge.label_sets.limit) {
            Ok(0) | Err(_) => (groups_bytes / GROUP_BYTES).min(MAX_GROUPS),
            Ok(limit) => limit,
        };
        let max_connections = config.receivers.max_connections as usize;
        // A restart applies the log of the head again, so a larger head would delay it.
        let head = overridden(config.store.head_size, (pool / 12).clamp(8 * MIB, GIB));
        let head = head.min((pool / 4).max(8 * MIB));
        let store_cpus = by_role(machine.cpus, 0);
        let threads = |cpus_for_each: usize, bytes_for_each: usize| {
            (store_cpus / cpus_for_each).min(pool / bytes_for_each)
        };
        // The other half of the files is for connections and logs.
        let open_tables = (pool / 16 / OPEN_TABLE_BYTES).min(machine.open_files / 2);
        let shards = USUAL_SHARDS.max(config.store.shards as usize);
        Budgets {
            total_bytes,
            hard_limit_bytes,
            soft_limit_bytes,
            queries_bytes,
            incidents_bytes: (queries_bytes / 2).min(768 * MIB),
            catalogue_bytes: by_role(pool / 16, 0),
            groups_bytes,
            groups,
            dedup_bytes: by_role(pool / 32, pool / 16).clamp(8 * MIB, GIB),
            known_series_bytes: by_role(pool / 48, pool / 16),
            sampling_bytes: by_role(pool / 16, pool / 8).max(8 * MIB),
            bodies_bytes: (pool / 32)
                .clamp(128 * MIB, 512 * MIB)
                .max(2 * config.receivers.max_request_size.in_memory()),
            flow_control_bytes: (max_connections * MIN_FLOW_CONTROL_BYTES).max(64 * MIB),
            link_bytes: by_role((flush_bytes / 2).max(MIN_LINK_BYTES), 0),
            head_bytes: by_role(head, 0),
            index_cache_bytes: by_role((pool / 16).clamp(4 * MIB, GIB), 0),
            active_series_bytes: by_role(pool / 16, 0),
            // Beyond this size, the kernel's page cache holds the same blocks compressed.
            block_cache_bytes: by_role((pool / 8).clamp(8 * MIB, 4 * GIB), 0),
            write_buffer_bytes: by_role((pool / 32).clamp(8 * MIB, 256 * MIB), 0),
            open_files_per_shard: (open_tables / shards).clamp(MIN_OPEN_FILES, 512),
            shard_writers: threads(2, 512 * MIB).clamp(2, 8),
            flush_threads: threads(4, GIB).clamp(1, 4),
            compaction_threads: threads(2, GIB).clamp(1, 8),
        }
    }

    /// The number of points that one query may have.
    pub fn max_points(&self) -> usize {
        (self.queries_bytes / 2 / POINT_BYTES).min(MAX_POINTS)
    }

    /// The number of points that one query of a rule may have.
    pub fn max_rule_points(&self) -> usize {
        self.max_points() / MIN_RULE_SLOTS
    }

    /// The number of queries of rules that run at the same time: two for each thread, since one tenant
    /// may use only half of them, as far as the memory suffices for all.
    pub fn rule_slots(&self, threads: usize) -> usize {
        let fitting = self.queries_bytes / 2 / POINT_BYTES / self.max_rule_points().max(1);
        (2 * threads).min(fitting).max(MIN_RULE_SLOTS)
    }
}

/// The budgets of a core with 4 GiB and two CPUs, on whatever machine it runs.
impl Default for Budgets {
    fn default() -> Self {
        let config = Config { memory: Memory::Size(Size::gib(4)), ..Config::default() };
        let machine = Machine {
            memory_bytes: 4 << 30,
            cgroup_limit_bytes: None,
            cpus: 2,
            open_files: usize::MAX,
        };
        Budgets::new(&config, Role::Core, machine)
    }
}

/// The size of a budget: that of its setting, or `derived_bytes` if the setting is 0.
fn overridden(setting: Size, derived_bytes: usize) -> usize {
    if setting.get() == 0 { derived_bytes } else { setting.in_memory() }
}

#[cfg(test)]
#[path = "budgets_test.rs"]
mod tests;
