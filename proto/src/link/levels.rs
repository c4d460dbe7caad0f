//! Format levels, which let builds of two releases work in one cluster.
//!
//! A new command, encoding or request gets the next level, and is used only once the cluster has
//! that level. An edge of an older release goes on at its own newest level (decision 0096).

use std::fmt;

use crate::generated::link::v1::Levels;

/// The error for a node whose build cannot read the format level of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnfitBuild {
    #[error(
        "the build of {node} is too old: it reads {levels}, and the cluster uses level {level}: run the release that the cores of the cluster run"
    )]
    TooOld { node: String, levels: Levels, level: u32 },
    #[error(
        "the build of {node} is too new: it reads {levels}, and the cluster uses level {level}: upgrade by one release at a time, each with 'tributary ctl upgrade finish'"
    )]
    TooNew { node: String, levels: Levels, level: u32 },
}

impl Levels {
    /// The levels of this build. The oldest one stays at 1, so that every backup can be restored.
    pub const SUPPORTED: Levels = Levels { oldest: 1, newest: 3 };
    /// The levels of the local copy of an edge. They stay behind for twelve months, since an edge
    /// can be rolled back at any time (decision 0096).
    pub const OF_LOCAL_COPIES: Levels = Levels { oldest: 1, newest: 2 };
    /// From this format level on, an edge sends its bundles of messages in the packed encoding, and
    /// compresses them across requests.
    pub const COMPRESSED_LINK: u32 = 2;
    /// From this format level on, an edge reports its feed (the tenants and label values that it
    /// has sent lately), and the cluster metadata stores it.
    pub const FEEDS: u32 = 2;
    /// From this format level on, the cores log deletes of series, and pass these and the rules to
    /// the edges that keep a local copy of their data.
    pub const LOCAL_COPIES: u32 = 2;
    /// From this format level on, edges have scopes that limit what they may send, and the deletion
    /// of a tenant erases its counters.
    pub const SCOPES: u32 = 2;
    /// From this format level on, a counter that is read from rollups keeps its value until the
    /// next rollup, on all cores.
    pub const FILLED_ROLLUPS: u32 = 2;
    /// From this format level on, all cores support the reads by which a query adds up groups with
    /// equal labels into one series (decision 0118).
    pub const EQUAL_LABELS: u32 = 2;
    /// From this format level on, all cores can compute the sums for several ranges of a query in
    /// one read.
    pub const SHARED_RANGES: u32 = 2;
    /// From this format level on, compaction writes operation sums: each day's label sets added up
    /// without the version (decision 0117).
    pub const OPERATION_SUMS: u32 = 2;
    /// From this level on, tenants have views of their span metrics, and more span processing.
    pub const METRIC_VIEWS: u32 = 2;
    /// From this level on, API keys can have the scope `rules`, and rule files can have several
    /// documents and Kubernetes resources.
    pub const RULES_OF_TEAMS: u32 = 2;
    /// From this level on, the store keeps the counts of aggregates by the minute (decision 0136).
    pub const MINUTE_COUNTS: u32 = 3;
    /// From this level on, each core evaluates the rules of some tenants, and an operator can raise
    /// the budgets of a tenant's rules (decisions 0137 and 0138).
    pub const SHARED_EVALUATION: u32 = 3;
    /// From this level on, a backfill replaces recorded samples without a delete (decision 0141).
    pub const CORRECTIONS: u32 = 3;
    /// From this level on, nothing waits for a dead edge whose traffic other edges have taken over
    /// (decision 0142).
    pub const HANDOVERS: u32 = 3;
    /// From this level on, the tenant registry says whose sampling weights are limited by default,
    /// and whose are being ignored (decision 0144).
    pub const LIMITED_WEIGHTS: u32 = 3;
    /// From this level on, shards store the periods of late data, rules keep their earlier versions,
    /// and all late data is healed (decision 0145).
    pub const LATE_PERIODS: u32 = 3;
    /// From this level on, the Kafka sources of an edge have a watermark of their own (decision 0146).
    pub const SOURCE_WATERMARKS: u32 = 3;

    /// The level at which an edge with these levels and a cluster of `level` talk to each other.
    pub fn edge_level_in(self, level: u32) -> u32 {
        level.min(self.newest).max(Self::SUPPORTED.oldest)
    }

    /// Checks that a node with these levels can work in a cluster of `level`.
    pub fn check(self, node: impl fmt::Display, level: u32) -> Result<(), UnfitBuild> {
        if level > self.newest {
            Err(UnfitBuild::TooOld { node: node.to_string(), levels: self, level })
        } else if level < self.oldest {
            Err(UnfitBuild::TooNew { node: node.to_string(), levels: self, level })
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "format level {}", self.newest)
        } else {
            write!(f, "format levels {} to {}", self.oldest, self.newest)
        }
    }
}
