//! The last two weeks of one subject, in steps of five minutes.

use tributary_query::source::SourceError;
use tributary_time::{Millis, Timestamp};

use crate::aggregates::{Aggregates, Names, Query, Row, Targets};
use crate::subject::Subject;
use crate::totals::Totals;

/// The resolution at which the last two weeks of a service or its calls are read. The shards have
/// summaries of this length.
pub(super) const PAST_STEP: Millis = Millis::from_mins(5);
const PAST: Millis = Millis::from_hours(14 * 24 + 2);

pub(super) struct Past {
    start: Timestamp,
    /// The prefix sums of the steps: entry `n` has the totals of the first `n` steps.
    sums: Vec<Totals>,
}

impl Past {
    /// Reads the two weeks before `end` for one service or pair of caller and callee. If the read
    /// exceeds the limits, the result has no requests.
    pub(super) async fn read(
        aggregates: &dyn Aggregates,
        names: &mut Names,
        subject: &Subject,
        end: Timestamp,
    ) -> Result<Self, SourceError> {
        let start = end.floor(PAST_STEP) - PAST;
        let steps = (PAST / PAST_STEP) as usize;
        let targets = Targets::One(&subject.target);
        let query = Query { targets, start, steps, step: PAST_STEP, range: PAST_STEP };
        let mut by_step = vec![Totals::default(); steps];
        let mut add = |row: Row<'_>| {
            if subject.slice.contains(row.slice) {
                for (step, totals) in row.steps {
                    by_step[*step] += *totals;
                }
            }
        };
        unless_too_much(aggregates.read(query, names, &mut add).await)?;
        Ok(Past::from_steps(start, by_step))
    }

    pub(super) fn from_steps(start: Timestamp, steps: impl IntoIterator<Item = Totals>) -> Self {
        let mut sum = Totals::default();
        let mut sums = vec![sum];
        for totals in steps {
            sum += totals;
            sums.push(sum);
        }
        Past { start, sums }
    }

    /// The totals from `start` to `end`. Both times are rounded down to the start of a step.
    pub(super) fn totals(&self, start: Timestamp, end: Timestamp) -> Totals {
        let last = self.sums.len() as i64 - 1;
        // The division rounds a time before the start up, to the same first step.
        let [from, to] = [start, end].map(|time| ((time - self.start) / PAST_STEP).clamp(0, last));
        (self.sums[to as usize] - self.sums[from as usize]).lasting((to - from) * PAST_STEP)
    }
}

/// Replaces the error that a read is too large by an empty result. A read that only adds detail to
/// an incident must not stop the examination.
pub(super) fn unless_too_much<T: Default>(read: Result<T, SourceError>) -> Result<T, SourceError> {
    match read {
        Err(SourceError::TooMuch(_)) => Ok(T::default()),
        other => other,
    }
}
