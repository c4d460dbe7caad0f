//! A row of the table: what happened to one group in one minute.

use std::sync::Arc;

use parquet::data_type::ByteArray;
use tributary_model::{Delta, Family, Group, Layout, Naming, StatusCode};
use tributary_time::Timestamp;

/// One row of the export: the spans of one group in one minute. The numbers are in the units of a
/// [`Delta`], so that they are rounded only once, when they are encoded.
pub(crate) struct Row {
    pub(crate) group: Arc<GroupColumns>,
    /// The start of the minute.
    pub(crate) minute: Timestamp,
    pub(crate) count: u64,
    pub(crate) spans: u64,
    pub(crate) sum: u128,
    /// The fine buckets that have spans, in the order of their bounds.
    pub(crate) buckets: Vec<Bucket>,
}

pub(crate) struct Bucket {
    /// The exclusive lower bound, and the inclusive upper bound, which is `u64::MAX` if there is
    /// none.
    pub(crate) bounds_ns: (u64, u64),
    pub(crate) count: u64,
}

/// The values that all rows of a group share. Labels have their default names, so that the
/// configuration cannot change the schema.
pub(crate) struct GroupColumns {
    /// The service, the span's name, its kind and its status. The last three are empty for a group
    /// that sums up an amount, such as tokens.
    pub(crate) fixed_labels: [ByteArray; 4],
    pub(crate) other_labels: Vec<(ByteArray, ByteArray)>,
    /// The name of the amount that the group sums up, such as `input_tokens`, or empty for span
    /// metrics.
    pub(crate) sum_name: ByteArray,
    pub(crate) is_sum: bool,
    pub(crate) is_error: bool,
}

impl Row {
    pub(crate) fn new(group: Arc<GroupColumns>, minute: Timestamp) -> Self {
        Row { group, minute, count: 0, spans: 0, sum: 0, buckets: Vec::new() }
    }

    /// Adds a window. Buckets are identified by their bounds, since the windows of a minute may
    /// have different layouts.
    pub(crate) fn add(&mut self, layout: &Layout, delta: &Delta) {
        self.count = self.count.wrapping_add(delta.count);
        self.spans = self.spans.wrapping_add(delta.spans);
        self.sum = self.sum.wrapping_add(delta.sum);
        let bound = |index: usize| layout.fine_bounds_ns().get(index).copied().unwrap_or(u64::MAX);
        for &(index, count) in &delta.buckets {
            let index = usize::from(index);
            let bounds_ns = (index.checked_sub(1).map_or(0, bound), bound(index));
            match self.buckets.binary_search_by_key(&bounds_ns, |bucket| bucket.bounds_ns) {
                Ok(at) => self.buckets[at].count = self.buckets[at].count.wrapping_add(count),
                Err(at) => self.buckets.insert(at, Bucket { bounds_ns, count }),
            }
        }
    }

    /// The approximate size of the row with its labels, before it is compressed.
    pub(crate) fn bytes(&self) -> usize {
        let GroupColumns { fixed_labels, other_labels, .. } = &*self.group;
        let others = other_labels.iter().flat_map(|(name, value)| [name, value]);
        let labels = fixed_labels.iter().chain(others).map(|text| size_of_val(text) + text.len());
        size_of::<Row>() + size_of_val(&self.buckets[..]) + labels.sum::<usize>()
    }
}

impl GroupColumns {
    pub(crate) fn new(group: &Group) -> Self {
        let naming = Naming::default();
        let mut labels = naming.labels(group);
        let fixed_labels = [naming.service, naming.span_name, naming.kind, naming.status]
            .map(|name| labels.remove(&name).unwrap_or_default().as_str().into());
        GroupColumns {
            fixed_labels,
            other_labels: labels.iter().map(|(name, value)| (name.into(), value.into())).collect(),
            sum_name: group.family.key().into(),
            is_sum: matches!(group.family, Family::Sum(_)),
            is_error: group.status == StatusCode::Error,
        }
    }
}
