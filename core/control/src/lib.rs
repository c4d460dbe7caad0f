//! The control plane of a cluster: what operators and joining nodes can ask of any core.
//!
//! ```text
//! gRPC handler, or the simulator ──▶ service: checks the request ──▶ command in the cluster metadata
//! ```
//!
//! A service checks what needs the clock, the cluster's status or a signature. A condition that two concurrent requests could
//! break, such as the last use of a token, is checked again when the command is applied.

mod api_keys;
mod edge_registry;
mod error;
mod ha_pairs;
mod registrations;
mod registry_change;
mod retention;
mod settings;
mod tenants;
mod tokens;
mod upgrades;

use std::sync::Arc;

use tributary_link::pki::CertificateAuthority;
use tributary_raft::Cluster;
use tributary_rules::Rules;

pub use api_keys::ApiKeys;
pub use edge_registry::EdgeRegistry;
pub use error::ControlError;
pub use ha_pairs::{ElectionError, HaPairs};
pub use registrations::Registrations;
pub use retention::RetentionTask;
pub use settings::ClusterSettings;
pub use tenants::Tenants;
pub use tokens::Tokens;
pub use upgrades::{UpgradeWait, Upgrades};

/// The services of one core.
pub struct Control {
    pub tenants: Tenants,
    pub api_keys: ApiKeys,
    pub tokens: Tokens,
    pub registrations: Registrations,
    pub edges: EdgeRegistry,
    pub upgrades: Upgrades,
    pub settings: ClusterSettings,
}

impl Control {
    /// A core without a CA issues no certificates.
    pub fn new(cluster: Cluster, rules: Arc<Rules>, ca: Option<CertificateAuthority>) -> Self {
        Control {
            tenants: Tenants { cluster: cluster.clone(), rules },
            api_keys: ApiKeys { cluster: cluster.clone() },
            tokens: Tokens { cluster: cluster.clone() },
            registrations: Registrations::new(cluster.clone(), ca),
            edges: EdgeRegistry::of(cluster.clone()),
            upgrades: Upgrades { cluster: cluster.clone() },
            settings: ClusterSettings { cluster },
        }
    }
}
