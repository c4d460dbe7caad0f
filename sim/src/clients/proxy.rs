//! A proxy between the clients and an edge. It forwards requests unchanged, unless a bug is
//! injected into it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use madsim::rand::{Rng, thread_rng};
use parking_lot::Mutex;
use tributary_edge::{EdgeHandle, TraceRequest, TraceResponse};
use tributary_forward::ForwardingConsumer;
use tributary_model::{Signal, Tenant};
use tributary_receivers::{Consumer, ExportRequest, IngestError, Prepared};

use crate::bug::InjectedBug;
use crate::cluster::RunningEdge;
use crate::oracle::SentRequest;

pub(super) struct EdgeProxy {
    bug: Option<InjectedBug>,
    /// The number of attempts of each request that are in flight.
    in_flight: RefCell<BTreeMap<usize, usize>>,
}

impl EdgeProxy {
    pub(super) fn new(bug: Option<InjectedBug>) -> Self {
        EdgeProxy { bug, in_flight: RefCell::default() }
    }

    /// Sends a request to the edge. `is_repeat` is true if the request has had a response before.
    pub(super) async fn send(
        &self,
        request: usize,
        sent: &SentRequest,
        life: &RunningEdge,
        is_repeat: bool,
    ) -> Result<TraceResponse, IngestError> {
        let _in_flight = InFlight::new(self, request);
        if self.bug == Some(InjectedBug::WaiterAckedEarly)
            && self.in_flight.borrow()[&request] > 1
            && let [response] = sent.possible_responses()[..]
        {
            return Ok(response);
        }
        let tenant = sent.tenant.clone();
        let body = sent.body.clone();
        let asked = TraceRequest { tenant, body };
        let response = ingest(life, asked).await;
        match self.bug {
            Some(InjectedBug::RefusedAfterWritten) if thread_rng().gen_ratio(1, 5) => {
                response.and_then(|_| Err(IngestError::Journal("injected".into())))
            }
            Some(InjectedBug::AnsweredAnew) if is_repeat => {
                let possible = sent.possible_responses();
                response.map(|_| possible[thread_rng().gen_range(0..possible.len())])
            }
            _ => response,
        }
    }
}

/// Passes a request through the edge's forwarding, if it has one, as the receivers do.
async fn ingest(life: &RunningEdge, request: TraceRequest) -> Result<TraceResponse, IngestError> {
    let Some((forwarding, destination)) = &life.forwarding else {
        return life.handle.ingest(request).await;
    };
    let TraceRequest { tenant, body } = request;
    let request = ExportRequest::new(Signal::Traces, tenant, body);
    let counting = Arc::new(Counting { edge: life.handle.clone(), response: Mutex::default() });
    let forwarding = ForwardingConsumer { next: counting.clone(), ..forwarding.clone() };
    forwarding.consume(request.clone()).await?;
    destination.expect(&request.tenant, &request.body);
    Ok(*counting.response.lock())
}

/// A consumer that wraps the edge and keeps its `TraceResponse`, which has more detail than the
/// OTLP response.
struct Counting {
    edge: EdgeHandle,
    response: Mutex<TraceResponse>,
}

impl Consumer for Counting {
    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError> {
        self.edge.admit(signal, tenant)
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        Ok(self.edge.prepare_traces(&request)?.map(|response| {
            *self.response.lock() = response;
            None
        }))
    }
}

/// Counts a request as in flight until it is dropped.
struct InFlight<'a> {
    proxy: &'a EdgeProxy,
    request: usize,
}

impl<'a> InFlight<'a> {
    fn new(proxy: &'a EdgeProxy, request: usize) -> Self {
        *proxy.in_flight.borrow_mut().entry(request).or_default() += 1;
        InFlight { proxy, request }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut in_flight = self.proxy.in_flight.borrow_mut();
        if let Some(times) = in_flight.get_mut(&self.request) {
            *times -= 1;
        }
    }
}
