//! The section `ha_pairs` of a tenant's file: the labels by which Prometheus servers that write the
//! same series are recognised.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct HaLabels {
    /// The label that has the same value on all servers of a pair.
    pub cluster_label: String,
    /// The label that tells them apart. It is not stored.
    pub replica_label: String,
}

/// The defaults are the labels that Mimir reads.
impl Default for HaLabels {
    fn default() -> Self {
        HaLabels { cluster_label: "cluster".into(), replica_label: "__replica__".into() }
    }
}
