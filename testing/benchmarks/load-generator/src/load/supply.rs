//! The prepared requests, which are reused with new ids and times, and a log of those that were
//! acknowledged.

use std::collections::VecDeque;

use tributary_oracle::Tally;
use tributary_test_client::{Body, Compression};
use tributary_traffic::spans::{GroupIndex, Request};

pub(super) struct Supply {
    requests: Vec<Request>,
    idle: VecDeque<usize>,
    compression: Compression,
    /// The number of the latest stamp. Each load test begins with a different one.
    number: u64,
    acked: Vec<Sent>,
}

/// The index of a request that was sent, and the end time of its stamp.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    which: usize,
    end_ns: u64,
}

/// A request that is being sent. It has to be returned by [`Supply::put`].
pub(super) struct Sending {
    pub(super) sent: Sent,
    /// The request's bytes. An uncompressed body is borrowed from the prepared request, and has to
    /// go back to it.
    pub(super) body: Body,
    pub(super) spans: usize,
}

impl Supply {
    pub(super) fn new(requests: Vec<Request>, compression: Compression, number: u64) -> Self {
        Supply {
            idle: (0..requests.len()).collect(),
            requests,
            compression,
            number,
            acked: Vec::new(),
        }
    }

    /// Takes a request to send. Returns `None` if all are in flight.
    pub(super) fn take(&mut self, end_ns: u64) -> Option<Sending> {
        let which = self.idle.pop_front()?;
        self.number = self.number.wrapping_add(1);
        let request = &mut self.requests[which];
        request.stamp(self.number, end_ns);
        let body = match self.compression {
            Compression::None => Body { framed: request.lend(), encoding: None, is_json: false },
            compression => compression.compress(request.body()),
        };
        Some(Sending { sent: Sent { which, end_ns }, body, spans: request.spans() })
    }

    pub(super) fn put(&mut self, sending: Sending, acked: bool) {
        let Sending { sent, body, .. } = sending;
        if self.compression == Compression::None {
            self.requests[sent.which].take_back(body.framed);
        }
        self.idle.push_back(sent.which);
        if acked {
            self.acked.push(sent);
        }
    }

    pub(super) fn tally(&self, groups: usize) -> Tally<GroupIndex> {
        // A load test has many millions of spans. One tally for each group saves a search for each
        // of them.
        let mut by_group = vec![Tally::default(); groups];
        for sent in &self.acked {
            for (group, duration_ns, end_ns) in self.requests[sent.which].each_span(sent.end_ns) {
                by_group[group.0 as usize].add_span(group, end_ns, duration_ns);
            }
        }
        let mut tally = Tally::default();
        for part in &by_group {
            tally.merge(part);
        }
        tally
    }
}
