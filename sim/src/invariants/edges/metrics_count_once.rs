//! Invariant 3 for samples and OTLP deltas: what was acknowledged is stored, a delta counts once,
//! and nothing is stored that no client has sent.

use crate::invariants::{AllowedLosses, Violation, violated};
use crate::oracle::{DeltaSums, HeldMetrics, MetricsOracle};

const NAME: &str = "metrics count once";

/// Checks that `held`, the content of any subset of the shards, has only samples and deltas that
/// were sent.
pub(crate) fn metrics_were_sent(
    held: &HeldMetrics,
    oracle: &MetricsOracle,
) -> Result<(), Violation> {
    for (key, bits) in &held.samples {
        let sent = oracle.samples.get(key);
        if !sent.is_some_and(|sent| sent.values.contains(bits)) {
            return violated(NAME, format!("{key:?} has the bits {bits}, but {sent:?} was sent"));
        }
    }
    match excess(&held.deltas, &oracle.greatest_deltas()) {
        None => Ok(()),
        Some(what) => violated(NAME, format!("more is there than was sent: {what}")),
    }
}

/// Checks that every acknowledged sample and delta is stored, and that no request counts in part.
/// `held` is the content of all shards, once the cluster is idle.
pub(crate) fn metrics_count_once(
    held: &HeldMetrics,
    oracle: &MetricsOracle,
    allowed_losses: &AllowedLosses,
) -> Result<(), Violation> {
    let is_intact = |region: &str| allowed_losses.is_intact(region);
    let mut acked =
        oracle.samples.iter().filter(|(_, sent)| sent.acked_by.iter().copied().any(is_intact));
    if let Some((key, _)) = acked.find(|(key, _)| !held.samples.contains_key(*key)) {
        return violated(NAME, format!("the acknowledged sample {key:?} is missing"));
    }
    let [least, most] = oracle.bounds_of_deltas(&held.deltas, is_intact);
    if let Some(what) = excess(&least, &held.deltas) {
        return violated(NAME, format!("a delta is missing: {what}"));
    }
    match excess(&held.deltas, &most) {
        None => Ok(()),
        Some(what) => violated(NAME, format!("a request counts in part: {what}")),
    }
}

/// Describes the first of `sums` that is larger than its limit, or returns `None` if there is none.
pub(crate) fn excess(sums: &DeltaSums, limits: &DeltaSums) -> Option<String> {
    sums.iter().find_map(|(key, sum)| {
        let limit = limits.get(key).copied().unwrap_or(0);
        (*sum > limit).then(|| format!("{key:?} has {sum} against {limit}"))
    })
}
