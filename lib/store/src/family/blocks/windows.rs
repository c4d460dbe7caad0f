//! The deltas of one group and layout, by the ends of their windows.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use tributary_model::{Delta, WindowEnd};

use crate::family::RetentionCutoffs;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Windows(BTreeMap<WindowEnd, Delta>);

impl Windows {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// In ascending order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (WindowEnd, &Delta)> {
        self.0.iter().map(|(end, delta)| (*end, delta))
    }

    pub(crate) fn ends(&self) -> impl DoubleEndedIterator<Item = WindowEnd> {
        self.0.keys().copied()
    }

    /// Adds a delta to that of its window.
    pub(crate) fn add(&mut self, end: WindowEnd, delta: Delta) {
        match self.0.entry(end) {
            Entry::Vacant(window) => _ = window.insert(delta),
            Entry::Occupied(mut window) => window.get_mut().merge(&delta),
        }
    }

    /// Removes and returns the windows for whose end `is_taken` returns true.
    pub(crate) fn take(&mut self, mut is_taken: impl FnMut(WindowEnd) -> bool) -> Windows {
        Windows(self.0.extract_if(.., |end, _| is_taken(*end)).collect())
    }

    /// Splits into the windows that end at `time_ms` or before, and the later ones.
    pub(crate) fn split(mut self, time_ms: i64) -> (Windows, Windows) {
        let later = time_ms.checked_add(1).map(|next_ms| self.0.split_off(&WindowEnd(next_ms)));
        (self, Windows(later.unwrap_or_default()))
    }

    /// Moves each delta to the window that `new_end` returns for it.
    pub(crate) fn moved(self, mut new_end: impl FnMut(WindowEnd) -> WindowEnd) -> Windows {
        self.0.into_iter().map(|(end, delta)| (new_end(end), delta)).collect()
    }

    /// Merges windows into the wider ones of the tier that they belong to.
    pub(crate) fn retained(self, cutoffs: RetentionCutoffs) -> Windows {
        let is_unchanged = self.ends().next().is_none_or(|first| first.0 > cutoffs.raw_ms);
        if is_unchanged { self } else { self.moved(|end| cutoffs.window(end)) }
    }

    pub(crate) fn merge(&mut self, other: Windows) {
        if self.is_empty() {
            *self = other;
        } else {
            other.0.into_iter().for_each(|(end, delta)| self.add(end, delta));
        }
    }
}

/// Deltas of the same window are added up.
impl FromIterator<(WindowEnd, Delta)> for Windows {
    fn from_iter<I: IntoIterator<Item = (WindowEnd, Delta)>>(deltas: I) -> Self {
        let mut windows = Windows::default();
        deltas.into_iter().for_each(|(end, delta)| windows.add(end, delta));
        windows
    }
}
