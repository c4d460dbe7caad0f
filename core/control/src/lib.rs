//! The control plane of a cluster: what operators and other nodes can ask of any core.
//!
//! ```text
//! gRPC handler, or the simulator ──▶ service: checks the request ──▶ command in the cluster metadata
//! ```
//!
//! A service checks what needs the clock, the cluster's status or a signature. A condition that two
//! concurrent requests could break, such as the last use of a token, is checked again when the
//! command is applied.
//!
//! [`Control`] has the services of one core. [`CoreService`] hands them the requests that arrive
//! over the link, and passes those for replicas on to the crate `raft`.

mod api_keys;
mod audit;
mod ca_rotation;
mod cardinality;
mod control;
mod core_registry;
mod core_service;
mod disk;
mod edges;
mod error;
mod ha_pairs;
mod registrations;
mod registry_change;
mod retention;
mod settings;
mod shard_repairs;
mod status;
mod survivors;
mod templates;
mod tenants;
mod tokens;
mod upgrades;
mod usage;

pub use api_keys::ApiKeys;
pub use ca_rotation::CaRotation;
pub use cardinality::Cardinality;
pub use control::Control;
pub use core_registry::CoreRegistry;
pub use core_service::CoreService;
pub use disk::{DiskMonitor, DiskSpace};
pub use edges::{DuplicateFinder, EdgeRegistry, RelayService, source_changes};
pub use error::ControlError;
pub use ha_pairs::HaPairs;
pub use registrations::Registrations;
pub use retention::{RetentionTask, cutoffs};
pub use settings::ClusterSettings;
pub use shard_repairs::ShardRepairs;
pub use status::{BackupProblem, ClusterStatus};
pub use templates::{TemplateLearner, Templates};
pub use tenants::Tenants;
pub use tokens::Tokens;
pub use upgrades::{UpgradeWait, Upgrades};
pub use usage::UsageService;

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[
    status::metrics::SPECS,
    edges::relay::SPECS,
    edges::duplicates::SPECS,
    cardinality::metrics::SPECS,
    templates::SPECS,
    disk::monitor::SPECS,
];
