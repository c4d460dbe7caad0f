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
use crate::cluster::Life;
use crate::traffic::Sent;

pub(super) struct Front {
    bug: Option<InjectedBug>,
    /// The number of attempts of each request that are in flight.
    under_way: RefCell<BTreeMap<usize, usize>>,
}

impl Front {
    pub(super) fn new(bug: Option<InjectedBug>) -> Self {
        Front { bug, under_way: RefCell::default() }
    }

    /// Sends a request to the edge. `is_repeat` is true if the request has had a response before.
    pub(super) async fn send(
        &self,
        request: usize,
        sent: &Sent,
        life: &Life,
        is_repeat: bool,
    ) -> Result<TraceResponse, IngestError> {
        let _passing = Passing::new(self, request);
        if self.bug == Some(InjectedBug::WaiterAckedEarly)
            && self.under_way.borrow()[&request] > 1
            && let [answer] = sent.possible_answers()[..]
        {
            return Ok(answer);
        }
        let tenant = sent.tenant.clone();
        let body = sent.body.clone();
        let asked = TraceRequest { tenant, body };
        let answer = ingest(life, asked).await;
        match self.bug {
            Some(InjectedBug::RefusedAfterWritten) if thread_rng().gen_ratio(1, 5) => {
                answer.and_then(|_| Err(IngestError::Journal("injected".into())))
            }
            Some(InjectedBug::AnsweredAnew) if is_repeat => {
                let possible = sent.possible_answers();
                answer.map(|_| possible[thread_rng().gen_range(0..possible.len())])
            }
            _ => answer,
        }
    }
}

/// Passes a request through the edge's forwarding, if it has one, as the receivers do.
async fn ingest(life: &Life, request: TraceRequest) -> Result<TraceResponse, IngestError> {
    let Some((forwarding, destination)) = &life.forwarding else {
        return life.handle.ingest(request).await;
    };
    let TraceRequest { tenant, body } = request;
    let request = ExportRequest::new(Signal::Traces, tenant, body);
    let counting = Arc::new(Counting { edge: life.handle.clone(), answer: Mutex::default() });
    let forwarding = ForwardingConsumer { next: counting.clone(), ..forwarding.clone() };
    forwarding.consume(request.clone()).await?;
    destination.expect(&request.tenant, &request.body);
    Ok(*counting.answer.lock())
}

/// A consumer that wraps the edge and keeps its `TraceResponse`, which has more detail than the
/// OTLP response.
struct Counting {
    edge: EdgeHandle,
    answer: Mutex<TraceResponse>,
}

impl Consumer for Counting {
    fn admit(&self, signal: Signal, tenant: &Tenant) -> Result<(), IngestError> {
        self.edge.admit(signal, tenant)
    }

    fn prepare(&self, request: ExportRequest) -> Result<Prepared<'_>, IngestError> {
        Ok(self.edge.prepare_traces(&request)?.map(|answer| {
            *self.answer.lock() = answer;
            None
        }))
    }
}

/// Counts a request as in flight until it is dropped.
struct Passing<'a> {
    front: &'a Front,
    request: usize,
}

impl<'a> Passing<'a> {
    fn new(front: &'a Front, request: usize) -> Self {
        *front.under_way.borrow_mut().entry(request).or_default() += 1;
        Passing { front, request }
    }
}

impl Drop for Passing<'_> {
    fn drop(&mut self) {
        let mut under_way = self.front.under_way.borrow_mut();
        if let Some(times) = under_way.get_mut(&self.request) {
            *times -= 1;
        }
    }
}
