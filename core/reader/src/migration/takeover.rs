//! Decides from when on the spans of a service have taken over from its old series.
//!
//! An **attempt** begins with a span. It adds up by how many calls the spans lead, if the old system's
//! calls count with nine tenths. The lead is there for old counters that show calls late, so it is at
//! most the spans of the previous period. The attempt fails when the spans fall behind, and the next
//! span begins a new one. It becomes final when it has lasted for an hour and a hundred spans.
//!
//! | spans in each period | old calls in each period | the cutover is |
//! |---|---|---|
//! | 0, **600**, 600, … | 600, 600, 600, … | at the first span |
//! | 1, 0, **600**, … | 600, 600, 600, … | not at the stray span |
//! | 6000, 0, 0, … | 600, 600, 600, … | not at the load test |
//! | 150, 300, **600**, … | 600, 600, 600, … | at the end of the rollout |
//! | 0, **300**, 300, … | 600, 0, 0, … | where the old system was turned off |

use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

/// The length of the periods in which calls are compared. In hourly rollups, it is an hour.
pub(super) const PERIOD: Millis = Millis::from_mins(10);
/// The share of the old calls that the spans have to reach. Prometheus's `increase` of ten minutes
/// can be a tenth too high.
const SHARE: f64 = 0.9;
/// The share that is enough in the first minutes, less the deviation of random traffic.
const RECENT_SHARE: f64 = 0.8;
/// The number of calls by which the spans may be behind, which matters only for a quiet service.
const SLACK: f64 = 2.0;
/// How long an attempt has to last, and how many spans it needs, to be final.
const FINAL_AFTER: Millis = Millis::HOUR;
const FINAL_SPANS: f64 = 100.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Takeover {
    rule: Rule,
    attempt: Option<Attempt>,
    is_final: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Rule {
    /// The spans have to keep up with the old series.
    KeepsUp,
    /// The first span takes over. The tenant has set a time for its cutover, and only the services
    /// that have no spans by then keep their old series.
    FirstSpan,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    start: Timestamp,
    spans: f64,
    lead: f64,
}

impl Takeover {
    pub(super) fn new(rule: Rule) -> Self {
        Takeover { rule, attempt: None, is_final: false }
    }

    /// Returns a takeover with the same rule, whose attempt has just begun.
    pub(super) fn restarted(self, start: Timestamp) -> Self {
        Takeover { attempt: Some(Attempt::new(start)), ..Takeover::new(self.rule) }
    }

    /// Adds the calls of the next period, or those of the next window.
    pub(super) fn add(&mut self, period: TimeRange, spans: f64, old_calls: f64) {
        if self.is_final || (self.attempt.is_none() && spans <= 0.0) {
            return;
        }
        let attempt = self.attempt.get_or_insert(Attempt::new(period.from));
        let gain = spans - SHARE * old_calls;
        attempt.spans += spans;
        attempt.lead += gain;
        if period.to - period.from >= PERIOD {
            attempt.lead = attempt.lead.min(spans + SLACK);
        }
        let has_lasted = attempt.start < period.from
            && period.to - attempt.start >= FINAL_AFTER
            && attempt.spans >= FINAL_SPANS;
        self.is_final =
            attempt.lead > 0.0 && gain > 0.0 && (has_lasted || self.rule == Rule::FirstSpan);
        if attempt.lead < -SLACK {
            self.attempt = None;
        }
    }

    /// The start of the period from which on the spans have taken over, as far as is known yet.
    pub(super) fn start(&self) -> Option<Timestamp> {
        self.attempt.filter(|attempt| attempt.lead > 0.0).map(|attempt| attempt.start)
    }

    pub(super) fn has_attempt(&self) -> bool {
        self.attempt.is_some()
    }

    /// Whether later periods cannot change the result.
    pub(super) fn is_final(&self) -> bool {
        self.is_final
    }
}

/// Returns the first window with spans, if the spans have just begun and are about as many as the old
/// calls since then. Both lists have one entry for each of the latest windows.
///
/// A few minutes are too short for the usual rule, since the old calls of a window are only an average.
/// If that rule failed by chance after the old system was turned off, a service would seem silent.
pub(super) fn recent_switch(spans: &[f64], old_calls: &[f64]) -> Option<usize> {
    let first = spans.iter().position(|spans| *spans > 0.0).filter(|first| *first > 0)?;
    let spans: f64 = spans[first..].iter().sum();
    let old_calls: f64 = old_calls[first..].iter().sum();
    (spans >= RECENT_SHARE * old_calls - old_calls.sqrt()).then_some(first)
}

impl Attempt {
    fn new(start: Timestamp) -> Self {
        Attempt { start, spans: 0.0, lead: 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the period of ten minutes in which the spans take over.
    fn start(spans: &[u32], old_calls: &[u32]) -> Option<i64> {
        let length = Millis::from_mins(10);
        let mut takeover = Takeover::new(Rule::KeepsUp);
        for (number, (spans, old_calls)) in (0..).zip(spans.iter().zip(old_calls.iter().cycle())) {
            let from = Timestamp::EPOCH + number * length;
            takeover.add(
                TimeRange { from, to: from + length },
                (*spans).into(),
                (*old_calls).into(),
            );
        }
        takeover.start().map(|start| (start - Timestamp::EPOCH) / length)
    }

    #[test]
    fn spans_take_over_when_they_keep_up_with_the_old_calls() {
        assert_eq!(start(&[0, 600, 600], &[600]), Some(1));
        assert_eq!(start(&[1, 0, 600], &[600]), Some(2));
        assert_eq!(start(&[150, 300, 450, 600], &[600]), Some(3));
        assert_eq!(start(&[0, 300, 300], &[600, 0, 0]), Some(1));
        assert_eq!(start(&[6000, 0, 0, 0, 0, 0, 0], &[600]), None);
        assert_eq!(start(&[600, 0, 0, 600, 0, 0], &[0, 600, 0]), Some(0), "the old calls are late");
        assert_eq!(start(&[300; 10], &[600, 0, 0, 0, 600, 600, 600, 600, 600, 600]), None);
        assert_eq!(start(&[300; 20], &[600]), None);
    }

    #[test]
    fn a_recent_switch_is_accepted_although_its_first_spans_are_few_by_chance() {
        let old_calls = [10.4; 7];
        assert_eq!(recent_switch(&[0.0, 6.0, 12.0, 7.0, 9.0, 11.0, 6.0], &old_calls), Some(1));
        assert_eq!(recent_switch(&[0.0, 5.0, 4.0, 6.0, 5.0, 5.0, 4.0], &old_calls), None);
        assert_eq!(recent_switch(&[0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 1.0], &old_calls), None);
        assert_eq!(recent_switch(&[8.5; 7], &old_calls), None, "these spans have not just begun");
    }

    #[test]
    fn only_a_takeover_that_has_lasted_survives_the_end_of_the_spans() {
        assert_eq!(start(&[600, 600, 0, 0, 0, 0, 0, 0], &[600]), None);
        assert_eq!(start(&[600, 600, 600, 600, 600, 600, 0, 0], &[600]), Some(0));
    }

    #[test]
    fn stray_span_is_not_final_however_long_there_are_no_old_calls() {
        let mut spans = [0; 200];
        let mut old_calls = [0; 200];
        spans[0] = 1;
        old_calls[150..].fill(1);
        assert_eq!(start(&spans[..150], &old_calls), Some(0));
        assert_eq!(start(&spans, &old_calls), None);
    }
}
