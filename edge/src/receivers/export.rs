//! Handles OTLP export requests after their bodies have been received, for gRPC and HTTP alike.

use http::HeaderMap;
use tributary_access::{KeyPolicy, Permission, Scope};
use tributary_model::{Duration, Encoding, Tenant};
use tributary_proto::off_runtime_if_large;

use super::body::{BodyBudget, Coding, DecodedBody, Unpacker};
use super::count;
use super::options::Limits;
use super::reject_reason::RejectReason;
use super::response::{ExportResponse, PartialSuccess};
use super::signal::Signal;
use crate::answer::TraceAnswer;
use crate::ingest::{EdgeHandle, TraceRequest};
use crate::memory_limits::LARGE_BYTES;
use crate::metrics::EdgeMetrics;

pub(crate) struct ExportHandler {
    handle: EdgeHandle,
    keys: KeyPolicy,
    request_bytes: usize,
    pub(crate) budget: BodyBudget,
    #[cfg(test)]
    pub(crate) hook: super::testing::Hook,
}

/// The tenant of a request that may be read, and the memory for its body.
pub(crate) struct Admission {
    pub(crate) tenant: Tenant,
    budget: BodyBudget,
}

impl ExportHandler {
    pub(crate) fn new(handle: EdgeHandle, limits: Limits, keys: KeyPolicy) -> Self {
        let budget = BodyBudget::new(
            limits.max_buffered_bytes,
            limits.request_bytes,
            handle.metrics().clone(),
            handle.memory_limits.clone(),
        );
        ExportHandler {
            handle,
            keys,
            request_bytes: limits.request_bytes,
            budget,
            #[cfg(test)]
            hook: super::testing::Hook::default(),
        }
    }

    pub(crate) fn metrics(&self) -> &EdgeMetrics {
        self.handle.metrics()
    }

    /// Checks the API key of a request, and whether the edge and the tenant have room for it.
    pub(crate) fn admit(&self, headers: &HeaderMap) -> Result<Admission, RejectReason> {
        let EdgeHandle { tenants, clock, .. } = &self.handle;
        let wanted = Permission::Data(Scope::Write);
        let tenant = tenants.access.authorize(self.keys, headers, wanted, clock.now_ms())?.tenant;
        let sender = tenants.get(&tenant);
        self.handle.admit(&sender)?;
        let share = sender.is_shared.then(|| sender.account.body_bytes.clone());
        Ok(Admission { tenant, budget: self.budget.with_share(share) })
    }

    /// Creates the decoder of an export request's body. `declared_len` is the length of the body as sent, if the client
    /// declared it.
    pub(crate) fn unpacker(
        &self,
        admission: &Admission,
        coding: Coding,
        declared_len: Option<u64>,
    ) -> Result<Unpacker, RejectReason> {
        unpacker(&admission.budget, self.request_bytes, coding, declared_len)
    }

    /// Creates a body decoder with its own size limit, for requests that are not exports.
    pub(crate) fn unpacker_up_to(
        &self,
        limit_bytes: usize,
        coding: Coding,
        declared_len: Option<u64>,
    ) -> Result<Unpacker, RejectReason> {
        unpacker(&self.budget, limit_bytes, coding, declared_len)
    }

    pub(crate) fn request_bytes(&self) -> usize {
        self.request_bytes
    }

    pub(crate) async fn export(
        &self,
        signal: Signal,
        tenant: Tenant,
        encoding: Encoding,
        body: DecodedBody,
    ) -> Result<ExportResponse, RejectReason> {
        #[cfg(test)]
        self.hook.reached().await;
        let DecodedBody { bytes, permit } = body;
        // The permit is held only while the bytes are read. Many requests wait for the journal's
        // sync together.
        let processing_permit = match bytes.len() {
            LARGE_BYTES.. => Some(self.budget.processing_permit().await),
            _ => None,
        };
        let partial = match signal {
            Signal::Traces => {
                let length = bytes.len();
                let request = TraceRequest { tenant, encoding, body: bytes };
                let begun = off_runtime_if_large(length, || self.handle.begin(request));
                drop((processing_permit, permit));
                self.partial_success(&self.handle.answer(begun).await?)
            }
            Signal::Metrics => {
                let rejected =
                    off_runtime_if_large(bytes.len(), || count::data_points(&bytes, encoding))?;
                self.metrics().rejected_data_points.add(rejected);
                self.reject_all(&tenant, rejected, "metrics", "otlp_metrics")
            }
            Signal::Logs => {
                let rejected =
                    off_runtime_if_large(bytes.len(), || count::log_records(&bytes, encoding))?;
                self.metrics().rejected_log_records.add(rejected);
                self.reject_all(&tenant, rejected, "logs", "otlp_logs")
            }
        };
        Ok(ExportResponse { signal, partial })
    }

    fn reject_all(
        &self,
        tenant: &Tenant,
        rejected: u64,
        signal: &str,
        reason: &'static str,
    ) -> Option<PartialSuccess> {
        (rejected > 0).then(|| {
            let message = format!("this edge accepts only traces: send {signal} elsewhere");
            self.handle.tenants.access.account(tenant).reject(reason, rejected, &message);
            PartialSuccess { rejected, message }
        })
    }

    fn partial_success(&self, answer: &TraceAnswer) -> Option<PartialSuccess> {
        let TraceAnswer { late, future, .. } = *answer;
        let config = &self.handle.config;
        let late_text =
            || format!("{late} ended more than {} ago", Duration::from(config.max_span_age));
        let future_text =
            || format!("{future} end more than {} from now", Duration::from(config.max_span_ahead));
        let reason = match (late, future) {
            (0, 0) => return None,
            (_, 0) => late_text(),
            (0, _) => future_text(),
            _ => format!("{}, {}", late_text(), future_text()),
        };
        let message = format!("spans rejected because of their end time: {reason}");
        Some(PartialSuccess { rejected: late + future, message })
    }
}

fn unpacker(
    budget: &BodyBudget,
    limit_bytes: usize,
    coding: Coding,
    declared_len: Option<u64>,
) -> Result<Unpacker, RejectReason> {
    let declared_len = declared_len.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if declared_len.is_some_and(|bytes| bytes > limit_bytes) {
        return Err(RejectReason::TooLarge { limit_bytes });
    }
    Unpacker::new(coding, limit_bytes, declared_len, budget)
}
