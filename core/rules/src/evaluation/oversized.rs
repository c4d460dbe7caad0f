//! Leaves out the results of a rule that the shards would refuse, so that they cost nothing else.

use tributary_model::codec::Writer;
use tributary_model::{Labels, Limit, SampleValue};

use super::error::EvaluationError;

/// The number of characters of a series' labels that an error quotes.
const QUOTED_CHARS: usize = 200;

/// Counts the samples of one rule that were dropped for being too large to store, and builds the
/// rule's error from them.
#[derive(Default)]
pub(crate) struct Oversized(Option<EvaluationError>);

impl Oversized {
    /// Whether a sample is small enough to be stored. If not, it is counted for the rule's error.
    pub(crate) fn admits(&mut self, labels: &Labels, value: &SampleValue) -> bool {
        let fits = Limit::SAMPLE_BYTES.check(value.heap_bytes());
        let Err(limit) = fits.and_then(|()| Limit::SERIES_BYTES.check(encoded_bytes(labels)))
        else {
            return true;
        };
        if let Some(EvaluationError::TooLarge { count, .. }) = &mut self.0 {
            *count += 1;
        } else {
            let series = labels.to_string().chars().take(QUOTED_CHARS).collect();
            self.0 = Some(EvaluationError::TooLarge { count: 1, series, limit });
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
