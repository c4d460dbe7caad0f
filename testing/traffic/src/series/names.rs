//! The series of a group, under the shipped names, as they stand in a remote-write request.

use tributary_oracle::{BOUNDS_MS, Delta, kind_name, status_name};

use crate::protobuf::label;
use crate::spans::Group;

const CALLS: &str = "llm_traces_span_metrics_calls_total";
const LATENCY: &str = "llm_traces_span_metrics_latency";

/// Returns the encoded labels of each of a group's series, in the order of `values`.
pub(super) fn series(group: &Group) -> Vec<Vec<u8>> {
    let bounds = BOUNDS_MS.iter().map(u64::to_string).chain(["+Inf".into()]);
    let buckets = bounds.map(|le| labels(group, &format!("{LATENCY}_bucket"), Some(&le)));
    let rest = [CALLS.into(), format!("{LATENCY}_sum"), format!("{LATENCY}_count")];
    rest.iter().map(|name| labels(group, name, None)).chain(buckets).collect()
}

/// Returns the value of each of a group's series, as a scrape would find it when the group has
/// these totals.
pub(super) fn values(total: &Delta) -> impl Iterator<Item = f64> {
    let buckets = total.buckets.iter().scan(0, |below, calls| {
        *below += calls;
        Some(*below as f64)
    });
    // The sum is in milliseconds, like the bounds.
    [total.count as f64, total.sum_us as f64 / 1000.0, total.count as f64]
        .into_iter()
        .chain(buckets)
}

fn labels(group: &Group, name: &str, le: Option<&str>) -> Vec<u8> {
    let mut out = Vec::new();
    // The protocol requires labels to be sorted by name.
    for (name, value) in [
        ("__name__", Some(name)),
        ("le", le),
        ("service_name", Some(&group.service)),
        ("span_kind", Some(kind_name(group.kind as i32))),
        ("span_name", Some(&group.name)),
        ("status_code", Some(status_name(Some(group.status as i32)))),
    ] {
        if let Some(value) = value {
            out.extend(label(name, value));
        }
    }
    out
}
