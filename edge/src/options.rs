//! The settings of an edge.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tributary_access::Access;
use tributary_otlp::Config;
use tributary_receivers::MemoryLimits;

use crate::delivery::copy_queue::CopyQueue;
use crate::input::pods::Pods;

#[derive(Clone, Debug)]
pub struct Options {
    /// The edge's folder on its disk.
    pub dir: String,
    /// How spans are counted, unless their tenant has its own span processing.
    pub config: Config,
    /// The tenants, with their limits and span processing.
    pub access: Arc<Access>,
    /// Time between a window's end and its flush.
    pub grace: Duration,
    /// Size of the journal, in bytes, above which requests are rejected until the outbox has taken
    /// older data.
    pub journal_limit_bytes: u64,
    /// Size of the outbox in bytes, which is never exceeded. While it is full, windows stay in the
    /// journal.
    pub outbox_limit_bytes: u64,
    /// Disk space that is set aside for the writes that free space on a full disk, in bytes. It
    /// has to hold several batches. With zero, the edge waits until others free space.
    pub reserve_bytes: u64,
    /// While this is set, an edge with a reserve treats its disk as full. A core sets it to keep
    /// the last free space for its shards.
    pub is_disk_full: Arc<AtomicBool>,
    /// Size of a segment of the journal and of the fingerprint log, in bytes. The journal enlarges
    /// its segments if there are many groups, since each segment defines them again.
    pub segment_bytes: u64,
    /// The approximate amount of window data for each shard that one flush takes, in bytes of
    /// memory. A larger backlog of windows is flushed in several parts.
    pub batch_bytes: usize,
    /// Memory for requests that wait for the journal, in bytes. Beyond it requests are rejected.
    pub queue_bytes: usize,
    /// Maximum number of groups. Beyond it, spans of new groups count in their tenant's overflow
    /// group.
    pub groups: usize,
    /// Maximum memory of the groups, in bytes. Beyond it, spans of new groups count in the overflow
    /// group too.
    pub group_bytes: usize,
    /// A group that received nothing for this long is removed from memory.
    pub group_idle: Duration,
    /// A request that is repeated within this time is not counted again. Only time in which the
    /// edge runs counts.
    pub dedup_window: Duration,
    /// Memory for the fingerprints of earlier requests, in bytes. Beyond it the oldest are removed
    /// early.
    pub dedup_bytes: usize,
    /// Memory for remembering the series whose labels the shards have already, in bytes. Their
    /// samples are sent without labels. Series beyond this limit are always sent with their labels.
    pub known_series_bytes: usize,
    pub memory_limits: MemoryLimits,
    /// The pods whose attributes are added to their spans, if the edge runs in Kubernetes.
    pub pods: Option<Arc<Pods>>,
    /// The queue for the edge's local copy, which also gets everything that is flushed. `None` if
    /// the edge keeps no local copy.
    pub copy_queue: Option<Arc<CopyQueue>>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            dir: "edge".into(),
            config: Config::default(),
            access: Arc::default(),
            grace: Duration::from_secs(6),
            journal_limit_bytes: 1 << 30,
            outbox_limit_bytes: 10 << 30,
            reserve_bytes: 0,
            is_disk_full: Arc::default(),
            segment_bytes: 8 << 20,
            batch_bytes: 8 << 20,
            queue_bytes: 64 << 20,
            groups: 1_000_000,
            group_bytes: 512 << 20,
            group_idle: Duration::from_secs(3600),
            dedup_window: Duration::from_secs(600),
            dedup_bytes: 64 << 20,
            known_series_bytes: 64 << 20,
            memory_limits: MemoryLimits::default(),
            pods: None,
            copy_queue: None,
        }
    }
}
