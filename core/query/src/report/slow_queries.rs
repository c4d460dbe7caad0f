//! The log of slow queries, and the latest of them for each tenant.
//!
//! Each limit applies to each [`Requester`] separately. Rules repeat their queries all the time,
//! and would otherwise displace those of users.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::Instant;
use tracing::{Span, warn};
use tributary_access::Access;
use tributary_model::Tenant;
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use super::{QueryReport, Recording, abbreviated};

/// The most slow queries that are kept in memory for one tenant. The oldest are evicted. This limit
/// and the next three apply separately to the queries of clients and to those of rules.
pub(super) const KEPT_OF_TENANT: usize = 20;
/// The most slow queries that are kept in memory for all tenants together.
pub(super) const KEPT: usize = 500;
/// The most log lines for one tenant in each [`LOG_INTERVAL`]. Further slow queries are only
/// counted, and the next line reports their number.
pub(super) const LINES_OF_TENANT: usize = 10;
/// The most log lines for all tenants together in each [`LOG_INTERVAL`].
pub(super) const LINES: usize = 100;
/// The interval to which the rate limits on log lines about slow queries apply.
pub(super) const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How long the queries of a tenant without a tenant file are listed. The tenant registry does not
/// show that such a tenant was deleted, so its name may be reused only after this time.
pub(super) const LISTED_WITHOUT_FILE: Duration = Duration::from_secs(3600);
/// The maximum length of a slow query's text, in bytes. Longer ones are abbreviated.
const MAX_QUERY_BYTES: usize = 2_000;
/// The maximum length of a slow query's origin, in bytes.
const MAX_ORIGIN_BYTES: usize = 300;

/// The log of one core's recent slow queries. Clones share it. The default considers no query slow.
#[derive(Clone, Default)]
pub struct SlowQueries {
    threshold: Option<Duration>,
    access: Arc<Access>,
    state: Arc<Mutex<State>>,
}

/// A query's text, time range and origin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub struct QueryDescription {
    #[serde(skip)]
    #[ts(skip)]
    pub requester: Requester,
    /// Where the query came from: the path of the HTTP request, or the background task that ran it,
    /// such as a rule group.
    pub origin: String,
    /// The PromQL expression, or whatever else selects the data in a request without one. It may be
    /// empty.
    pub query: String,
    #[serde(rename = "startMs", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>"))]
    #[ts(as = "Option<i64>")]
    pub start: Option<Timestamp>,
    /// The end of the range, or the time of an instant query.
    #[serde(rename = "endMs", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>"))]
    #[ts(as = "Option<i64>")]
    pub end: Option<Timestamp>,
    #[serde(rename = "stepMs", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>"))]
    #[ts(as = "Option<i64>")]
    pub step: Option<Millis>,
}

/// Whether a client has sent a query, or the evaluator of rules and SLOs runs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requester {
    #[default]
    Client,
    Evaluator,
}

#[derive(Clone, Debug, PartialEq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SlowQuery {
    pub ended_ms: i64,
    #[serde(flatten)]
    pub description: QueryDescription,
    /// "success", "cancelled", or the kind of error, such as "timeout".
    pub outcome: &'static str,
    pub report: QueryReport,
}

/// A running query. It ends when this is dropped, and is then logged if it was slow.
pub struct WatchedQuery {
    slow_queries: SlowQueries,
    recording: Recording,
    tenant: Tenant,
    revision: Option<u64>,
    description: QueryDescription,
    outcome: &'static str,
}

#[derive(Default)]
struct State {
    /// The latest slow queries of all tenants, with the oldest first.
    kept: VecDeque<Kept>,
    interval_began: Option<Instant>,
    /// The number of lines that were logged in this interval, by requester and tenant.
    lines: BTreeMap<Requester, BTreeMap<Tenant, usize>>,
    /// The number of slow queries since the last log line that were not logged because of a limit.
    not_logged: u64,
}

struct Kept {
    tenant: Tenant,
    /// The revision of the tenant's file when the query began.
    revision: Option<u64>,
    ended: Instant,
    description: QueryDescription,
    outcome: &'static str,
    report: QueryReport,
}

impl SlowQueries {
    /// Creates an empty log. A query is slow if it takes at least `threshold`, including the time
    /// that it waits. With `None`, no query is slow.
    pub fn new(threshold: Option<Duration>, access: Arc<Access>) -> Self {
        SlowQueries { threshold, access, state: Arc::default() }
    }

    pub fn threshold(&self) -> Option<Duration> {
        self.threshold
    }

    /// Starts the [`Recording`] of a query whose root is `span`.
    pub fn watch(
        &self,
        span: Span,
        tenant: &Tenant,
        description: QueryDescription,
    ) -> WatchedQuery {
        WatchedQuery {
            slow_queries: self.clone(),
            recording: Recording::start(span),
            tenant: tenant.clone(),
            revision: self.revision(tenant),
            description,
            outcome: "cancelled",
        }
    }

    /// Returns the latest slow queries of a tenant, newest first. Those from before the last change
    /// of its tenant file are omitted, since they may be of a deleted tenant with the same name.
    pub fn latest(&self, tenant: &Tenant, now: Timestamp) -> Vec<SlowQuery> {
        let revision = self.revision(tenant);
        let is_registered = revision.is_some() || tenant.is_built_in();
        let is_own = |kept: &&Kept| {
            kept.tenant == *tenant
                && kept.revision == revision
                && (is_registered || kept.ended.elapsed() < LISTED_WITHOUT_FILE)
        };
        let state = self.state.lock();
        state
            .kept
            .iter()
            .rev()
            .filter(is_own)
            .map(|kept| SlowQuery {
                ended_ms: (now - Millis::from_duration(kept.ended.elapsed())).as_ms(),
                description: kept.description.clone(),
                outcome: kept.outcome,
                report: kept.report.clone(),
            })
            .collect()
    }

    /// The revision of a tenant's file. The tenant registry never uses a revision twice. It is
    /// `None` for a built-in tenant, which cannot be deleted.
    fn revision(&self, tenant: &Tenant) -> Option<u64> {
        if tenant.is_built_in() {
            return None;
        }
        self.access.tenant_registry().tenants.get(tenant).map(|spec| spec.revision)
    }

    fn add(&self, slow: Kept) {
        let not_logged = self.state.lock().take_line(&slow);
        if let Some(not_logged) = not_logged {
            let report = serde_json::to_string(&slow.report).expect("its keys are strings");
            warn!(
                parent: None,
                tenant = %slow.tenant,
                origin = slow.description.origin,
                query = slow.description.query,
                start_ms = slow.description.start.map(Timestamp::as_ms),
                end_ms = slow.description.end.map(Timestamp::as_ms),
                step_ms = slow.description.step.map(Millis::as_ms),
                seconds = slow.report.seconds,
                outcome = slow.outcome,
                not_logged = (not_logged > 0).then_some(not_logged),
                %report,
                "slow query"
            );
        }
        self.state.lock().keep(slow);
    }
}

impl QueryDescription {
    /// Creates the description of a client's query, and abbreviates `origin` and `query` if they
    /// are long.
    pub fn new(origin: &str, query: &str) -> Self {
        QueryDescription {
            origin: abbreviated(origin, MAX_ORIGIN_BYTES),
            query: abbreviated(query, MAX_QUERY_BYTES),
            ..QueryDescription::default()
        }
    }
}

impl WatchedQuery {
    /// The span in which the query has to run.
    pub fn span(&self) -> Span {
        self.recording.span()
    }

    /// Sets the kind of the query's error, or `None` for success. Without a call, the query counts
    /// as cancelled.
    pub fn set_outcome(&mut self, error: Option<&'static str>) {
        self.outcome = error.unwrap_or("success");
    }
}

impl Drop for WatchedQuery {
    fn drop(&mut self) {
        let threshold = self.slow_queries.threshold;
        if threshold.is_some_and(|threshold| self.recording.elapsed() >= threshold) {
            self.slow_queries.add(Kept {
                tenant: self.tenant.clone(),
                revision: self.revision,
                ended: Instant::now(),
                description: std::mem::take(&mut self.description),
                outcome: self.outcome,
                report: self.recording.report(),
            });
        }
    }
}

impl State {
    /// Applies the rate limit of the log to a slow query. Returns `None` if it may not be logged,
    /// and otherwise the number of slow queries that were not logged since the last line.
    fn take_line(&mut self, slow: &Kept) -> Option<u64> {
        let now = slow.ended;
        if self.interval_began.is_none_or(|began| now - began >= LOG_INTERVAL) {
            self.interval_began = Some(now);
            self.lines.clear();
        }
        let lines = self.lines.entry(slow.description.requester).or_default();
        let tenant_lines = lines.get(&slow.tenant).copied().unwrap_or(0);
        if tenant_lines >= LINES_OF_TENANT || lines.values().sum::<usize>() >= LINES {
            self.not_logged += 1;
            return None;
        }
        lines.insert(slow.tenant.clone(), tenant_lines + 1);
        Some(std::mem::take(&mut self.not_logged))
    }

    fn keep(&mut self, slow: Kept) {
        let same_requester = self
            .kept
            .iter()
            .enumerate()
            .filter(|(_, kept)| kept.description.requester == slow.description.requester);
        let same_tenant = same_requester.clone().filter(|(_, kept)| kept.tenant == slow.tenant);
        // Evict the oldest query if the tenant's limit or the total limit has been reached.
        let evicted = same_tenant
            .rev()
            .nth(KEPT_OF_TENANT - 1)
            .or_else(|| same_requester.rev().nth(KEPT - 1))
            .map(|(index, _)| index);
        if let Some(index) = evicted {
            self.kept.remove(index);
        }
        self.kept.push_back(slow);
    }
}
