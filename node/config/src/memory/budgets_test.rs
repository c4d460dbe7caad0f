//! Tests of the budgets, and of their table in the guide.

use super::*;

const GUIDE: &str = include_str!("../../../../docs/guides/memory.md");

fn budgets(text: &str, role: Role, cpus: usize) -> Budgets {
    let config = Config::parse("test.yaml".as_ref(), text).expect(text);
    let machine =
        Machine { memory_bytes: 24 << 30, cgroup_limit_bytes: None, cpus, open_files: 1 << 19 };
    Budgets::new(&config, role, machine)
}

#[test]
fn a_node_with_all_caches_full_stays_below_its_soft_limit() {
    for (role, base_bytes) in [(Role::Core, CORE_BASE_BYTES), (Role::Edge, EDGE_BASE_BYTES)] {
        for mib in (9..24).flat_map(|power| [1_usize << power, 3 << (power - 1)]) {
            let limits = budgets(&format!("memory: {mib}MiB"), role, 64);
            let in_small_allocations = limits.head_bytes + limits.index_cache_bytes;
            let edge_bytes = limits.groups_bytes + limits.dedup_bytes + limits.sampling_bytes;
            let files_bytes =
                USUAL_SHARDS * (limits.open_files_per_shard - MIN_OPEN_FILES) * OPEN_TABLE_BYTES;
            let files_bytes = if role == Role::Core { files_bytes } else { 0 };
            let rocksdb_bytes = limits.block_cache_bytes + limits.write_buffer_bytes + files_bytes;
            let series_bytes = limits.known_series_bytes + limits.active_series_bytes;
            // On the smallest core, the minimums of other budgets take the catalogue's share.
            let catalogue_bytes = if mib > 512 { limits.catalogue_bytes } else { 0 };
            let store_bytes = rocksdb_bytes + series_bytes + catalogue_bytes;
            let full = base_bytes + 2 * in_small_allocations + edge_bytes + store_bytes;
            assert!(full <= limits.soft_limit_bytes, "{role:?} needs {full} bytes: {limits:?}");
            assert!(limits.soft_limit_bytes < limits.hard_limit_bytes);
            assert_eq!(limits.hard_limit_bytes + limits.queries_bytes, mib * MIB);
        }
    }
}

#[test]
fn from_six_gib_the_pools_of_the_link_fit_between_the_soft_and_the_hard_limit() {
    for gib in [6, 8, 24, 256] {
        let limits = budgets(&format!("memory: {gib}GiB"), Role::Core, 2);
        assert!(
            limits.soft_limit_bytes + limits.link_bytes <= limits.hard_limit_bytes,
            "{limits:?}"
        );
    }
    assert_eq!(budgets("memory: 512MiB", Role::Core, 2).link_bytes, MIN_LINK_BYTES);
}

#[test]
fn two_gib_hold_the_label_sets_of_a_large_company_during_a_rollout() {
    assert!(budgets("memory: 2GiB", Role::Core, 2).groups >= 2 * 250_000);
}

#[test]
fn the_default_on_24_gib_holds_ten_scrapes_of_three_million_series() {
    assert!(budgets("", Role::Core, 2).head_bytes >= 3_000_000 * 130);
}

#[test]
fn the_shards_leave_half_of_the_open_files_to_others() {
    let machine =
        Machine { memory_bytes: 24 << 30, cgroup_limit_bytes: None, cpus: 2, open_files: 8192 };
    assert_eq!(Budgets::new(&Config::default(), Role::Core, machine).open_files_per_shard, 64);
}

#[test]
fn memory_for_queries_is_taken_from_the_rest() {
    for (query_memory, hard_mib) in [("0", 3072), ("16MiB", 4080), ("2GiB", 2048), ("1TiB", 2048)] {
        let text = format!("{{ memory: 4GiB, query: {{ memory: {query_memory} }} }}");
        assert_eq!(budgets(&text, Role::Core, 2).hard_limit_bytes, hard_mib * MIB);
        assert_eq!(budgets(&text, Role::Edge, 2).hard_limit_bytes, 4 * GIB);
    }
}

#[test]
fn other_settings_override_their_budgets() {
    let text = "
memory: 128MiB
edge: { label_sets: { limit: 5 } }
store: { head_size: 16KiB }
receivers: { max_request_size: 1GiB, max_connections: 4096 }
";
    let limits = budgets(text, Role::Core, 2);
    assert_eq!((limits.groups, limits.head_bytes), (5, 16 << 10));
    assert_eq!((limits.bodies_bytes, limits.flow_control_bytes), (2 * GIB, 256 * MIB));
    let large = budgets("{ memory: 2GiB, store: { head_size: 2GiB } }", Role::Core, 2);
    assert_eq!(large.head_bytes, 272 * MIB, "the head must fit below the soft limit");
}

/// The last columns of the guide's table are examples, which this test computes.
#[test]
fn the_guide_has_the_budgets_of_its_examples() {
    let examples = [
        budgets("memory: 2GiB", Role::Core, 2),
        budgets("memory: 8GiB", Role::Core, 4),
        budgets("memory: 24GiB", Role::Core, 8),
        budgets("memory: 2GiB", Role::Edge, 2),
    ];
    let mut expected = String::new();
    let mut rows = 0;
    for line in GUIDE.lines() {
        let cells: Vec<_> = line.split(" | ").collect();
        let name = cells[0].trim_start_matches("| ");
        let values: Option<Vec<_>> = examples.iter().map(|limits| cell(name, limits)).collect();
        if let Some(values) = values {
            expected += &format!("| {name} | {} | {} |\n", cells[1], values.join(" | "));
            rows += 1;
        } else {
            expected += &format!("{line}\n");
        }
    }
    assert_eq!(rows, 21);
    expect_test::expect_file!["../../../../docs/guides/memory.md"].assert_eq(&expected);
}

#[test]
fn rules_get_two_slots_for_each_thread_as_far_as_the_memory_suffices() {
    let with_queries = |gib: usize| Budgets { queries_bytes: gib << 30, ..Budgets::default() };
    assert_eq!([2, 64].map(|threads| with_queries(1).rule_slots(threads)), [4, 4]);
    assert_eq!([2, 16].map(|threads| with_queries(32).rule_slots(threads)), [4, 32]);
}

/// The cell of the guide's table for one budget, or `None` if no budget has this name.
fn cell(name: &str, limits: &Budgets) -> Option<String> {
    let size =
        |bytes: usize| if bytes == 0 { "–".into() } else { format!("{} MiB", bytes / MIB) };
    let threads =
        |count: usize| if limits.head_bytes == 0 { "–".into() } else { count.to_string() };
    Some(match name {
        "Queries" => size(limits.queries_bytes),
        "Search for incidents" => size(limits.incidents_bytes),
        "Hard limit" => size(limits.hard_limit_bytes),
        "Soft limit" => size(limits.soft_limit_bytes),
        "Label sets" => size(limits.groups_bytes),
        "Number of label sets" => format!("{:.1} million", limits.groups as f64 / 1e6),
        "Hashes of requests" => size(limits.dedup_bytes),
        "Series that the edge knows" => size(limits.known_series_bytes),
        "Catalogue" => size(limits.catalogue_bytes),
        "Series that the shards know" => size(limits.active_series_bytes),
        "Tail sampling" => size(limits.sampling_bytes),
        "Request bodies" => size(limits.bodies_bytes),
        "Requests of other nodes" => size(limits.link_bytes),
        "Head" => size(limits.head_bytes),
        "Index cache" => size(limits.index_cache_bytes),
        "RocksDB's block cache" => size(limits.block_cache_bytes),
        "RocksDB's write buffers" => size(limits.write_buffer_bytes),
        "Open files of each shard" => threads(limits.open_files_per_shard),
        "Shards that write at once" => threads(limits.shard_writers),
        "RocksDB's flush threads" => threads(limits.flush_threads),
        "RocksDB's compaction threads" => threads(limits.compaction_threads),
        _ => return None,
    })
}
