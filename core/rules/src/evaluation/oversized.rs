//! Leaves out the results of a rule that the shards would refuse, or that exceed its tenant's limit
//! of series, so that they cost nothing else.

use tributary_model::codec::Writer;
use tributary_model::{Labels, Limit, SampleValue};

use super::error::EvaluationError;
use super::querier::Querier;
use crate::shortened::shortened;

/// The number of characters of a series' labels that an error quotes.
const QUOTED_CHARS: usize = 200;

/// Counts the samples of one rule that were dropped and builds the rule's error from them.
#[derive(Default)]
pub(crate) struct Oversized(Option<EvaluationError>);

impl Oversized {
    /// Whether a sample is small enough to be stored, and its series within the tenant's budget. If
    /// not, it is counted for the rule's error.
    pub(crate) fn admits(
        &mut self,
        querier: &Querier,
        labels: &Labels,
        value: &SampleValue,
    ) -> bool {
        let count = 1;
        let quoted = || shortened(&labels.to_string(), QUOTED_CHARS);
        let fits = Limit::SAMPLE_BYTES.check(value.heap_bytes());
        let fits = fits.and_then(|()| Limit::SERIES_BYTES.check(encoded_bytes(labels)));
        let admitted = fits.and_then(|()| querier.budget.admit(&querier.lane.tenant, labels));
        let Err(limit) = admitted else { return true };
        match &mut self.0 {
            Some(
                EvaluationError::TooLarge { count, .. }
                | EvaluationError::TooManySeries { count, .. },
            ) => *count += 1,
            _ if fits.is_err() => {
                self.0 = Some(EvaluationError::TooLarge { count, series: quoted(), limit });
            }
            _ => self.0 = Some(EvaluationError::TooManySeries { count, series: quoted(), limit }),
        }
        false
    }

    pub(crate) fn into_error(self) -> Option<EvaluationError> {
        self.0
    }
}

fn encoded_bytes(labels: &Labels) -> usize {
    let mut w = Writer::onto(Vec::with_capacity(labels.bytes() + 1));
    labels.encode(&mut w);
    w.len()
}
