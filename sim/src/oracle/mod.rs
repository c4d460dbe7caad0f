//! The clients' knowledge: which spans they sent, how often, and the outcome of each request.
//!
//! An acknowledged request counts once, however often it was sent. Any other request may count or
//! not, but only as a whole. Each request has a marker span in a group of its own, whose count
//! shows which is the case. So at the end there is exactly one correct result, which
//! [`tributary_oracle`] computes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use tributary_edge::TraceResponse;
use tributary_oracle::{Series, WINDOW_MS, WindowEnd};
use tributary_proto::{ProducerId, ShardId, Timeline};

mod metrics;
mod request;
mod sent;
mod span;
mod tally;

pub(crate) use metrics::{
    DELTA_METRIC, DeltaSums, HeldMetrics, MetricsOracle, QUEUE, SAMPLE_METRIC, SentDelta,
    metrics_tenant,
};
use request::{Expected, Outcome, Request};
pub(crate) use request::{Fate, Moment};
pub(crate) use sent::SentRequest;
pub(crate) use span::{FUTURE_S, LATENESS_S, Limits, MODEL, SentSpan};
pub(crate) use tally::{
    CALL_PREFIX, CROWDED, INSTANCE_PREFIX, MODEL_NAME, TOKENS_NAME, Tally, call_name, in_regions,
    tally_of,
};
use tributary_time::{Millis, Timestamp};

use crate::clock::now;

/// The width of the windows in which the oracle counts.
pub(crate) const WINDOW: Millis = Millis::from_ms(WINDOW_MS);

#[derive(Default)]
pub(crate) struct Oracle {
    requests: Vec<Request>,
    /// The tally of all spans that were sent, with each request as often as it may count.
    greatest: Tally,
    now: Moment,
    /// For a producer, the last moment after which it is known to have written to its journal.
    written: BTreeMap<ProducerId, Moment>,
}

/// One attempt to send a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    request: usize,
    number: usize,
    began: Moment,
}

/// The state of an edge when it acknowledged a request, which tells whether the spans came in time
/// for their windows.
pub(crate) struct AckedAt<'a> {
    pub(crate) producer: ProducerId,
    /// The highest time that the edge's clock has shown since the start of the first process that
    /// received the request.
    pub(crate) furthest: Timestamp,
    pub(crate) grace: Millis,
    /// The shards that know the producer, with the timelines in which they do.
    pub(crate) known: &'a BTreeMap<ShardId, Timeline>,
}

impl Oracle {
    /// Records a request that is about to be sent to the edge of `region`, and returns its number.
    pub(crate) fn note(&mut self, sent: &SentRequest, region: &str, shards: u16) -> usize {
        self.requests.push(Request::new(sent, region, shards));
        let request = self.requests.len() - 1;
        self.may_count_once_more(request);
        request
    }

    /// Records that an attempt to send the request has begun. An edge with a damaged journal may
    /// have forgotten the earlier ones.
    pub(crate) fn sends(&mut self, request: usize, is_damaged: bool) -> Attempt {
        let tries = &mut self.requests[request].tries;
        tries.push(Outcome::Unknown);
        let number = tries.len() - 1;
        if number > 0 && is_damaged {
            self.sends_beyond_memory(request);
        }
        Attempt { request, number, began: self.moment() }
    }

    /// Records that a request is sent again when the edge may have forgotten it, so that it may
    /// count once more.
    pub(crate) fn sends_beyond_memory(&mut self, request: usize) {
        self.requests[request].beyond_memory += 1;
        self.may_count_once_more(request);
    }

    pub(crate) fn acked(&mut self, sent: Attempt, response: TraceResponse, at: &AckedAt<'_>) {
        let request = &mut self.requests[sent.request];
        request.tries[sent.number] = Outcome::Acked;
        if sent.number == 0 {
            // This was the first attempt, so the edge has written to its journal since it began.
            let written = self.written.entry(at.producer).or_default();
            *written = sent.began.max(*written);
        }
        if request.response.is_some() {
            return;
        }
        request.response = Some(response);
        request.acked_at = now();
        if sent.number == 0 && at.furthest < request.marker_window_end + at.grace {
            request.awaited_in = at.known.values().copied().collect();
        }
        // The completeness time covers a window's spans if the shard knew their producer, and if
        // they were accepted before the producer could have flushed the window. The shard of a
        // span that may overflow is not known.
        for span in &mut request.spans {
            span.is_covered = at.furthest < window_end(span.end_ns) + at.grace
                && at.known.contains_key(&span.shard)
                && span.series.tenant != CROWDED;
        }
    }

    pub(crate) fn turned_away(&mut self, sent: Attempt) {
        self.requests[sent.request].tries[sent.number] = Outcome::TurnedAway;
    }

    pub(crate) fn refused(&mut self, sent: Attempt, by: ProducerId) {
        let at = self.moment();
        self.requests[sent.request].tries[sent.number] = Outcome::Refused { by, at };
    }

    /// Returns the first response to the request.
    pub(crate) fn first_response(&self, request: usize) -> Option<TraceResponse> {
        self.requests[request].response
    }

    /// The counts that the shards must have at least. `is_due` chooses spans by their region, their
    /// shard if that is known, and the period from their arrival to the end of their window.
    pub(crate) fn acked_tally(
        &self,
        is_due: impl Fn(&str, Option<ShardId>, RangeInclusive<Timestamp>) -> bool,
    ) -> Tally {
        self.tally(|request, span| {
            let (least, _) = request.may_count(self.fate(request));
            let shard = (span.series.tenant != CROWDED).then_some(span.shard);
            let period = request.sent_at..=request.acked_at.max(window_end(span.end_ns));
            let is_accepted = !span.is_borderline || request.takes_borderline() == Some(true);
            if is_accepted && is_due(&span.series.region, shard, period) { least } else { 0 }
        })
    }

    /// The counts that the shards may have at most.
    pub(crate) fn greatest_tally(&self) -> &Tally {
        &self.greatest
    }

    /// Returns the counts that a shard must hold once it is complete up to a time.
    pub(crate) fn covered_tally(&self, shard: ShardId, complete_to: Timestamp) -> Tally {
        self.tally(|_, span| {
            let is_covered =
                span.is_covered && span.shard == shard && window_end(span.end_ns) <= complete_to;
            u64::from(is_covered)
        })
    }

    /// Returns the exact expected counts. `found` supplies what the clients cannot know: which
    /// requests with an unknown outcome were counted, and how often a possibly forgotten one was.
    pub(crate) fn exact_tally(&self, found: &Tally) -> Tally {
        let spans_by_group = found.spans_by_group();
        let found = |series: &Arc<Series>| spans_by_group.get(series).copied().unwrap_or(0);
        self.tally(|request, span| {
            let (least, most) = request.may_count(self.fate(request));
            let counts = found(&request.marker).clamp(least, most);
            let takes_borderline = || {
                request.takes_borderline().unwrap_or_else(|| {
                    request.borderline.as_ref().is_some_and(|series| found(series) > 0)
                })
            };
            if !span.is_borderline || takes_borderline() { counts } else { 0 }
        })
    }

    /// Returns the marker of each request, with the request's fate and how often it was sent and
    /// may count.
    pub(crate) fn markers(&self) -> impl Iterator<Item = Marker<'_>> {
        self.requests.iter().map(|request| {
            let fate = self.fate(request);
            let (least, most) = request.may_count(fate);
            let tries = request.tries.len();
            let window_end = request.marker_window_end;
            Marker { request, series: &request.marker, window_end, fate, tries, least, most }
        })
    }

    fn fate(&self, request: &Request) -> Fate {
        request.fate(&self.written)
    }

    fn moment(&mut self) -> Moment {
        self.now.0 += 1;
        self.now
    }

    fn may_count_once_more(&mut self, request: usize) {
        for span in &self.requests[request].spans {
            self.greatest.add_span(Arc::clone(&span.series), span.end_ns, span.duration_ns);
        }
    }

    /// Builds a tally in which each span counts as often as `times` returns.
    fn tally(&self, times: impl Fn(&Request, &Expected) -> u64) -> Tally {
        let mut tally = Tally::default();
        for request in &self.requests {
            for span in &request.spans {
                for _ in 0..times(request, span) {
                    tally.add_span(Arc::clone(&span.series), span.end_ns, span.duration_ns);
                }
            }
        }
        tally
    }
}

/// A request's marker span, which is alone in its group. So its count tells how often the request
/// was counted.
pub(crate) struct Marker<'a> {
    request: &'a Request,
    pub(crate) series: &'a Arc<Series>,
    /// The end of the marker's window.
    pub(crate) window_end: Timestamp,
    pub(crate) fate: Fate,
    /// The number of attempts to send the request.
    pub(crate) tries: usize,
    /// The minimum number of times that the request counts.
    pub(crate) least: u64,
    /// The maximum number of times that the request counts.
    pub(crate) most: u64,
}

impl Marker<'_> {
    /// Whether all shards have been waiting for this span since a time, in these timelines.
    pub(crate) fn is_awaited(&self, timelines: &[Timeline], since: Timestamp) -> bool {
        self.request.awaited_in == timelines && self.request.acked_at <= since
    }
}

/// The end of the window in which a span with this end counts.
fn window_end(end_ns: u64) -> Timestamp {
    Timestamp::from_ms(WindowEnd::containing(end_ns).0)
}
