//! Converts the configuration into the options of the edge, the receivers, the store and the
//! retention task.

use std::sync::Arc;

use futures::future::BoxFuture;
use tributary_access::Access;
use tributary_config::{Budgets, Config, Edge, Receivers, Store};
use tributary_disk::real;
use tributary_identity::{IdentityOptions, Role};
use tributary_link::CongestionControl;
use tributary_memory as memory;
use tributary_model::codec::Writer;
use tributary_model::{Labels, Layout, Tenant};
use tributary_otlp::{Config as CountingConfig, ConfigVersion};
use tributary_proto::link::Levels;
use tributary_query::MemoryCheck;
use tributary_raft::CoreOptions;
use tributary_reader::Accounting;
use tributary_receivers::serving::{Limits, Timeouts};
use tributary_receivers::{MemoryLimits, serving as receivers};
use tributary_wal::streams;
use xxhash_rust::xxh3::xxh3_64;

/// Minimum number of segments of a journal. Small journals have smaller segments.
const MIN_SEGMENTS: u64 = 4;

/// The options of an edge whose files are in the folder `dir`. `labels` are added to the configured
/// external labels, and win over them.
pub(crate) fn edge(
    edge: &Edge,
    budgets: &Budgets,
    dir: &str,
    labels: &Labels,
) -> tributary_edge::Options {
    let usual = tributary_edge::Options::default();
    tributary_edge::Options {
        dir: dir.to_owned(),
        config: counting(edge, labels),
        grace: edge.grace.get(),
        journal_limit_bytes: edge.journal.max_size.get(),
        outbox_limit_bytes: edge.outbox.max_size.get(),
        // Only whole segments can be deleted, so a small journal needs smaller ones.
        segment_bytes: usual.segment_bytes.min(edge.journal.max_size.get() / MIN_SEGMENTS),
        groups: budgets.groups,
        group_bytes: budgets.groups_bytes,
        group_idle: edge.label_sets.idle.get(),
        dedup_window: edge.dedup.window.get(),
        dedup_bytes: budgets.dedup_bytes,
        known_series_bytes: budgets.known_series_bytes,
        memory_limits: MemoryLimits {
            soft_bytes: budgets.soft_limit_bytes,
            hard_bytes: budgets.hard_limit_bytes,
            used_bytes: Arc::new(memory::used_without_queries_bytes),
        },
        ..usual
    }
}

pub(crate) fn disk(budgets: &Budgets) -> real::Options {
    real::Options {
        cache_bytes: budgets.block_cache_bytes,
        write_buffer_bytes: budgets.write_buffer_bytes,
        open_files: budgets.open_files_per_shard as i32,
        flush_threads: budgets.flush_threads as i32,
        compaction_threads: budgets.compaction_threads as i32,
        wrap_read: memory::count_read,
        check_read: check_query_memory,
        ..real::Options::default()
    }
}

/// The span processing configuration, which decides how spans are counted.
fn counting(edge: &Edge, labels: &Labels) -> CountingConfig {
    let configured = edge.external_labels.iter().map(|(n, v)| (n.as_str(), v.as_str()));
    let mut rules = CountingConfig {
        version: ConfigVersion(0),
        layout: layout(edge),
        dimensions: edge.dimensions.clone(),
        external: Labels::from_pairs(configured.chain(labels.iter())),
        max_span_age: edge.max_span_age.get(),
        max_span_ahead: edge.max_span_ahead.get(),
        exemplars: edge.exemplars,
        ..CountingConfig::default()
    };
    rules.version = version(&rules);
    rules
}

fn layout(edge: &Edge) -> Layout {
    Layout::new(edge.window.to_millis(), edge.histogram.bounds_ns())
        .expect("checked: bounds ascend")
}

/// Compares the memory of the query that is being polled with its budget.
pub(crate) fn check_query_memory(more_bytes: usize) -> Result<(), String> {
    memory::check_query(more_bytes).map_err(|error| error.to_string())
}

/// The options of a core as a member of its cluster. `usual_shards` is the number of shards of a
/// new cluster, unless the file has one.
pub(crate) fn core(config: &Config, usual_shards: u16) -> CoreOptions {
    CoreOptions {
        zone: config.link.zone.clone(),
        address: config.link.advertise_address.clone(),
        peers: config.link.cores.clone(),
        shards: if config.store.shards == 0 { usual_shards } else { config.store.shards as u16 },
        settings: config.settings(),
        levels: Levels::SUPPORTED,
        copy_bytes_per_second: config.store.copy_rate.get(),
        ..CoreOptions::default()
    }
}

pub(crate) fn identity(role: Role, config: &Config) -> IdentityOptions {
    IdentityOptions {
        role,
        hosts: config.listen.hosts.clone(),
        ip: config.listen.resolve("", 0).and_then(|address| address.ip),
        congestion_control: CongestionControl::Bbr,
    }
}

pub(crate) fn backup(backup: &tributary_config::Backup) -> tributary_backup::Options {
    tributary_backup::Options {
        every: backup.interval.get(),
        point_in_time: backup.point_in_time.get(),
        daily: backup.daily.get(),
    }
}

pub(crate) fn series(
    config: &Config,
    budgets: &Budgets,
    access: Arc<Access>,
) -> tributary_reader::Options {
    // With the default bounds, those of the edges apply: they may have been set only there.
    let histogram = &config.edge.histogram;
    let bounds_ns = (*histogram != Default::default()).then(|| histogram.bounds_ns());
    tributary_reader::Options {
        naming: config.span_metric_names.naming(),
        bounds_ns,
        max_points: budgets.max_points(),
        memory: MemoryCheck::new(check_query_memory),
        parallel_tasks: config.query.thread_count(),
        accounting: Some(Arc::new(QueryAccounting(access))),
        ..tributary_reader::Options::default()
    }
}

/// Counts the memory and the CPU time of queries in this process's allocator and tenant accounts.
struct QueryAccounting(Arc<Access>);

impl Accounting for QueryAccounting {
    fn count_task(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(memory::CountedQuery::new(task))
    }

    fn charge(&self, tenant: &Tenant) {
        memory::charge_query(|| self.0.account(tenant).cpu.clone());
    }
}

/// Opens the bucket of the Parquet export, if one is configured.
pub(crate) fn parquet_export(
    export: &tributary_config::ParquetExport,
) -> anyhow::Result<Option<tributary_parquet::Options>> {
    if export.url.is_empty() {
        return Ok(None);
    }
    let url: tributary_bucket::BucketUrl = export.url.parse().map_err(anyhow::Error::msg)?;
    let credentials =
        (!export.credentials_file.is_empty()).then(|| export.credentials_file.as_ref());
    Ok(Some(tributary_parquet::Options {
        bucket: url.open(credentials)?,
        is_folder: export.url.starts_with("file:"),
        every: export.interval.get(),
    }))
}

/// The options of the store. The number of shards is not set here, since a store has that of its
/// cluster.
pub(crate) fn store(store: &Store, budgets: &Budgets) -> tributary_store::Options {
    let usual = tributary_store::Options::default();
    let max_bytes = store.max_log_size.get();
    // Only whole segments can be deleted, so a small log needs smaller ones.
    let segment_bytes = usual.log.segment_bytes.min(max_bytes / streams::MIN_SEGMENTS);
    tributary_store::Options {
        head_bytes: budgets.head_bytes,
        index_cache_bytes: budgets.index_cache_bytes,
        active_series_bytes: budgets.active_series_bytes,
        writers: budgets.shard_writers,
        log: streams::Options { segment_bytes, max_bytes, ..usual.log },
        ..usual
    }
}

pub(crate) fn receivers(receivers: &Receivers, budgets: &Budgets) -> receivers::Options {
    let usual = receivers::Options::default();
    let cors = (!receivers.cors.allowed_origins.is_empty()).then(|| receivers::Cors {
        allowed_origins: receivers.cors.allowed_origins.clone(),
        allowed_headers: receivers.cors.allowed_headers.clone(),
        max_age: Some(receivers.cors.max_age.get()),
    });
    receivers::Options {
        keys: usual.keys,
        hosts: usual.hosts,
        tls: usual.tls,
        limits: Limits {
            request_bytes: receivers.max_request_size.in_memory(),
            max_buffered_bytes: budgets.bodies_bytes,
            flow_control_bytes: budgets.flow_control_bytes,
            connections: usize::try_from(receivers.max_connections).unwrap_or(usize::MAX),
            ..usual.limits
        },
        timeouts: Timeouts {
            read: receivers.read_timeout.get(),
            idle: receivers.idle_timeout.get(),
            age: receivers.max_connection_age.get(),
            ..usual.timeouts
        },
        cors,
    }
}

/// A hash of the span processing configuration, so that it has the same version in every edge and
/// after every restart.
fn version(rules: &CountingConfig) -> ConfigVersion {
    let mut w = Writer::new();
    rules.layout.encode(&mut w);
    for name in &rules.dimensions {
        w.str(name);
    }
    // An empty name marks the end of the dimensions, since no attribute has an empty name.
    w.str("");
    rules.external.encode(&mut w);
    for limit in [rules.max_span_age, rules.max_span_ahead] {
        w.varint(limit.as_millis() as u64);
    }
    ConfigVersion(xxh3_64(&w.into_bytes()))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tributary_config::Config;
    use tributary_time::Millis;

    use super::*;

    fn parsed(text: &str) -> Config {
        Config::parse(Path::new("test.yaml"), text).expect(text)
    }

    #[test]
    fn defaults_are_those_of_the_walker() {
        let rules = edge(&Edge::default(), &Budgets::default(), "edge", &Labels::default()).config;
        let version = rules.version;
        assert_eq!(rules, CountingConfig { version, ..CountingConfig::default() });
    }

    #[test]
    fn options_have_the_configured_values() {
        let config = parsed(
            "
edge:
  window: 5s
  grace: 1s
  histogram: { bounds: [1ms, 1s] }
  dimensions: [http.route]
  external_labels: { region: here, zone: a }
  max_span_age: 1h
  max_span_ahead: 0s
  exemplars: false
  journal: { max_size: 16MiB }
  label_sets: { idle: 1m }
  dedup: { window: 2m }
receivers:
  max_request_size: 1MiB
  max_connections: 7
  read_timeout: 1s
  idle_timeout: 3s
  max_connection_age: 4s
  cors: { allowed_origins: ['https://*.example.com'] }
",
        );
        let region = Labels::from_pairs([("region", "there")]);
        let budgets = Budgets {
            soft_limit_bytes: 100 << 20,
            groups: 5,
            dedup_bytes: 8 << 20,
            bodies_bytes: 2 << 20,
            flow_control_bytes: 32 << 20,
            ..Budgets::default()
        };
        let edge = edge(&config.edge, &budgets, "edges/x", &region);
        assert_eq!((edge.dir.as_str(), edge.grace.as_secs()), ("edges/x", 1));
        assert_eq!((edge.journal_limit_bytes, edge.segment_bytes), (16 << 20, 4 << 20));
        let rules = edge.config;
        assert_eq!(rules.layout.window_width(), Millis::from_secs(5));
        assert_eq!(rules.layout.bounds_ns(), [1_000_000, 1_000_000_000]);
        assert_eq!(rules.dimensions, ["http.route"]);
        assert_eq!(rules.external, Labels::from_pairs([("region", "there"), ("zone", "a")]));
        assert_eq!((rules.max_span_age.as_secs(), rules.max_span_ahead.as_secs()), (3600, 0));
        assert!(!rules.exemplars);
        let options = receivers(&config.receivers, &budgets);
        let limits = options.limits;
        let timeouts = options.timeouts;
        assert_eq!((limits.request_bytes, limits.max_buffered_bytes), (1 << 20, 2 << 20));
        assert_eq!(limits.flow_control_bytes, 32 << 20);
        assert_eq!(timeouts.read.as_secs(), 1);
        assert_eq!((timeouts.idle.as_secs(), timeouts.age.as_secs()), (3, 4));
        assert_eq!(limits.connections, 7);
        let cors = options.cors.expect("configured");
        assert_eq!(cors.allowed_origins, ["https://*.example.com"]);
        assert_eq!((edge.groups, edge.group_idle.as_secs()), (5, 60));
        assert_eq!((edge.dedup_window.as_secs(), edge.dedup_bytes), (120, 8 << 20));
        assert_eq!(edge.memory_limits.soft_bytes, 100 << 20);
    }

    #[test]
    fn version_changes_with_the_rules() {
        let version = |text: &str| counting(&parsed(text).edge, &Labels::default()).version;
        let usual = version("{}");
        assert_eq!(
            usual,
            version("edge: { window: 10000ms, grace: 1s, journal: { max_size: 2GiB } }")
        );
        for text in [
            "edge: { window: 5s }",
            "edge: { histogram: { bounds: [1ms] } }",
            "edge: { histogram: { bounds: [8ms] } }",
            "edge: { dimensions: [a] }",
            "edge: { dimensions: [a, b] }",
            "edge: { external_labels: { a: b } }",
            "edge: { max_span_age: 1h }",
            "edge: { max_span_ahead: 1h }",
        ] {
            assert_ne!(usual, version(text), "{text}");
        }
    }

    #[test]
    fn a_log_of_any_size_that_is_accepted_can_be_opened() {
        for size in ["1GiB", "1100MiB", "4GiB", "1TiB"] {
            let text = format!("store: {{ max_log_size: {size} }}");
            let config = parsed(&text);
            let log = store(&config.store, &Budgets::default()).log;
            assert!(
                log.max_bytes / log.segment_bytes >= tributary_wal::streams::MIN_SEGMENTS,
                "{size}"
            );
            assert!(log.segment_bytes >= 16 << 20, "{size}: a commit has to fit in a segment");
        }
    }
}
