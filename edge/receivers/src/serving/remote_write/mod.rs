//! Prometheus's remote write 1.0 and 2.0 over HTTP (decision 0071).
//!
//! ```text
//! the OTLP/HTTP port ─┬─▶ WriteHandler: headers, body, response ─▶ WriteConsumer
//! a core's API port ──┘
//! ```
//!
//! A sender drops a request that gets a status of 400 to 499, except perhaps 429, and repeats it
//! after other errors. Writing a sample is idempotent, so a request may be cancelled midway.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{BoxStream, try_unfold};
use futures::{Stream, StreamExt, TryStreamExt};
use http::header::EXPECT;
use http::request::Parts;
use http::{HeaderMap, Response, StatusCode};
use reservation::BodyReservation;
use response::{Refusal, outcome_response};
use tokio::time::timeout;
use tributary_access::tenant_in;
use tributary_model::{Limit, Tenant};
use tributary_prometheus::IMPORT_HEADER;
use tributary_runtime::{Budget, Share};

use super::body::{Body, Coding, DecodedBody, Unpacker};
use super::catch_panic::catch_panic;
use super::options::Options;
use super::read_timeout::{BodyReadTimeout, DISCARD_TIMEOUT};
use super::reject_reason::RejectReason;
use crate::body_budget::BodyBudget;
use crate::consumer::Context;
use crate::remote_write::{RemoteWriteMetrics, WriteConsumer, WriteOutcome, WriteRequest};

mod format;
mod reservation;
mod response;

/// The paths of remote write: that of Prometheus, and that of Mimir.
pub const WRITE_PATHS: [&str; 2] = ["/api/v1/write", "/api/v1/push"];

/// The maximum number of requests that one tenant may have in progress on a core's API port. Each
/// holds one of the connections that queries need too.
const MAX_API_REQUESTS: usize = 128;

/// Answers the remote write requests of one process, on all its ports.
#[derive(Clone)]
pub struct WriteHandler {
    consumer: Arc<dyn WriteConsumer>,
    context: Context,
    pub(super) budget: BodyBudget,
    /// The maximum size of a body as it is sent, in bytes.
    body_bytes: usize,
    read_timeout: Duration,
    api_requests: Budget<Tenant>,
    metrics: Arc<RemoteWriteMetrics>,
}

/// A request whose API key was accepted, and whose body has not been read.
struct Incoming<'a> {
    tenant: Tenant,
    headers: &'a HeaderMap,
    adds_external_labels: bool,
    declared_len: Option<u64>,
    parts: BoxStream<'static, Result<Bytes, RejectReason>>,
}

impl WriteHandler {
    pub fn new(options: &Options, consumer: Arc<dyn WriteConsumer>, context: Context) -> Self {
        let budget = BodyBudget::new(
            options.limits.max_buffered_bytes,
            options.limits.request_bytes,
            context.metrics.clone(),
            context.memory_limits.clone(),
        );
        WriteHandler {
            consumer,
            context,
            budget,
            body_bytes: options.limits.request_bytes.min(Limit::WRITE_BYTES.allowed),
            read_timeout: options.timeouts.read,
            api_requests: Budget::new(usize::MAX),
            metrics: Arc::default(),
        }
    }

    pub fn metrics(&self) -> &Arc<RemoteWriteMetrics> {
        &self.metrics
    }

    /// Answers a request to a core's API port. That port stands for the whole cluster, so the
    /// series get no external labels.
    pub async fn answer_api<E: Display + 'static>(
        &self,
        tenant: Tenant,
        headers: &HeaderMap,
        declared_len: Option<u64>,
        parts: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> Response<Bytes> {
        let share = Share::AtMost(MAX_API_REQUESTS);
        let Some(_slot) = self.api_requests.try_acquire_for(&tenant, share, 1) else {
            let message =
                format!("{MAX_API_REQUESTS} requests of this tenant are in progress; try again");
            return self.refuse(&tenant, &Refusal::new(StatusCode::SERVICE_UNAVAILABLE, message));
        };
        let parts = parts
            .map_err(|error| RejectReason::BadData(format!("the body is incomplete: {error}")))
            .fuse()
            .boxed();
        self.answer(Incoming { tenant, headers, adds_external_labels: false, declared_len, parts })
            .await
    }

    /// Answers a request to the OTLP/HTTP port.
    pub(super) async fn answer_receiver(
        &self,
        tenant: Tenant,
        head: &Parts,
        body: Body,
    ) -> Response<Bytes> {
        let headers = &head.headers;
        let declared_len = body.declared_len();
        let parts =
            try_unfold(PartReader { body, unreleased_bytes: 0 }, PartReader::next).fuse().boxed();
        self.answer(Incoming { tenant, headers, adds_external_labels: true, declared_len, parts })
            .await
    }

    async fn answer(&self, mut request: Incoming<'_>) -> Response<Bytes> {
        let written = catch_panic(async { Ok(self.write(&mut request).await) }).await;
        let refusal = match written.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(response) => return response,
            Err(refusal) => refusal,
        };
        // Closing a connection with unread bytes resets it, and the client may lose the response.
        if !request.headers.contains_key(EXPECT) {
            let rest = async { while let Some(Ok(_)) = request.parts.next().await {} };
            let _ = timeout(DISCARD_TIMEOUT, rest).await;
        }
        self.refuse(&request.tenant, &refusal)
    }

    async fn write(&self, request: &mut Incoming<'_>) -> Result<Response<Bytes>, Refusal> {
        let tenant = request.tenant.clone();
        let is_import = request.headers.contains_key(IMPORT_HEADER);
        // Without API keys, an unknown tenant stands for `default`. A year of history must not end
        // up there by a typing error.
        if is_import
            && let Some(named) = tenant_in(request.headers)
            && named != tenant.as_str()
        {
            return Err(Refusal::new(StatusCode::NOT_FOUND, format!("there is no tenant {named}")));
        }
        let format = format::from_headers(request.headers)?;
        self.consumer.admit(&tenant).map_err(RejectReason::from)?;
        let DecodedBody { bytes: body, permit, .. } = self.read_body(request).await?;
        let max_bytes = self.budget.max_body_bytes;
        let memory = Box::new(BodyReservation { permit, max_bytes });
        let adds_external_labels = request.adds_external_labels;
        let request =
            WriteRequest { tenant, format, is_import, adds_external_labels, body, memory };
        let outcome = self.consumer.write(request).await.map_err(RejectReason::from)?;
        self.count(&outcome);
        Ok(outcome_response(outcome, format.is_version_2 || is_import))
    }

    async fn read_body(&self, request: &mut Incoming<'_>) -> Result<DecodedBody, RejectReason> {
        let limit_bytes = self.body_bytes;
        if request.declared_len.is_some_and(|bytes| bytes > limit_bytes as u64) {
            return Err(RejectReason::TooLarge { limit_bytes });
        }
        let access = &self.context.access;
        let tenant = &request.tenant;
        let share = access.is_shared(tenant).then(|| tenant.clone());
        let budget = self.budget.with_share(share);
        let declared_len = request.declared_len.map(|bytes| bytes as usize);
        let mut unpacker = Unpacker::new(Coding::Identity, limit_bytes, declared_len, &budget)?;
        let mut read_timeout = BodyReadTimeout::new(self.read_timeout);
        while let Some(part) = read_timeout.wait(request.parts.try_next()).await? {
            unpacker.take(part).await?;
        }
        unpacker.finish()
    }

    fn count(&self, outcome: &WriteOutcome) {
        self.metrics.samples.add(outcome.stored.total());
        self.metrics.deduplicated.add(outcome.deduplicated.total());
        self.metrics.refused.add(u64::from(outcome.rejection.is_some()));
    }

    fn refuse(&self, tenant: &Tenant, refusal: &Refusal) -> Response<Bytes> {
        self.metrics.refused.add(1);
        refusal.report(&self.context.access.account(tenant));
        refusal.response()
    }
}

/// The state of a stream of a body's parts.
struct PartReader {
    body: Body,
    /// The size of the part that was returned last. Its bytes are released to flow control when the
    /// next part is asked for, since it has been copied by then.
    unreleased_bytes: usize,
}

impl PartReader {
    /// Releases the previous part of the body to flow control. Returns the next part together with
    /// the reader, or `None` at the end.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, RejectReason> {
        self.body.release(self.unreleased_bytes);
        let Some(part) = self.body.next().await? else { return Ok(None) };
        self.unreleased_bytes = part.len();
        Ok(Some((part, self)))
    }
}
