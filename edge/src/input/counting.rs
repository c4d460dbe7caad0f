//! The edge as a consumer of OTLP requests: it counts spans, stores metrics, and rejects the other
//! signals.

use std::net::IpAddr;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use tributary_model::{Duration, Signal, Tenant};
use tributary_otlp::items;
use tributary_proto::Counter;
use tributary_receivers::{
    Consumed, Consumer, Context, ExportRequest, IngestError, PartialSuccess,
};

use crate::input::answer::TraceResponse;
use crate::input::ingest::{EdgeHandle, Origin, TraceRequest, fingerprint};

impl Consumer for EdgeHandle {
    fn connect(&self, sender: IpAddr) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(pods) = &self.pods {
                pods.await_sender(sender).await;
            }
        })
    }

    fn admit(&self, tenant: &Tenant) -> Result<(), IngestError> {
        self.admit_spans(tenant)
    }

    fn has_accepted(&self, request: &ExportRequest) -> bool {
        matches!(request.signal, Signal::Traces | Signal::Metrics)
            && self.dedup.is_known(fingerprint(&request.tenant, &request.body), self.running.now())
    }

    fn consume(&self, request: ExportRequest) -> Consumed<'_> {
        let ExportRequest { signal, tenant, encoding, body, sender, offset, .. } = request;
        let (items, counter, name, reason) = match signal {
            Signal::Traces => {
                let begun =
                    self.begin(TraceRequest { tenant, encoding, body }, Origin { sender, offset });
                return async { Ok(self.partial_success(&self.answer(begun).await?)) }.boxed();
            }
            Signal::Metrics => {
                let request = ExportRequest::new(signal, tenant, encoding, body);
                return self.consume_metrics(ExportRequest { offset, ..request });
            }
            Signal::Logs => (
                items::log_records(&body, encoding),
                &self.metrics.rejected_log_records,
                "logs",
                "otlp_logs",
            ),
            Signal::Profiles => (
                items::in_scopes(&body, "profiles"),
                &self.metrics.rejected_profiles,
                "profiles",
                "otlp_profiles",
            ),
        };
        let answer = items
            .map(|items| self.reject_all(&tenant, items, counter, name, reason))
            .map_err(IngestError::BadData)
            .inspect_err(|error| self.metrics.receivers.count_error(error));
        ready(answer).boxed()
    }
}

impl EdgeHandle {
    /// Returns the context that receivers need in order to serve this edge.
    pub fn receiver_context(&self) -> Context {
        Context {
            access: self.tenants.access.clone(),
            clock: self.clock.clone(),
            metrics: self.metrics.receivers.clone(),
            memory_limits: self.memory_limits.clone(),
        }
    }

    fn reject_all(
        &self,
        tenant: &Tenant,
        rejected: u64,
        counter: &Counter,
        signal: &str,
        reason: &'static str,
    ) -> Option<PartialSuccess> {
        counter.add(rejected);
        (rejected > 0).then(|| {
            let message = format!("this edge accepts only traces and metrics, unless it has a destination for {signal}: add one, or send them elsewhere");
            self.tenants.access.account(tenant).reject(reason, rejected, &message);
            PartialSuccess { rejected, message }
        })
    }

    fn partial_success(&self, answer: &TraceResponse) -> Option<PartialSuccess> {
        let TraceResponse { late, future, .. } = *answer;
        let config = &self.config;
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
