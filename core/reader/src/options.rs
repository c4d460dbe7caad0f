//! The settings of a reader, and those of one query.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tributary_model::Naming;
use tributary_proto::EdgeId;
use tributary_query::MemoryCheck;

use crate::limits::{Accounting, Limits};

#[derive(Clone)]
pub struct Options {
    /// The view of the cluster's configuration, which Tributary's own analyses always have.
    pub naming: Naming,
    /// The bucket bounds of tenants whose file has none. With `None`, they have those with which
    /// their edges send.
    pub bounds_ns: Option<Vec<u64>>,
    /// How long a group's series continue after its last delta.
    pub idle: Duration,
    /// The maximum number of points in the result of one read. Larger reads are rejected.
    pub max_points: usize,
    /// The check that ends a read if its query has too much memory.
    pub memory: MemoryCheck,
    /// The most tasks on which one aggregation runs.
    pub parallel_tasks: usize,
    /// An aggregation that takes longer is shared with the other cores. With zero, each one is.
    pub heavy_after: Duration,
    /// `None` in a process that does not count what its queries use, such as the simulator.
    pub accounting: Option<Arc<dyn Accounting>>,
}

/// What one query wants of its reads.
#[derive(Clone, Debug, Default)]
pub struct QueryOptions {
    pub history: History,
    /// Further edges for whose data the query does not wait.
    pub not_awaited: BTreeSet<EdgeId>,
    /// Whether a shard that is damaged or may be lagging causes an error instead of a warning.
    pub needs_all_shards: bool,
    /// A limit in place of [`Options::max_points`].
    pub max_points: Option<usize>,
}

/// What span metrics are made of in a tenant that has a cutover (decision 0120).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum History {
    /// The series of the old system up to each service's cutover, and the spans after it.
    #[default]
    WithOldSeries,
    /// All spans, and nothing that another system has computed. The rules of SLOs and the search
    /// for incidents need this, because old series have coarse buckets.
    OnlySpans,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            naming: Naming::default(),
            bounds_ns: None,
            idle: Duration::from_secs(3600),
            max_points: 50_000_000,
            memory: MemoryCheck::default(),
            parallel_tasks: 1,
            heavy_after: Duration::from_millis(150),
            accounting: None,
        }
    }
}

impl Options {
    pub(crate) fn limits(&self) -> Limits {
        Limits {
            max_points: self.max_points,
            memory: self.memory.clone(),
            parallel_tasks: self.parallel_tasks,
            accounting: self.accounting.clone(),
        }
    }
}

impl QueryOptions {
    /// The options of a query that reads [`History::OnlySpans`].
    pub fn only_spans() -> Self {
        QueryOptions { history: History::OnlySpans, ..QueryOptions::default() }
    }
}
