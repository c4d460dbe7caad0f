//! Recording rules, alerts and SLOs. One core evaluates those of a tenant, each timestamp once.
//!
//! ```text
//! rule files, SLOs ─▶ catalogue ─▶ for each rule group and timestamp:
//!                                  wait for the data ▸ evaluate ▸ write samples ▸ save the state ▸ notify
//!                                                                      │               │
//!                                                                   shards     the cluster metadata ─▶ API of each core
//! ```
//!
//! The state of a rule group is saved after its samples, and notifications follow the state. So a
//! new evaluator continues from the saved state: it may write some samples again, which changes
//! nothing, and it skips none.
//!
//! The modules are layers, and each imports only from those below it:
//!
//! ```text
//! evaluator      the assignment of tenants, the tasks of rule groups and incidents, backfills,
//!                notifications, remote write
//! cluster        what any core knows and changes: files, the catalogue, saved states, incidents
//! slo            objectives, their rules and their budgets
//! unit_test      the tests that people write for promtool
//! evaluation     what one timestamp does to a rule group
//! definition     rule files
//! template       Go templates with the functions of Prometheus
//! ```

mod cluster;
mod definition;
mod duration;
mod evaluation;
mod evaluator;
mod shortened;
pub mod slo;
mod template;
pub mod unit_test;

pub use cluster::alertmanager_target::{AlertmanagerClient, AlertmanagerTarget};
pub use cluster::backfill::{Backfill, Outages, RuleFilter};
pub use cluster::handovers::TenantHandovers;
pub use cluster::health::RulesHealth;
pub use cluster::remote_write_target::{RemoteWriteClient, RemoteWriteTarget};
pub use cluster::rule_file::BUILT_IN;
pub use cluster::scheduled_group::ScheduledGroup;
pub use cluster::takeover::Takeover;
pub use cluster::teams::Author;
pub use cluster::{FileChange, GroupStatus, Options, Rules, RulesError};
pub use definition::{Alerting, InvalidFile, Rule, RuleGroup, RulerGroup, YamlError, parse_file};
pub use duration::{DurationError, format_duration, parse_duration};
pub use evaluation::{Alert, AlertPhase, Gap, GroupState, RuleState, WrapQuery};
pub use evaluator::{Alertmanagers, EvaluatorService, RuleMetrics, Standby};
pub use template::{ExpansionError, External, InvalidTemplate, Template};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[
    RuleMetrics::SPECS,
    evaluator::alertmanagers::NotificationMetrics::SPECS,
    evaluator::metrics::SPECS,
    evaluator::remote_write::metrics::TargetMetrics::SPECS,
    evaluator::remote_write::metrics::SPECS,
];
