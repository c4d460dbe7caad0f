//! The deltas of one group, in a form that is small enough for a day of a large company.

use tributary_model::{Delta, SPAN_WEIGHT};

#[derive(Default)]
pub(crate) struct Windows {
    windows: Vec<Window>,
    /// The buckets of one window after the other, each with its number of spans.
    buckets: Vec<(u16, u32)>,
}

struct Window {
    end_s: u32,
    /// The index of its first bucket in `Windows::buckets`.
    first_bucket: u32,
    sum_us: u64,
}

/// A span as it counts in a group.
#[derive(Clone, Copy)]
pub(crate) struct Observation {
    pub(crate) window_end_s: u32,
    pub(crate) bucket: u16,
    pub(crate) duration_us: u64,
}

impl Windows {
    /// Counts a span, whose window must not be earlier than that of the last one.
    pub(crate) fn add(&mut self, span: Observation) {
        if self.windows.last().is_none_or(|last| last.end_s != span.window_end_s) {
            let first_bucket = self.buckets.len() as u32;
            self.windows.push(Window { end_s: span.window_end_s, first_bucket, sum_us: 0 });
        }
        let window = self.windows.last_mut().expect("the window was just added");
        window.sum_us += span.duration_us;
        let first = window.first_bucket as usize;
        match self.buckets[first..].binary_search_by_key(&span.bucket, |(bucket, _)| *bucket) {
            Ok(index) => self.buckets[first + index].1 += 1,
            Err(index) => self.buckets.insert(first + index, (span.bucket, 1)),
        }
    }

    pub(crate) fn last_end_s(&self) -> u32 {
        self.windows.last().map_or(0, |last| last.end_s)
    }

    /// Passes the end and the delta of each window to `take`.
    pub(crate) fn visit(&self, has_histogram: bool, mut take: impl FnMut(u32, &Delta)) {
        let mut delta = Delta::default();
        for (index, window) in self.windows.iter().enumerate() {
            let next = self.windows.get(index + 1);
            let end = next.map_or(self.buckets.len(), |next| next.first_bucket as usize);
            let buckets = &self.buckets[window.first_bucket as usize..end];
            delta.clear();
            delta.spans = buckets.iter().map(|(_, spans)| u64::from(*spans)).sum();
            delta.count = delta.spans * SPAN_WEIGHT;
            if has_histogram {
                delta.sum = u128::from(window.sum_us) * u128::from(SPAN_WEIGHT);
                for (bucket, spans) in buckets {
                    delta.buckets.push((*bucket, u64::from(*spans) * SPAN_WEIGHT));
                }
            }
            take(window.end_s, &delta);
        }
    }
}
