//! The last two weeks of one subject, in steps of five minutes.

use tributary_query::source::SourceError;
use tributary_runtime::DAY_MS;

use crate::aggregates::{Aggregates, Names, Query, Row, Targets};
use crate::subject::Subject;
use crate::timeline::HOUR_MS;
use crate::totals::Totals;

/// The length of one step of a subject's past. The shards have summaries of this length.
pub(super) const PAST_STEP_MS: i64 = 5 * 60_000;
const PAST_MS: i64 = 14 * DAY_MS + 2 * HOUR_MS;

pub(super) struct Past {
    start_ms: i64,
    /// The prefix sums of the steps: entry `n` has the totals of the first `n` steps.
    sums: Vec<Totals>,
}

impl Past {
    /// Reads a subject's two weeks up to `end_ms`. The result has no requests if the subject is too
    /// large to be read.
    pub(super) async fn read(
        aggregates: &dyn Aggregates,
        names: &mut Names,
        subject: &Subject,
        end_ms: i64,
    ) -> Result<Self, SourceError> {
        let start_ms = end_ms.div_euclid(PAST_STEP_MS) * PAST_STEP_MS - PAST_MS;
        let steps = (PAST_MS / PAST_STEP_MS) as usize;
        let targets = Targets::One(&subject.target);
        let query =
            Query { targets, start_ms, steps, step_ms: PAST_STEP_MS, range_ms: PAST_STEP_MS };
        let mut by_step = vec![Totals::default(); steps];
        let mut add = |row: Row<'_>| {
            if subject.slice.contains(row.slice) {
                for (step, totals) in row.steps {
                    by_step[*step] += *totals;
                }
            }
        };
        unless_too_much(aggregates.read(query, names, &mut add).await)?;
        Ok(Past::from_steps(start_ms, by_step))
    }

    pub(super) fn from_steps(start_ms: i64, steps: impl IntoIterator<Item = Totals>) -> Self {
        let mut sum = Totals::default();
        let mut sums = vec![sum];
        for totals in steps {
            sum += totals;
            sums.push(sum);
        }
        Past { start_ms, sums }
    }

    /// The totals of the steps that begin in a time range, whose ends are rounded down.
    pub(super) fn totals(&self, start_ms: i64, end_ms: i64) -> Totals {
        let last = self.sums.len() as i64 - 1;
        let [start, end] = [start_ms, end_ms]
            .map(|time_ms| (time_ms - self.start_ms).div_euclid(PAST_STEP_MS).clamp(0, last));
        (self.sums[end as usize] - self.sums[start as usize]).lasting((end - start) * PAST_STEP_MS)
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
