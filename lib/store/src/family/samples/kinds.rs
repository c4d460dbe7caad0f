//! Decides which value counts if a series has several for one time (decision 0141).

use tributary_model::{Point, keep_first_values};

/// How a sample was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SampleKind {
    /// A sample that counts only if it is the first of its time.
    Original,
    /// A sample that replaces the original of its time, and all earlier corrections.
    Correction,
}

/// The samples of one series. Each list is filled in the order in which its samples were written.
#[derive(Clone, Debug, Default)]
pub(crate) struct WrittenSamples {
    pub(crate) originals: Vec<Point>,
    pub(crate) corrections: Vec<Point>,
}

impl SampleKind {
    pub(crate) const ALL: [SampleKind; 2] = [SampleKind::Original, SampleKind::Correction];

    /// Sorts samples of this kind by time, and keeps the one that counts for each. They must be in
    /// the order in which they were written. Returns how many dropped originals had another value.
    pub(crate) fn deduplicate(self, points: &mut Vec<Point>) -> u64 {
        match self {
            SampleKind::Original => keep_first_values(points),
            SampleKind::Correction => {
                points.reverse();
                keep_first_values(points);
                0
            }
        }
    }
}

impl WrittenSamples {
    pub(crate) fn list(&mut self, kind: SampleKind) -> &mut Vec<Point> {
        match kind {
            SampleKind::Original => &mut self.originals,
            SampleKind::Correction => &mut self.corrections,
        }
    }

    pub(crate) fn clear(&mut self) {
        self.originals.clear();
        self.corrections.clear();
    }

    /// Sorts both lists by time, and keeps only the samples that count. Returns how many originals
    /// were dropped because an earlier one had another value.
    pub(crate) fn deduplicate(&mut self) -> u64 {
        let WrittenSamples { originals, corrections } = self;
        let conflicts = SampleKind::Original.deduplicate(originals);
        if !corrections.is_empty() {
            SampleKind::Correction.deduplicate(corrections);
            originals.retain(|(time, _)| {
                corrections.binary_search_by_key(time, |(corrected, _)| *corrected).is_err()
            });
        }
        conflicts
    }

    /// Returns the samples that count, in the order of their times.
    pub(crate) fn into_points(mut self) -> Vec<Point> {
        self.deduplicate();
        let WrittenSamples { originals: mut points, mut corrections } = self;
        if !corrections.is_empty() {
            points.append(&mut corrections);
            points.sort_by_key(|(time, _)| *time);
        }
        points
    }
}
