//! Runs the queries of rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::{Instrument, debug_span};
use tributary_model::{Labels, Tenant};
use tributary_query::report::{QueryDescription, Requester, SlowQueries, TARGET};
use tributary_query::source::{SeriesSource, SourceError};
use tributary_query::{Engine, Error, Params, ParsedQuery, QueryResult, Sample, Steps, Value};
use tributary_reader::{AggregateRequest, QueryOptions, QueryReads, Reader};
use tributary_runtime::{Budget, BudgetMetrics, Share};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::error::EvaluationError;
use super::own_memory::OwnMemory;
use super::results::{Results, WithResults};

/// The text of a query, and its parsed form if that is known.
#[derive(Clone, Copy)]
pub(super) struct RuleQuery<'a> {
    pub(super) text: &'a str,
    pub(super) parsed: Option<&'a ParsedQuery>,
}

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// The duration above which a query counts as slow the next time that it runs.
const SLOW_QUERY: Duration = Duration::from_secs(2);

/// Limits the queries that run at the same time. Slow queries may use only half of the slots, so
/// that they cannot delay the others. A free slot goes to the waiting tenant that holds the fewest.
pub(crate) struct Permits {
    slots: Budget<Tenant>,
    slow_slots: Budget<Tenant>,
    /// The hashes of the queries that are slow, each with its tenant.
    slow: Mutex<BTreeSet<u64>>,
}

impl Permits {
    pub(crate) fn new(slots: usize, metrics: Arc<BudgetMetrics>) -> Self {
        Permits {
            slots: Budget::with_metrics(slots, metrics),
            slow_slots: Budget::new(slots.div_ceil(2)),
            slow: Mutex::default(),
        }
    }

    pub(crate) async fn run<T>(
        &self,
        tenant: &Tenant,
        query: &str,
        running: impl Future<Output = T>,
    ) -> T {
        let slow = || self.slow.lock();
        let hash = xxh3_64_with_seed(query.as_bytes(), xxh3_64(tenant.as_str().as_bytes()));
        let was_slow = slow().contains(&hash);
        let waiting = debug_span!(target: TARGET, "wait_for_slot");
        let _slow_slot = if was_slow {
            Some(self.slow_slots.acquire_for(tenant, Share::All, 1).await)
        } else {
            None
        };
        let _slot = self.slots.acquire_for(tenant, Share::All, 1).await;
        drop(waiting);
        let began = Instant::now();
        let outcome = running.await;
        if began.elapsed() > SLOW_QUERY {
            slow().insert(hash);
        } else {
            slow().remove(&hash);
        }
        outcome
    }
}

/// How the queries of rules read the shards.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) reader: Reader,
    pub(crate) options: QueryOptions,
    /// The reads that all queries share at their first attempt. With `None`, each has its own.
    pub(crate) shared: Option<Arc<QueryReads>>,
}

impl Stored {
    /// Lets all further queries share one read: see [`QueryReads::share_ranges`].
    pub(crate) fn share_ranges(&mut self, request: AggregateRequest, ranges: Vec<Millis>) {
        self.shared.insert(self.new_reads()).share_ranges(request, ranges);
    }

    fn new_reads(&self) -> Arc<QueryReads> {
        Arc::new(self.reader.query(self.options.clone()))
    }
}

#[derive(Clone)]
pub(crate) struct Querier {
    pub(crate) engine: Engine,
    pub(crate) tenant: Tenant,
    /// The series in the shards. `None` in the unit tests of rules, which have all data in memory.
    pub(crate) stored: Option<Stored>,
    /// The latest results of rules. They have been written to the shards, but the replica that a
    /// query reads may not have them yet.
    pub(crate) recent: Vec<Arc<Results>>,
    /// Given the name of a metric, tells whether the results in memory have all that the queries
    /// read of it, so that the shards need not be asked.
    pub(crate) is_in_memory: fn(&str) -> bool,
    pub(crate) permits: Arc<Permits>,
    pub(crate) memory: OwnMemory,
    /// The deadline for retrying a query that fails because a shard cannot be read.
    pub(crate) retry_until: Instant,
    pub(crate) slow_queries: SlowQueries,
    /// What the log of slow queries names as the origin of these queries.
    pub(crate) origin: String,
}

impl Querier {
    pub(crate) async fn instant(
        &self,
        results: &Results,
        query: &str,
        time: Timestamp,
    ) -> Result<Vec<Sample>, EvaluationError> {
        self.instant_parsed(results, RuleQuery { text: query, parsed: None }, time).await
    }

    pub(super) async fn instant_parsed(
        &self,
        results: &Results,
        query: RuleQuery<'_>,
        time: Timestamp,
    ) -> Result<Vec<Sample>, EvaluationError> {
        let answer = self.run(results, query, time, None).await.map_err(|error| match error {
            Error::Timeout => EvaluationError::Timeout(self.engine.options().timeout),
            other => EvaluationError::Query(other),
        })?;
        match answer.value {
            Value::Vector(samples) => Ok(samples),
            Value::Scalar(time, value) => Ok(vec![Sample::float(Labels::default(), time, value)]),
            Value::String(..) | Value::Matrix(_) => Err(EvaluationError::WrongType),
        }
    }

    pub(crate) async fn range(&self, query: &str, steps: Steps) -> Result<QueryResult, Error> {
        let query = RuleQuery { text: query, parsed: None };
        self.run(&Results::default(), query, steps.start, Some(steps)).await
    }

    async fn run(
        &self,
        results: &Results,
        query: RuleQuery<'_>,
        time: Timestamp,
        steps: Option<Steps>,
    ) -> Result<QueryResult, Error> {
        let description = QueryDescription {
            requester: Requester::Evaluator,
            start: steps.map(|steps| steps.start),
            end: Some(steps.map_or(time, |steps| steps.end)),
            step: steps.map(|steps| steps.step),
            ..QueryDescription::new(&self.origin, query.text)
        };
        let span = debug_span!(target: TARGET, "rule_query", query = query.text);
        let mut watched = self.slow_queries.watch(span, &self.tenant, description);
        let running = self.run_with_retries(results, query, time, steps);
        let answer = running.instrument(watched.span()).await;
        watched.set_outcome(answer.as_ref().err().map(|error| error.error_type().as_str()));
        answer
    }

    async fn run_with_retries(
        &self,
        results: &Results,
        RuleQuery { text: query, parsed }: RuleQuery<'_>,
        time: Timestamp,
        steps: Option<Steps>,
    ) -> Result<QueryResult, Error> {
        let mut shared = self.stored.as_ref().and_then(|stored| stored.shared.clone());
        let params = Params::default();
        loop {
            // A retry has to open the shards again.
            let reads = shared.take().or_else(|| self.stored.as_ref().map(Stored::new_reads));
            let source = WithResults {
                results: self.recent.iter().map(Arc::as_ref).chain([results]).collect(),
                stored: reads.as_deref().map(|reads| reads as &dyn SeriesSource),
                is_in_memory: self.is_in_memory,
                memory: &self.memory.check,
            };
            let running = match steps {
                Some(steps) => self.engine.range(&source, &self.tenant, query, steps, &params),
                None => {
                    self.engine.instant_parsed(&source, &self.tenant, query, parsed, time, &params)
                }
            };
            match self.permits.run(&self.tenant, query, self.memory.run(running)).await {
                Err(Error::Source(SourceError::Store(_) | SourceError::Lost(_)))
                    if Instant::now() < self.retry_until => {}
                answer => return answer,
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
}
