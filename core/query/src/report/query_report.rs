//! The report of a query, as the API and the log show it.

use std::collections::BTreeMap;

use serde::Serialize;
use ts_rs::TS;

use super::{Counts, Phase};

/// What a query has read, and where its time went. All times are in seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct QueryReport {
    pub seconds: f64,
    pub phases: BTreeMap<Phase, f64>,
    /// The sums of all reads, including the omitted ones.
    pub counts: Counts,
    /// The slowest reads, beginning with the slowest.
    pub reads: Vec<ReadReport>,
    /// The number of reads that are omitted from `reads`, which lists only the slowest.
    pub omitted_reads: usize,
}

/// The read of one selector.
#[derive(Clone, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub struct ReadReport {
    /// The selector, with the function and the aggregation that the store computes for it.
    pub selector: String,
    /// The number of the scan in the plan of a PromQL query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scan: Option<usize>,
    /// The tree of operators to which the selector was resolved, from its root down. A large tree
    /// ends with an operator called "…".
    pub operators: Vec<OperatorReport>,
    /// What span metrics were read from: "aggregates", "label sets", "aggregates and label sets" or
    /// "operation sums and label sets".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Why the span metrics were read from individual label sets instead of from aggregates alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The label that the query needs and the aggregates lack, if that is why label sets were read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    pub seconds: f64,
    /// The seconds that the read spent in each phase. The phases run concurrently, so their times
    /// may overlap.
    pub phases: BTreeMap<Phase, f64>,
    pub counts: Counts,
    /// The parts of this read that other cores performed. They are included in `counts`.
    pub other_cores: Vec<CoreReport>,
}

/// An operator of a read. Its children are the following operators that are one level deeper.
#[derive(Clone, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OperatorReport {
    pub depth: usize,
    pub text: String,
}

/// The work of another core for one read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CoreReport {
    /// The core's id, as in the cluster status.
    pub core: String,
    /// The time that the core has measured itself, which excludes the network.
    pub seconds: f64,
    pub rows: u64,
    pub bytes: u64,
}
