//! The native histograms among the values of a series or of a result.

use tributary_model::NativeHistogram;

use crate::memory::POINT_BYTES;
use crate::shared_histogram::SharedHistogram;

/// The native histograms in a column of values, by index. Where a value is a histogram, the float
/// at that index is NaN. A column without histograms takes no memory.
#[derive(Clone, Debug, Default)]
pub struct NativeColumn(Vec<Option<SharedHistogram>>);

impl NativeColumn {
    /// True if the column is known to have no histogram. It can be false after all were removed.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn get(&self, index: usize) -> Option<&SharedHistogram> {
        self.0.get(index)?.as_ref()
    }

    #[inline]
    pub fn set(&mut self, index: usize, histogram: Option<SharedHistogram>) {
        if index >= self.0.len() && histogram.is_some() {
            self.0.resize(index + 1, None);
        }
        if let Some(slot) = self.0.get_mut(index) {
            *slot = histogram;
        }
    }

    /// The histograms, each with its index.
    pub fn iter(&self) -> impl Iterator<Item = (usize, &SharedHistogram)> {
        self.0
            .iter()
            .enumerate()
            .filter_map(|(index, histogram)| Some((index, histogram.as_ref()?)))
    }

    /// Returns a new column with the histograms at the given indexes, in that order.
    pub fn select(&self, indexes: impl Iterator<Item = usize>) -> Self {
        if self.is_empty() {
            Self::default()
        } else {
            indexes.map(|index| self.get(index).cloned()).collect()
        }
    }

    /// The memory of the histograms, counted in points. A histogram that consecutive values share
    /// counts once.
    pub fn points(&self) -> usize {
        let is_same = |a: &Option<SharedHistogram>, b: &Option<SharedHistogram>| {
            a.as_ref().zip(b.as_ref()).is_some_and(|(a, b)| a.is_same(b))
        };
        self.0.chunk_by(is_same).filter_map(|same| same[0].as_deref()).map(points_of).sum()
    }

    /// The size, counted in points, of the repetitions of shared histograms, which
    /// [`points`](Self::points) omits. They take no memory, but count when the column is written
    /// out or computed with.
    pub(crate) fn repeated_points(&self) -> usize {
        self.iter().map(|(_, histogram)| points_of(histogram)).sum::<usize>() - self.points()
    }
}

/// The number of floats that would take as much memory as a histogram.
pub fn points_of(histogram: &NativeHistogram) -> usize {
    histogram.bytes() / POINT_BYTES
}

impl FromIterator<Option<SharedHistogram>> for NativeColumn {
    fn from_iter<I: IntoIterator<Item = Option<SharedHistogram>>>(histograms: I) -> Self {
        let mut column = NativeColumn::default();
        for (index, histogram) in histograms.into_iter().enumerate() {
            column.set(index, histogram);
        }
        column
    }
}

impl PartialEq for NativeColumn {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}
