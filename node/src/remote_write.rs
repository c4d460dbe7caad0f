//! `POST /api/v1/write`: samples of a Prometheus or a vmagent, by the remote write protocol 1.0 or
//! 2.0.
//!
//! They go through the journal of this process's own edge, and are acknowledged once they are
//! durable there. So a sender repeats only what was not acknowledged, and a repeated sample changes
//! nothing.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use tokio::time::timeout;
use tributary_access::{Access, Caller, FairSlots, Permission, Scope, Share, Volume, tenant_in};
use tributary_control::{ElectionError, HaPairs};
use tributary_edge::remote_write::{Decoded, Format, HaReplica, SeriesChecks, decode};
use tributary_edge::{EdgeHandle, SampleDelivery};
use tributary_http::{Methods, Routes, read_body};
use tributary_model::{Limit, RequestSamples, Tenant};
use tributary_prometheus::IMPORT_HEADER;
use tributary_proto::{Clock, metrics};
use tributary_receivers::IngestError;

/// The requests of one tenant that run or wait. Each of them holds one of the connections that all
/// tenants share.
const MAX_WAITING: usize = 128;
/// Requests that are handled at the same time. Further ones wait, and their bodies are not read
/// yet.
const MAX_REQUESTS: usize = 8;
/// The timeout for receiving a request's body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Tells how long a tenant's data is kept.
pub(crate) type RetentionOf = Arc<dyn Fn(&Tenant) -> Duration + Send + Sync>;

#[derive(Clone)]
pub(crate) struct RemoteWrite {
    edge: EdgeHandle,
    ha_pairs: HaPairs,
    access: Arc<Access>,
    retention: RetentionOf,
    clock: Arc<dyn Clock>,
    running: FairSlots,
    waiting: FairSlots,
    metrics: Arc<RemoteWriteMetrics>,
}

metrics! {
    #[derive(Debug, Default)]
    pub(crate) struct RemoteWriteMetrics {
        /// Samples and exemplars that were stored from remote write requests.
        Counter "tributary_remote_write_samples_total" => samples;
        /// Samples that were not stored, because another replica of their [HA
        /// pair](../guides/import.md#ha-pairs-of-prometheus-servers) is elected.
        Counter "tributary_remote_write_deduplicated_samples_total" => deduplicated;
        /// Remote write requests that got an error.
        Counter "tributary_remote_write_requests_refused_total" => refused;
    }
}

impl RemoteWrite {
    pub(crate) fn new(
        edge: EdgeHandle,
        ha_pairs: HaPairs,
        access: Arc<Access>,
        retention: RetentionOf,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let running = FairSlots::new(MAX_REQUESTS);
        let waiting = FairSlots::new(usize::MAX);
        RemoteWrite {
            edge,
            ha_pairs,
            access,
            retention,
            clock,
            running,
            waiting,
            metrics: Arc::default(),
        }
    }

    pub(crate) fn metrics(&self) -> &Arc<RemoteWriteMetrics> {
        &self.metrics
    }

    pub(crate) fn routes(self) -> Routes {
        let summary = "Stores samples: Prometheus's remote write 1.0 and 2.0, compressed with snappy or zstd.";
        Routes::default()
            .route(Methods::Post, "/api/v1/write", Permission::Data(Scope::Write), write, summary)
            .map(|router| router.with_state(self))
    }
}

type Rejection = (StatusCode, String);

/// The numbers of floats, histograms and exemplars that a sender need not repeat.
type Written = [u64; 3];

async fn write(
    State(target): State<RemoteWrite>,
    Extension(Caller { tenant, .. }): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    if let Err(over) = target.edge.admit_samples(&tenant) {
        target.metrics.refused.add(1);
        return (
            StatusCode::TOO_MANY_REQUESTS,
            [(RETRY_AFTER, over.retry_after_s)],
            over.to_string(),
        )
            .into_response();
    }
    let is_import = headers.contains_key(IMPORT_HEADER);
    // Without API keys, an unknown tenant stands for `default`. A year of history must not end up
    // there by a typing error.
    let unknown = tenant_in(&headers).filter(|named| is_import && *named != tenant.as_str());
    let outcome = match (unknown, Format::of(&headers)) {
        (Some(named), _) => Err((StatusCode::NOT_FOUND, format!("there is no tenant {named}"))),
        (None, Ok(format)) => target.store(&tenant, format, is_import, body).await,
        (None, Err(reason)) => Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, reason)),
    };
    let ([samples, histograms, exemplars], outcome) =
        outcome.unwrap_or_else(|refusal| (Written::default(), Err(refusal)));
    target.metrics.refused.add(u64::from(outcome.is_err()));
    // Without these, a sender of version 2.0 assumes that nothing was stored.
    let written = [
        ("x-prometheus-remote-write-samples-written", samples),
        ("x-prometheus-remote-write-histograms-written", histograms),
        ("x-prometheus-remote-write-exemplars-written", exemplars),
    ];
    (written, outcome).into_response()
}

impl RemoteWrite {
    /// Returns what was stored, and the status, which says why the rest was not. A sender drops a
    /// request that gets a status of 400 to 499, and retries after other errors.
    async fn store(
        &self,
        tenant: &Tenant,
        format: Format,
        is_import: bool,
        body: Body,
    ) -> Result<(Written, Result<StatusCode, Rejection>), Rejection> {
        let bad = |reason: String| (StatusCode::BAD_REQUEST, reason);
        let waiting = self.waiting.try_acquire(tenant, Share::AtMost(MAX_WAITING));
        let _waiting = waiting.ok_or_else(|| {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("{MAX_WAITING} requests of this tenant are already waiting: try again"),
            )
        })?;
        let _running = self.running.acquire(tenant, self.access.share(tenant)).await;
        let body = timeout(READ_TIMEOUT, read_body(body, Limit::WRITE_BYTES)).await;
        // Prometheus would drop a request that gets the status for timeouts.
        let late = |_| (StatusCode::SERVICE_UNAVAILABLE, "the body did not arrive in time".into());
        let body = body.map_err(late)?.map_err(|error| bad(error.to_string()))?;
        let account = self.access.account(tenant);
        let limits = self.access.tenant_registry().limits(tenant);
        let checks =
            SeriesChecks::new(&account, &limits, self.clock.now_ms(), (self.retention)(tenant));
        let ha_labels = self
            .access
            .tenant_registry()
            .tenants
            .get(tenant)
            .and_then(|spec| spec.ha_pairs.clone())
            .unwrap_or_default();
        let Decoded { samples, rejected, sender } =
            decode(checks, format, &ha_labels, &body).map_err(bad)?;
        drop(body);
        let count = samples.len() as u64;
        let written = by_kind(&samples);
        if !is_import && let Some(HaReplica { cluster, replica }) = sender {
            let counts =
                self.ha_pairs.counts(tenant, &cluster, &replica, self.clock.now_ms()).await;
            let counts = counts.map_err(|error| match error {
                ElectionError::Limit(over) => {
                    account.reject(over.limit.name, count, &error.to_string());
                    bad(error.to_string())
                }
                ElectionError::Unavailable(_) | ElectionError::Timeout => {
                    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
                }
            })?;
            if !counts {
                self.metrics.deduplicated.add(count);
                return Ok((written, Ok(StatusCode::ACCEPTED)));
            }
        }
        let stored = self.edge.ingest_series(samples, SampleDelivery::Soon).await;
        stored.map_err(|error: IngestError| {
            if error.is_retryable() {
                (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
            } else {
                bad(error.to_string())
            }
        })?;
        self.metrics.samples.add(count);
        account.add(Volume::Samples, count);
        rejected.iter().for_each(|(reason, count, problem)| account.reject(reason, count, problem));
        Ok((
            written,
            rejected.message().map_or(Ok(StatusCode::NO_CONTENT), |message| Err(bad(message))),
        ))
    }
}

fn by_kind(samples: &RequestSamples) -> Written {
    let mut written = Written::default();
    for (_, value) in samples.rows().flat_map(|row| row.points) {
        written[usize::from(value.is_histogram()) + 2 * usize::from(value.is_exemplar())] += 1;
    }
    written
}
