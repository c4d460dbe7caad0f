//! The engine's limits, with their defaults.

use std::fmt;
use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use tributary_model::Tenant;
use tributary_runtime::Budget;

use crate::memory::MemoryCheck;
use crate::plan::Optimization;

#[derive(Clone, Debug)]
pub struct Options {
    /// The maximum age of a sample that an instant selector returns (Prometheus's lookback delta).
    pub lookback: Duration,
    /// Whether deltas are treated like the samples of a scraped counter. `rate` and `increase` then
    /// extrapolate, and quantiles are interpolated between the classic buckets.
    pub prometheus_semantics: bool,
    /// The optimizations that the planner skips. Tests use this to check that they change no
    /// result.
    pub disabled_optimizations: Vec<Optimization>,
    /// The step of subqueries that name none.
    pub subquery_step: Duration,
    /// The maximum number of steps of a range query, counted as in Prometheus.
    pub max_points: usize,
    /// The maximum number of samples that one query may read and compute in total. It limits memory
    /// and work: each sample takes about nine bytes while it is held.
    pub max_samples: usize,
    /// The check that ends a query if it uses more memory than it may.
    pub memory: MemoryCheck,
    /// The maximum duration of a query, including the time that it waits for its source.
    pub timeout: Duration,
    /// The number of selections that a query fetches at the same time.
    pub parallel_selections: usize,
    /// The slots that limit how many large queries are evaluated at the same time. A query passes
    /// its slot on after each portion of its work. If there are several processors, one of them is
    /// left for small queries.
    pub large_queries: Budget<Tenant>,
    /// A callback for the moment at which a query turns out to be large, before it waits for its
    /// slot.
    pub on_large: OnLarge,
}

#[derive(Clone, Default)]
pub struct OnLarge(Option<Arc<dyn Fn() + Send + Sync>>);

impl OnLarge {
    pub fn new(call: impl Fn() + Send + Sync + 'static) -> Self {
        OnLarge(Some(Arc::new(call)))
    }

    pub(crate) fn call(&self) {
        if let Some(call) = &self.0 {
            call();
        }
    }
}

impl fmt::Debug for OnLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnLarge")
    }
}

impl Default for Options {
    fn default() -> Self {
        Options::for_threads(available_parallelism().map_or(1, NonZero::get))
    }
}

impl Options {
    /// The defaults of an engine whose queries run on this many threads.
    pub fn for_threads(threads: usize) -> Self {
        Options {
            lookback: Duration::from_secs(5 * 60),
            prometheus_semantics: false,
            disabled_optimizations: Vec::new(),
            subquery_step: Duration::from_secs(60),
            max_points: 11_000,
            max_samples: 50_000_000,
            memory: MemoryCheck::default(),
            timeout: Duration::from_secs(2 * 60),
            parallel_selections: 8,
            large_queries: Budget::new(threads.saturating_sub(1).max(1)),
            on_large: OnLarge::default(),
        }
    }
}
