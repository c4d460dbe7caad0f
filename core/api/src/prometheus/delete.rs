//! `admin/tsdb/delete_series`: deletes the data of all series that match any `match[]`, between
//! `start` and `end`.
//!
//! As in Prometheus, all data of these series is deleted without `start` and `end`, and the
//! response has no body.
//!
//! Prometheus's range includes a sample at `start`. But the window of span metrics that ends at
//! `start` holds only earlier spans, up to an hour of them in a rollup. So span metrics get a
//! delete of their own, for exactly the windows that `increase` counts from `start` to `end`.

use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use tracing::{Instrument, debug_span, info};
use tributary_metadata::AuditEvent;
use tributary_model::{METRIC_NAME, rfc3339};
use tributary_proto::ProposeError;
use tributary_query::report::TARGET;
use tributary_query::source::Selection;
use tributary_raft::AuditScope;
use tributary_reader::{Deletion, DeletionError};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{DeleteId, DeleteRequest, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::discover::selectors;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

/// How far in the future the time range of a delete may end. No stored data is later, and the store
/// can forget a delete once all data in its range has expired.
const MAX_AHEAD: Millis = Millis::DAY;
/// The most attempts at one delete. It is retried, since a shard may recover from a disk error.
const MAX_ATTEMPTS: usize = 3;

pub(crate) async fn delete_series(
    api: TenantApi,
    scope: Option<Extension<Arc<AuditScope>>>,
    parameters: Parameters,
) -> Result<StatusCode, ApiError> {
    let start = parameters.time("start")?.unwrap_or(Timestamp::MIN);
    let end = parameters.time("end")?.unwrap_or(Timestamp::MAX);
    if end < start {
        let problem = "end timestamp must not be before start timestamp";
        return Err(ApiError::bad_parameter("end", problem));
    }
    let latest = api.now().saturating_add(MAX_AHEAD);
    let windows_range = TimeRange { from: start.min(latest), to: end.min(latest) };
    let samples_range =
        TimeRange { from: start.saturating_sub(Millis::ONE).min(latest), ..windows_range };
    // All selectors are checked before anything is deleted.
    let mut deletes = Vec::new();
    let selectors = selectors(&parameters)?;
    let event = audit_event(&selectors, windows_range).with_tenant(api.tenant());
    let reads = api.storage().reader.query(Default::default());
    for matchers in selectors {
        let tenant = api.tenant().clone();
        let TimeRange { from: start, to: end } = samples_range;
        let selection = Selection { tenant, matchers, start, end };
        let Deletion { groups, naming, series } =
            reads.deletion(&selection).await.map_err(|error| match error {
                DeletionError::Source(error) => ApiError::from(error),
                refusal => ApiError::bad_parameter("match[]", refusal),
            })?;
        let request = |groups, series, range| DeleteRequest {
            id: DeleteId(rand::random()),
            tenant: api.tenant().clone(),
            groups,
            naming: naming.clone(),
            series,
            range,
        };
        if groups.is_some() && !windows_range.is_empty() {
            deletes.push(request(groups, vec![no_series()], windows_range));
        }
        deletes.extend(series.into_iter().map(|series| request(None, series, samples_range)));
    }
    // The snapshots of the shards would keep the deleted data on disk.
    drop(reads);
    if deletes.is_empty() {
        return Err(ApiError::new(ApiErrorKind::BadData, "no match[] parameter provided"));
    }
    let delete_all = async {
        for request in deletes {
            delete(&api, request).instrument(debug_span!(target: TARGET, "delete")).await?;
        }
        Ok(StatusCode::NO_CONTENT)
    };
    let audited = api.audited(event, delete_all);
    // This handler runs on the workers, and so outside the task of its request.
    match scope {
        Some(scope) => scope.run(audited).await,
        None => audited.await,
    }
}

/// Builds the audit event of a delete. The audit log truncates long details, so the number of
/// selectors and the shortest ones come first.
fn audit_event(selectors: &[Vec<Matcher>], range: TimeRange) -> AuditEvent {
    let text = |matchers: &Vec<Matcher>| {
        format!("{{{}}}", matchers.iter().map(Matcher::to_string).collect::<Vec<_>>().join(","))
    };
    let mut texts: Vec<_> = selectors.iter().map(text).collect();
    texts.sort_by_key(String::len);
    let [from, to] = [range.from, range.to].map(|time| rfc3339::format(time.max(Timestamp::EPOCH)));
    let details = format!("from {from} to {to}, selectors={}: {}", texts.len(), texts.join(" "));
    let event = AuditEvent::new("series.delete", &details);
    if event.details != details {
        info!(details, "the whole text of a delete");
    }
    event
}

fn no_series() -> Matcher {
    Matcher::new(METRIC_NAME, MatchOp::NotRegex, ".*").expect("the pattern is valid")
}

async fn delete(api: &TenantApi, request: DeleteRequest) -> Result<(), ApiError> {
    let logged = api.storage().cluster.log_delete(&request).await;
    logged.map_err(|error| ApiError::new(ApiErrorKind::Unavailable, error.to_string()))?;
    let mut attempt = 1;
    loop {
        match api.storage().cluster.store().delete(request.clone()).await {
            Ok(()) => return Ok(()),
            Err(error) if !error.errors.iter().any(ProposeError::is_retryable) => {
                return Err(ApiError::new(ApiErrorKind::Execution, error.to_string()));
            }
            Err(_) if attempt < MAX_ATTEMPTS => attempt += 1,
            Err(error) => return Err(ApiError::new(ApiErrorKind::Unavailable, error.to_string())),
        }
    }
}
