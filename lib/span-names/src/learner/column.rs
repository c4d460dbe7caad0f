//! The values that some names have at one position, and what their frequencies say about it.

use std::cmp::Reverse;

use crate::tokens::TokenKind;

/// So many different ids make a parameter. Status codes and versions are fewer.
const MIN_IDS: usize = 20;
/// Words make a parameter if so many were seen, and so many are estimated to exist. An API can have
/// a hundred resources under one path.
const MIN_WORDS: usize = 50;
const MIN_ESTIMATED_WORDS: usize = 250;
/// The lower thresholds for a position at which similar names have a parameter.
const MIN_SUSPECTED_VALUES: usize = 12;
const MIN_ESTIMATED_SUSPECTED_WORDS: usize = 100;
/// The values are taken as literals if at most one in so many spans has brought a new one.
const SPANS_PER_NEW_LITERAL: u64 = 10;
/// A word that has more spans than all values beyond this rank together is a literal.
const TAIL_RANK: usize = 32;
/// So are the words above a drop in frequency that is so many times as steep as Zipf's law.
const STEEP_DROP: f64 = 1.5;
/// Frequencies are raised by so many standard deviations of the sampling before they are compared.
const DEVIATIONS: f64 = 2.0;

pub(super) struct Column {
    pub(super) position: usize,
    pub(super) kind: TokenKind,
    /// Each value with its spans, the most frequent first.
    values: Vec<(u32, u64)>,
}

impl Column {
    pub(super) fn new(position: usize, kind: TokenKind, mut spans: Vec<(u32, u64)>) -> Self {
        spans.sort_unstable_by_key(|(value, _)| *value);
        let total = |same: &[(u32, u64)]| (same[0].0, same.iter().map(|(_, spans)| spans).sum());
        let mut values = Vec::from_iter(spans.chunk_by(|a, b| a.0 == b.0).map(total));
        values.sort_by_key(|(_, spans)| Reverse(*spans));
        Column { position, kind, values }
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn is_parameter(&self, is_suspected: bool) -> bool {
        let (seen, estimated) = match (self.kind, is_suspected) {
            (TokenKind::Id, false) => (MIN_IDS, MIN_IDS),
            (TokenKind::Id, true) => (MIN_SUSPECTED_VALUES, MIN_IDS),
            (_, false) => (MIN_WORDS, MIN_ESTIMATED_WORDS),
            (_, true) => (MIN_SUSPECTED_VALUES, MIN_ESTIMATED_SUSPECTED_WORDS),
        };
        self.len() >= seen && self.estimated_len() >= estimated
    }

    /// Whether the next span is unlikely to bring a new value, by the estimate of Good and Turing.
    pub(super) fn has_settled(&self) -> bool {
        let spans: u64 = self.values.iter().map(|(_, spans)| spans).sum();
        SPANS_PER_NEW_LITERAL * self.seen_times(1) as u64 <= spans
    }

    /// The words that are too frequent to be values of the same parameter as the others, as `me` is
    /// among user names. Some users are far more active than others, so the mean is no measure.
    pub(super) fn outliers(&self) -> impl Iterator<Item = u32> {
        let raised = |spans: u64| (spans + 1) as f64 + DEVIATIONS * (spans as f64).sqrt();
        let tail = raised(self.values.iter().skip(TAIL_RANK).map(|(_, spans)| spans).sum());
        let stands_out = |rank: &usize| {
            let spans = self.values[rank - 1].1 as f64;
            let by_zipf = raised(self.values[*rank].1) * (rank + 1) as f64 / *rank as f64;
            spans > STEEP_DROP * by_zipf || (self.len() >= 2 * TAIL_RANK && spans > tail)
        };
        let ranks = if self.kind == TokenKind::Word { self.len() } else { 0 };
        let outliers = (1..ranks).rfind(stands_out).unwrap_or(0);
        self.values[..outliers].iter().map(|(value, _)| *value)
    }

    /// The estimator Chao1 for the number of values, including those that the sample lacks.
    fn estimated_len(&self) -> usize {
        let once = self.seen_times(1);
        self.len() + once * once.saturating_sub(1) / (2 * (self.seen_times(2) + 1))
    }

    fn seen_times(&self, times: u64) -> usize {
        self.values.iter().filter(|(_, spans)| *spans == times).count()
    }
}
