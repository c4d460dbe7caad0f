//! The values that some names have at one position, and what their frequencies say about it.

use std::cmp::Reverse;

use crate::tokens::TokenKind;

/// The number of different ids that span names must have at one position for it to be a parameter,
/// which gets a wildcard in the template. Status codes and versions have fewer values.
const MIN_IDS: usize = 20;
/// The number of different words that must have been seen at one position of span names for it to
/// be a parameter.
const MIN_WORDS: usize = 50;
/// The number of different words, including the estimated unseen ones, that a position of span
/// names must have to be a parameter. An API can have a hundred resources under one path.
const MIN_ESTIMATED_WORDS: usize = 250;
/// The number of different values that must have been seen at a suspected parameter to confirm it.
/// A position is suspected if similar span names have a parameter there.
const MIN_SUSPECTED_VALUES: usize = 12;
/// Replaces `MIN_ESTIMATED_WORDS` at a position where similar span names have a parameter.
const MIN_ESTIMATED_SUSPECTED_WORDS: usize = 100;
/// The values at a position of span names are taken as a fixed set of literals once there are at
/// least this many spans for each value that was seen only once.
const SPANS_PER_NEW_LITERAL: u64 = 10;
/// The tail of a column is all its words except this many most frequent ones. A word that has more
/// spans than the whole tail is a literal, and no value of a parameter.
const TAIL_RANK: usize = 32;
/// If the frequency drops from one word to the next by this factor more than Zipf's law predicts,
/// the words before the drop are literals, and no values of a parameter.
const STEEP_DROP: f64 = 1.5;
/// The margin for sampling noise in the search for outliers: the span counts of the rarer words are
/// raised by this many standard deviations before a word is compared with them.
const DEVIATIONS: f64 = 2.0;

pub(super) struct Column {
    pub(super) position: usize,
    pub(super) kind: TokenKind,
    /// The values at this position, each with its number of spans, the most frequent first.
    values: Vec<(u32, u64)>,
}

impl Column {
    pub(super) fn new(position: usize, kind: TokenKind, mut spans: Vec<(u32, u64)>) -> Self {
        spans.sort_unstable_by_key(|(value, _)| *value);
        let mut values: Vec<_> = spans
            .chunk_by(|a, b| a.0 == b.0)
            .map(|same| (same[0].0, same.iter().map(|(_, spans)| spans).sum()))
            .collect();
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

    /// Whether the sample has seen nearly all values of this position: by the Good-Turing estimate,
    /// the next span is unlikely to bring a new one.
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

    /// Estimates the number of different values at this position, including those that the sample
    /// lacks, with the Chao1 estimator.
    fn estimated_len(&self) -> usize {
        let once = self.seen_times(1);
        self.len() + once * once.saturating_sub(1) / (2 * (self.seen_times(2) + 1))
    }

    fn seen_times(&self, times: u64) -> usize {
        self.values.iter().filter(|(_, spans)| *spans == times).count()
    }
}
