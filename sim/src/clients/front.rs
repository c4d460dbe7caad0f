//! A proxy between the clients and an edge. It forwards requests unchanged, unless a bug is injected into it.

use std::cell::RefCell;
use std::collections::BTreeMap;

use madsim::rand::{Rng, thread_rng};
use tributary_edge::{TraceAnswer, TraceRequest};
use tributary_model::Encoding;
use tributary_receivers::IngestError;

use crate::bug::InjectedBug;
use crate::cluster::Life;
use crate::traffic::Sent;

pub(super) struct Front {
    bug: Option<InjectedBug>,
    /// How often each request is on its way just now.
    under_way: RefCell<BTreeMap<usize, usize>>,
}

impl Front {
    pub(super) fn new(bug: Option<InjectedBug>) -> Self {
        Front { bug, under_way: RefCell::default() }
    }

    /// `is_repeat`: it was answered before.
    pub(super) async fn send(
        &self,
        request: usize,
        sent: &Sent,
        life: &Life,
        is_repeat: bool,
    ) -> Result<TraceAnswer, IngestError> {
        let _passing = Passing::new(self, request);
        if self.bug == Some(InjectedBug::WaiterAckedEarly)
            && self.under_way.borrow()[&request] > 1
            && let [answer] = sent.possible_answers()[..]
        {
            return Ok(answer);
        }
        let (tenant, body) = (sent.tenant.clone(), sent.body.clone());
        let asked = TraceRequest { tenant, encoding: Encoding::Protobuf, body };
        let answer = life.handle.ingest(asked).await;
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

/// Counts a request as under way while it lives.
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
