//! The options of all parts of a core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tributary_raft::CoreOptions;
use tributary_rules::Standby;

#[derive(Default)]
pub struct Options {
    /// The options of the core as a member of its cluster. The core's identity adds its name, its
    /// public key, and the settings from its join token. A core without a link applies the settings
    /// at each start, and any other only when it bootstraps a cluster.
    pub member: CoreOptions,
    /// The settings that the core's configuration names. The status warns where they differ from
    /// those of the cluster.
    pub configured_settings: BTreeMap<String, u64>,
    pub store: tributary_store::Options,
    /// The time in which the scrubber reads all data once. With zero, it runs only on request.
    pub scrub_every: Duration,
    /// How long a core keeps serving after its drain has begun, so that load balancers can move its
    /// clients.
    pub drain_delay: Duration,
    /// The built-in edge, which receives the core's own metrics and the data that is sent to it
    /// directly.
    pub edge: tributary_edge::Options,
    pub series: tributary_reader::Options,
    pub rules: tributary_rules::Options,
    /// The alerts for which a local copy has sent notifications. This state outlives the core, so
    /// that a webhook learns of the end of each alert even if the copy is deleted.
    pub standby: Arc<Mutex<Standby>>,
    pub backup: tributary_backup::Options,
    /// The Parquet export, if there is one.
    pub table: Option<tributary_parquet::Options>,
}
