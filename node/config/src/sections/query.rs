//! The section `query`: the limits of queries.

use std::thread::available_parallelism;

use tributary_model::Duration;

use crate::checks::Checks;
use crate::size::Size;
use crate::yaml::section;

section! {
    /// Limits and settings of queries.
    pub struct Query {
        /// Overrides the share of `memory` for all queries together, up to half of `memory`. Large
        /// queries wait for each other to stay within it. The samples of one may take half of it.
        /// 0: a quarter of `memory`.
        pub memory: Size = Size::bytes(0),
        /// The number of threads over which the work of queries is divided, and the number of
        /// threads for rules. 0: one for each CPU that the process may use.
        pub threads: u64 = 0,
        /// A query or a rule's query that takes this long, including its wait for a slot, is logged
        /// with what it has read, and listed in the web UI. `0s` turns this off.
        pub log_slower_than: Duration = Duration::seconds(2),
        /// Whether span metrics and OTLP deltas give the answers that Prometheus would give for
        /// their samples: `rate` and `increase` extrapolate, and quantiles are interpolated between
        /// the `le` values. Queries then build every series, which is much slower.
        pub prometheus_semantics: bool = false,
    }
}

impl Query {
    pub(crate) fn check(&self, checks: &mut Checks) {
        if self.memory.get() > 0 {
            checks.within("memory", self.memory, Size::mib(16)..=Size::gib(16 << 10));
        }
        checks.within("threads", self.threads, 0..=1024);
        checks.within("log_slower_than", self.log_slower_than, Duration::ZERO..=Duration::days(1));
    }

    /// The number of threads, with the default filled in.
    pub fn thread_count(&self) -> usize {
        if self.threads == 0 {
            available_parallelism().map_or(1, usize::from)
        } else {
            self.threads as usize
        }
    }
}
