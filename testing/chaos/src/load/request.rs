//! One request: its bytes, which are the same in every attempt, and its expected counts.

use std::time::Instant;

use tributary_oracle::{Delta, WindowEnd};
use tributary_test_client::Body;
use tributary_traffic::corner_cases::{Drawn, GroupId, Tally};
use tributary_traffic::otlp::encode_traces;

#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) body: Body,
    pub(super) rejected: u64,
    deltas: Vec<(GroupId, WindowEnd, Delta)>,
    /// The time of the first attempt. The dedup window begins no earlier.
    pub(super) first_sent: Option<Instant>,
    /// Number of tries without a response.
    pub(super) unanswered: u32,
}

impl Request {
    pub(crate) fn new(drawn: Drawn) -> Self {
        let Drawn { spans, deltas, rejected } = drawn;
        let body = Body::new(&encode_traces(spans), None);
        Request { body, rejected, deltas, first_sent: None, unanswered: 0 }
    }

    pub(crate) fn add_to(&self, tally: &mut Tally) {
        for (group, end, delta) in &self.deltas {
            tally.add(*group, *end, delta);
        }
    }
}
