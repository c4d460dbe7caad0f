//! The edge as a consumer of OTLP requests: it counts spans, stores metrics, and rejects the other
//! signals unless a destination takes them.

use std::net::IpAddr;

use futures::future::BoxFuture;
use tributary_access::Volume;
use tributary_model::{Duration, Signal, Tenant};
use tributary_otlp::count_items;
use tributary_otlp::pod::PodLookup;
use tributary_receivers::{
    Consumer, Context, ExportRequest, IngestError, PartialSuccess, Prepared,
};

use crate::input::answer::TraceResponse;
use crate::input::ingest::EdgeHandle;

const INVALID_SPANS: &str =
    "are not valid protobuf, or have a dimension of more than 64 KiB that is not a string";

impl Consumer for EdgeHandle {
    fn connect(&self, sender: IpAddr) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(pods) = &self.pods {
                pods.await_sender(sender).await;
            }
        })
    }

    /// Checks the edge's and the tenant's limits before the body is read. The edge's limits are
    /// checked again once the body has arrived.
    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError> {
        self.check_limits()?;
        let sender = self.tenants.get(tenant);
        self.tenants.admit(&sender, Volume::Spans)?;
        if signal == Signal::Metrics {
            self.tenants.admit(&sender, Volume::Samples)?;
        }
        Ok(())
    }

    fn pods(&self) -> Option<&dyn PodLookup> {
        Some(self.pods.as_deref()?)
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        let account = self.tenants.access.account(&request.tenant);
        let prepared = account.cpu.measure(|| match request.signal {
            Signal::Traces => self.prepare_spans(&request),
            Signal::Metrics => self.prepare_metrics(&request),
            Signal::Logs | Signal::Profiles => self.prepare_unstored(&request),
        })?;
        let Some(invalid) = request.invalid else { return Ok(prepared) };
        // A warning counts as one rejection if the request has nothing that could be read.
        let rejected = invalid.rejected.max(u64::from(prepared.items == 0));
        let is_reported = rejected > 0 && !prepared.is_retry;
        Ok(prepared.map(move |partial| {
            if is_reported {
                account.reject("invalid_json", rejected, &invalid.message);
            }
            PartialSuccess::join(partial.into_iter().chain([invalid]))
        }))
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

    fn prepare_spans(&self, request: &ExportRequest) -> Result<Prepared<'_>, IngestError> {
        let prepared = self.prepare_traces(request)?;
        let Prepared { items, is_retry, .. } = prepared;
        let tenant = request.tenant.clone();
        Ok(prepared.map(move |answer| {
            let uncounted = self.uncounted(answer, items.saturating_sub(answer.spans()));
            if !is_retry {
                for (reason, PartialSuccess { rejected, message }) in &uncounted {
                    self.tenants.access.account(&tenant).reject(reason, *rejected, message);
                }
            }
            PartialSuccess::join(uncounted.into_iter().map(|(_, partial)| partial))
        }))
    }

    /// The spans of a request that were not counted, by their reason.
    fn uncounted(
        &self,
        answer: TraceResponse,
        invalid: u64,
    ) -> Vec<(&'static str, PartialSuccess)> {
        let mut uncounted = Vec::new();
        let mut add = |reason, rejected: u64, why: &str| {
            let message = format!("spans rejected: {rejected} {why}");
            uncounted.push((reason, PartialSuccess { rejected, message }));
        };
        if answer.late > 0 {
            let age = Duration::from(self.config.max_span_age);
            add("span_too_old", answer.late, &format!("ended more than {age} ago"));
        }
        if answer.future > 0 {
            let ahead = Duration::from(self.config.max_span_ahead);
            add("span_too_far_ahead", answer.future, &format!("end more than {ahead} from now"));
        }
        if invalid > 0 {
            add("span_invalid", invalid, INVALID_SPANS);
        }
        uncounted
    }

    /// Prepares a request with logs or profiles, which an edge does not store. Its items are
    /// rejected unless the request is forwarded to a destination.
    fn prepare_unstored(&self, request: &ExportRequest) -> Result<Prepared<'_>, IngestError> {
        let signal = request.signal;
        let items = count_items(signal, &request.body).map_err(IngestError::BadData)?;
        if items == 0 || request.is_forwarded {
            return Ok(Prepared::unwritten(items, None));
        }
        let (counter, reason) = match signal {
            Signal::Logs => (&self.metrics.rejected_log_records, "otlp_logs"),
            _ => (&self.metrics.rejected_profiles, "otlp_profiles"),
        };
        let message = format!(
            "this edge accepts only traces and metrics, unless it has a destination for {}: add \
             one, or send them elsewhere",
            signal.name()
        );
        counter.add(items);
        self.tenants.access.account(&request.tenant).reject(reason, items, &message);
        Ok(Prepared::unwritten(items, Some(PartialSuccess { rejected: items, message })))
    }
}
