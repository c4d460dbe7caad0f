//! Runs the queries of rules.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{Instrument, debug_span};
use tributary_model::Labels;
use tributary_query::report::{QueryDescription, Requester, SlowQueries, TARGET};
use tributary_query::source::{SeriesSource, SourceError};
use tributary_query::{
    Engine, Error, Params, ParsedQuery, QueryResult, Sample, Steps, Value, Warning,
};
use tributary_reader::{QueryOptions, QueryReads, Reader};
use tributary_time::Timestamp;

use super::budget::RuleBudget;
use super::error::EvaluationError;
use super::lane::Lane;
use super::own_memory::OwnMemory;
use super::permits::{Permits, SMALL_QUERIES};
use super::results::{Results, WithResults};

/// The text of a query, and its parsed form if that is known.
#[derive(Clone, Copy)]
pub(super) struct RuleQuery<'a> {
    pub(super) text: &'a str,
    pub(super) parsed: Option<&'a ParsedQuery>,
}

/// The result of a rule's query.
pub(super) struct Found {
    pub(super) samples: Vec<Sample>,
    pub(super) warnings: Vec<Warning>,
}

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The least memory of a query that runs without a slot, in bytes.
const MIN_SMALL_BYTES: usize = 1 << 20;
/// The number of a rule group's rules that are evaluated at once if they read through other cores.
const DISTANT_RULES: usize = 16;

/// How the queries of rules read the shards.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(super) reader: Reader,
    options: QueryOptions,
    /// The opening of the shards that all queries share at their first attempt.
    pub(crate) shared: Arc<QueryReads>,
    is_distant: bool,
}

impl Stored {
    pub(crate) fn new(reader: Reader, options: QueryOptions) -> Self {
        let shared = Arc::new(reader.query(options.clone()));
        Stored { is_distant: reader.needs_other_cores(), reader, options, shared }
    }
}

/// One query, with all that it reads besides the shards.
#[derive(Clone, Copy)]
struct Request<'a> {
    results: &'a Results,
    query: RuleQuery<'a>,
    time: Timestamp,
    /// The steps of a range query.
    steps: Option<Steps>,
}

#[derive(Clone)]
pub(crate) struct Querier {
    pub(crate) engine: Engine,
    pub(crate) lane: Lane,
    pub(crate) budget: Arc<RuleBudget>,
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
        let query = RuleQuery { text: query, parsed: None };
        Ok(self.instant_parsed(results, query, time, &mut Duration::default()).await?.samples)
    }

    /// Runs an instant query, and adds its time to `took`, without the time that it waits for a slot.
    pub(super) async fn instant_parsed(
        &self,
        results: &Results,
        query: RuleQuery<'_>,
        time: Timestamp,
        took: &mut Duration,
    ) -> Result<Found, EvaluationError> {
        let request = Request { results, query, time, steps: None };
        let answer = self.run(request, took).await.map_err(|error| match error {
            Error::Timeout => EvaluationError::Timeout(self.engine.options().timeout),
            other => EvaluationError::Query(other),
        })?;
        let samples = match answer.value {
            Value::Vector(samples) => samples,
            Value::Scalar(time, value) => vec![Sample::float(Labels::default(), time, value)],
            Value::String(..) | Value::Matrix(_) => return Err(EvaluationError::WrongType),
        };
        Ok(Found { samples, warnings: answer.warnings })
    }

    pub(crate) async fn range(&self, query: &str, steps: Steps) -> Result<QueryResult, Error> {
        let query = RuleQuery { text: query, parsed: None };
        let results = &Results::default();
        let request = Request { results, query, time: steps.start, steps: Some(steps) };
        self.run(request, &mut Duration::default()).await
    }

    /// The number of independent rules that are evaluated at once.
    pub(super) fn concurrency(&self) -> usize {
        if self.is_distant() { DISTANT_RULES } else { self.permits.slots_of_lane() }
    }

    fn is_distant(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.is_distant)
    }

    async fn run(&self, request: Request<'_>, took: &mut Duration) -> Result<QueryResult, Error> {
        let Request { query, time, steps, .. } = request;
        let description = QueryDescription {
            requester: Requester::Evaluator,
            start: steps.map(|steps| steps.start),
            end: Some(steps.map_or(time, |steps| steps.end)),
            step: steps.map(|steps| steps.step),
            ..QueryDescription::new(&self.origin, query.text)
        };
        let span = debug_span!(target: TARGET, "rule_query", query = query.text);
        let mut watched = self.slow_queries.watch(span, &self.lane.tenant, description);
        let answer = self.run_with_retries(request, took).instrument(watched.span()).await;
        watched.set_outcome(answer.as_ref().err().map(|error| error.error_type().as_str()));
        answer
    }

    async fn run_with_retries(
        &self,
        request: Request<'_>,
        took: &mut Duration,
    ) -> Result<QueryResult, Error> {
        let stored = self.stored.as_ref();
        let mut reads = stored.map(|stored| stored.shared.for_another_query());
        loop {
            match self.run_when_permitted(request, reads.as_ref(), took).await {
                Err(error) if is_temporary(&error) && Instant::now() < self.retry_until => {}
                answer => return answer,
            }
            // A retry has to open the shards again.
            reads = stored.map(|stored| stored.reader.query(stored.options.clone()));
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn run_when_permitted(
        &self,
        request: Request<'_>,
        reads: Option<&QueryReads>,
        took: &mut Duration,
    ) -> Result<QueryResult, Error> {
        let text = request.query.text;
        if self.is_distant() && request.steps.is_none() {
            let limit_bytes = (self.memory.limit_bytes / SMALL_QUERIES).max(MIN_SMALL_BYTES);
            let memory = OwnMemory { limit_bytes, ..self.memory.clone() };
            let running = async {
                let reads = reads.map(QueryReads::for_small_query);
                let answer = Box::pin(self.execute(request, reads.as_ref(), &memory, took)).await;
                answer.as_ref().err().is_none_or(is_temporary).then_some(answer)
            };
            if let Some(answer) = self.permits.try_as_small(&self.lane, text, running).await {
                return answer;
            }
        }
        let running = Box::pin(self.execute(request, reads, &self.memory, took));
        self.permits.run(&self.lane, text, running).await
    }

    async fn execute(
        &self,
        Request { results, query, time, steps }: Request<'_>,
        reads: Option<&QueryReads>,
        memory: &OwnMemory,
        took: &mut Duration,
    ) -> Result<QueryResult, Error> {
        let source = WithResults {
            results: self.recent.iter().map(Arc::as_ref).chain([results]).collect(),
            stored: reads.map(|reads| reads as &dyn SeriesSource),
            is_in_memory: self.is_in_memory,
            memory: &memory.check,
        };
        let RuleQuery { text, parsed } = query;
        let tenant = &self.lane.tenant;
        let params = Params::default();
        let began = Instant::now();
        let running = match steps {
            Some(steps) => self.engine.range(&source, tenant, text, steps, &params),
            None => self.engine.instant_parsed(&source, tenant, text, parsed, time, &params),
        };
        let answer = memory.run(running).await;
        *took += began.elapsed();
        answer
    }
}

/// Whether a query has failed only because a shard could not be read.
pub(super) fn is_temporary(error: &Error) -> bool {
    matches!(error, Error::Source(SourceError::Store(_) | SourceError::Lost(_)))
}
