//! Counts the spans of a request, and recognises its retries.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::ready;
use tributary_access::Volume;
use tributary_model::{Signal, Tenant};
use tributary_otlp::pod::{FindPod, PodKey, PodLookup};
use tributary_otlp::{ClaimedCalls, OriginalName, ReceivedSpans, WalkError, Walked};
use tributary_receivers::{ExportRequest, IngestError, Prepared};
use tributary_runtime::injected_bugs::{self, InjectedBug};
use tributary_time::NanoTimestamp;

use crate::dedup::{Fingerprint, Registration, RegistrationGuard, Uptime};
use crate::input::answer::TraceResponse;
use crate::input::ingest::{EdgeHandle, PendingRequest, fingerprint};
use crate::input::tenants::EdgeTenant;
use crate::metrics::RequestCounts;

/// A trace request in protobuf.
#[derive(Clone, Debug)]
pub struct TraceRequest {
    pub tenant: Tenant,
    pub body: Bytes,
}

/// A newly registered request, which is not a retry. Its retries wait until the guard is finished
/// or dropped.
pub(crate) struct NewRequest {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) uptime: Uptime,
    pub(crate) guard: RegistrationGuard,
}

impl EdgeHandle {
    /// Counts a request. Once it has begun it is completed, even if the caller drops the future.
    pub async fn ingest(&self, request: TraceRequest) -> Result<TraceResponse, IngestError> {
        let request = ExportRequest::new(Signal::Traces, request.tenant, request.body);
        let commit = self.prepare_traces(&request)?.commit;
        drop(request);
        commit.await
    }

    /// Prepares a request as a [`Consumer`](tributary_receivers::Consumer) does, with a response
    /// that has more detail than OTLP's.
    pub fn prepare_traces(
        &self,
        request: &ExportRequest,
    ) -> Result<Prepared<'_, TraceResponse>, IngestError> {
        self.metrics.requests_received.add(1);
        let sender = self.tenants.get(&request.tenant);
        let NewRequest { fingerprint, uptime, guard } = match self.register(request) {
            Ok(new) => new,
            Err(retry) => return Ok(retry),
        };
        let arrival = self.clock.now_ns();
        let (walked, model_calls) =
            match self.check_limits().and_then(|()| self.walk(&sender, request, arrival)) {
                Ok(walked) => walked,
                Err(error) => {
                    guard.refuse(error.clone());
                    return Err(error);
                }
            };
        let answer = TraceResponse::from_walked(&walked);
        if answer == TraceResponse::default() {
            // A request without spans needs no record.
            guard.dismiss(answer);
            self.metrics.requests_accepted.add(1);
            return Ok(Prepared::unwritten(0, answer));
        }
        for (original, spans) in &walked.original_names {
            let OriginalName { service, name, has_template } = &**original;
            let sampler = &self.tenants.access.span_names;
            sampler.offer(&request.tenant, service, name, *has_template, *spans);
        }
        sender.account.ignore_weights(walked.ignored_weights);
        let items = answer.spans() + walked.invalid;
        let pending = PendingRequest {
            tenant: sender.account.tenant.clone(),
            counts: RequestCounts::from_walked(&walked),
            deltas: walked.partial,
            config: sender.walkers.config.clone(),
            exemplars: walked.exemplars,
            uptime,
            registered: guard,
            model_calls: Some(model_calls),
            offset: request.offset,
        };
        let record = self.reserve_request(&sender, fingerprint, arrival, pending, 0)?;
        let commit = async move {
            sender.account.add(Volume::Spans, answer.accepted);
            self.write(&sender, record).await.map(|()| answer)
        };
        Ok(Prepared {
            items,
            has_invalid_items: items > answer.spans(),
            is_retry: false,
            fingerprint: Some(fingerprint.0),
            commit: commit.boxed(),
        })
    }

    /// Registers a request in the dedup table. For a retry it returns `Err` with a prepared request
    /// that only waits for the response to the first attempt.
    pub(crate) fn register(
        &self,
        request: &ExportRequest,
    ) -> Result<NewRequest, Prepared<'_, TraceResponse>> {
        let fingerprint = fingerprint(&request.tenant, &request.body);
        let uptime = self.running.now();
        let first = match self.dedup.register(fingerprint, uptime) {
            Registration::New(guard) => return Ok(NewRequest { fingerprint, uptime, guard }),
            Registration::Known(answer) => ready(Ok(answer)).boxed(),
            Registration::InFlight(_) if injected_bugs::is(InjectedBug::WaiterAckedEarly) => {
                let sender = self.tenants.get(&request.tenant);
                let walked = self.walk(&sender, request, self.clock.now_ns());
                ready(walked.map(|(walked, _)| TraceResponse::from_walked(&walked))).boxed()
            }
            Registration::InFlight(first) => {
                first.map(|outcome| outcome.unwrap_or(Err(IngestError::Stopping))).boxed()
            }
        };
        let retry = Prepared {
            is_retry: true,
            commit: first,
            ..Prepared::unwritten(0, TraceResponse::default())
        };
        Err(retry.map(|answer| {
            self.metrics.requests_duplicate.add(1);
            answer
        }))
    }

    fn walk(
        &self,
        sender: &EdgeTenant,
        request: &ExportRequest,
        arrival: NanoTimestamp,
    ) -> Result<(Walked, ClaimedCalls), IngestError> {
        let find_pod = |key: PodKey<'_>| self.pods.as_ref()?.find(key, request.sender);
        let pods = self.pods.is_some().then_some::<FindPod<'_>>(&find_pod);
        let tenant = &request.tenant;
        let spans = ReceivedSpans { bytes: &request.body, tenant, arrival, pods };
        let mut claimed = ClaimedCalls::new(self.tenants.model_calls.clone(), tenant.clone());
        let walked = sender.walkers.with_walker(|walker| walker.walk_request(spans, &mut claimed));
        walked.map(|walked| (walked, claimed)).map_err(|error| match error {
            WalkError::BadSpans(_) => IngestError::BadData(error.to_string()),
            WalkError::TooMany { .. } => IngestError::TooLarge(error.to_string()),
        })
    }
}

#[cfg(test)]
#[path = "traces_test.rs"]
mod tests;
