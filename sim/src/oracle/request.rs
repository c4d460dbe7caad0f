//! A request as its client knows it: its spans, and the outcome of each attempt.

use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::sync::Arc;

use tributary_edge::TraceResponse;
use tributary_oracle::Series;
use tributary_proto::{ProducerId, ShardId, Timeline};
use tributary_time::Timestamp;

use super::sent::SentRequest;
use super::span::Limits;
use super::tally::series_of;
use super::window_end;
use crate::clock::now;

pub(crate) struct Request {
    pub(super) spans: Vec<Expected>,
    /// The group that only this request has a span in.
    pub(super) marker: Arc<Series>,
    pub(super) marker_window_end: Timestamp,
    /// The time of the first attempt.
    pub(super) sent_at: Timestamp,
    /// The time of the first acknowledgement. Until then, it equals `sent_at`.
    pub(super) acked_at: Timestamp,
    /// The timelines of the shards that knew the edge's producer when the request was acknowledged.
    /// Empty unless the marker came in time for its window.
    pub(super) awaited_in: Vec<Timeline>,
    /// The group of the request's borderline spans, if it has any.
    pub(super) borderline: Option<Arc<Series>>,
    pub(super) tries: Vec<Outcome>,
    /// The first response. Every later one has to be the same.
    pub(super) response: Option<TraceResponse>,
    /// How often the request was sent again when the edge might have forgotten it.
    pub(super) beyond_memory: u64,
}

/// One call that must be counted in one group if its request counts. A span gives several calls if
/// it has a weight, or counts in several families.
pub(super) struct Expected {
    pub(super) series: Arc<Series>,
    pub(super) end_ns: u64,
    pub(super) duration_ns: u64,
    pub(super) shard: ShardId,
    /// True for the first of the calls that one span gives.
    is_first: bool,
    pub(super) is_borderline: bool,
    /// True if the completeness time must not pass this call's window while the call is missing. It
    /// is set when the request is acknowledged.
    pub(super) is_covered: bool,
}

/// The result of one attempt to send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The attempt is in flight, was abandoned, or was lost with its edge. It may have counted.
    Unknown,
    Acked,
    /// The edge rejected the request before it wrote anything.
    TurnedAway,
    /// The edge could not write the request to its journal. It truncates the partial write before
    /// it writes anything else, unless the process dies first.
    Refused {
        by: ProducerId,
        at: Moment,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The request may count, but only as a whole.
    Unknown,
    Acked,
    /// Every attempt was rejected, so the request must not count.
    Refused,
}

impl Request {
    pub(super) fn new(sent: &SentRequest, region: &str, shards: u16) -> Self {
        let counted = sent.spans.iter().filter(|span| span.may_count());
        let expected = counted.flat_map(|span| {
            let calls = span
                .groups(region)
                .into_iter()
                .flat_map(|group| repeat_n(group, span.calls as usize));
            calls.enumerate().map(|(at, (group, duration_ns))| Expected {
                series: series_of(&span.tenant, &group),
                end_ns: span.end_ns,
                duration_ns,
                shard: ShardId(group.id(&span.tenant).shard(shards)),
                is_first: at == 0,
                is_borderline: span.limits == Limits::Borderline,
                is_covered: false,
            })
        });
        let spans: Vec<_> = expected.collect();
        let borderline = spans.iter().find(|span| span.is_borderline);
        Request {
            borderline: borderline.map(|span| Arc::clone(&span.series)),
            marker: series_of(&sent.tenant, &sent.marker.groups(region)[0].0),
            marker_window_end: window_end(sent.marker.end_ns),
            sent_at: now(),
            acked_at: now(),
            awaited_in: Vec::new(),
            spans,
            tries: Vec::new(),
            response: None,
            beyond_memory: 0,
        }
    }

    /// Derives the request's fate from its attempts. `written` has, for each producer, the last
    /// moment after which it is known to have written to its journal.
    pub(super) fn fate(&self, written: &BTreeMap<ProducerId, Moment>) -> Fate {
        let left_nothing = |outcome: &Outcome| match outcome {
            Outcome::Unknown | Outcome::Acked => false,
            Outcome::TurnedAway => true,
            Outcome::Refused { by, at } => written.get(by).is_some_and(|since| since > at),
        };
        if self.tries.contains(&Outcome::Acked) {
            Fate::Acked
        } else if !self.tries.is_empty() && self.tries.iter().all(left_nothing) {
            Fate::Refused
        } else {
            Fate::Unknown
        }
    }

    /// Returns the minimum and the maximum number of times that the request counts.
    pub(super) fn may_count(&self, fate: Fate) -> (u64, u64) {
        match fate {
            Fate::Refused => (0, 0),
            Fate::Acked => (1, 1 + self.beyond_memory),
            Fate::Unknown => (0, 1 + self.beyond_memory),
        }
    }

    /// Whether the edge has accepted the request's borderline spans. `None` until there is a
    /// response.
    pub(super) fn takes_borderline(&self) -> Option<bool> {
        let within =
            self.spans.iter().filter(|span| span.is_first && !span.is_borderline).count() as u64;
        self.response.map(|response| response.accepted > within)
    }
}

/// A logical time that orders the observations of the clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(pub(super) u64);
