//! Derives the default threshold of a latency objective from a service's own history. It is the
//! usual one, unless the service has never met that.

use std::collections::BTreeMap;

use tributary_model::{Family, METRIC_NAME, Metric, NESTED, Naming, Tenant};
use tributary_query::source::{AggregateOp, Aggregation, Grouping, SourceError};
use tributary_query::{Statistic, Steps, Warning};
use tributary_reader::{AggregateRequest, QueryReads, SampleFunction};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use super::USUAL_WITHIN;

/// The default SLO latency threshold of each service whose history has been examined, by the
/// service's name.
pub(crate) type Thresholds = BTreeMap<String, Millis>;

const HISTORY_HOURS: i64 = 7 * 24;
/// The hours of history below which a service's latency threshold is derived from the p99 of
/// 5-minute steps instead of whole hours, since one incident may touch most of its hours.
const YOUNG_HOURS: i64 = 6;
const SHORT_STEP: Millis = Millis::from_mins(5);
/// The values that a derived SLO latency threshold can have, in seconds. They are few, since each
/// one that is in use takes nine rules.
const CHOICES_S: [i64; 10] = [1, 2, 5, 10, 20, 60, 120, 300, 900, 3600];
/// The minimum ratio of a newly derived SLO latency threshold to the service's usual p99.
const MARGIN: f64 = 1.5;
/// The limit for the total size of the service names, which are stored in the cluster metadata.
/// Further services get no threshold.
const MAX_NAMES_BYTES: usize = 512 << 10;

/// Derives each service's default SLO latency threshold from its last seven days. A threshold in
/// `present` is kept while it still fits.
pub(crate) async fn derive_thresholds(
    source: &QueryReads,
    tenant: &Tenant,
    naming: &Naming,
    present: &Thresholds,
    now: Timestamp,
) -> Result<Thresholds, SourceError> {
    let mut history = History { source, tenant, naming, now, lacks_data: false };
    let mut p99s_ms = history.p99s_ms(None, Millis::HOUR, HISTORY_HOURS).await?;
    let is_young = |hours: &[f64]| (1..YOUNG_HOURS as usize).contains(&hours.len());
    let young = p99s_ms.iter().filter(|(_, hours)| is_young(hours));
    let young: Vec<_> = young.map(|(service, _)| regex::escape(service)).collect();
    if !young.is_empty() {
        // If the names are too many for a matcher, all services are read.
        let matcher = Matcher::new(&naming.service, MatchOp::Regex, young.join("|")).ok();
        let recent = history.p99s_ms(matcher, SHORT_STEP, YOUNG_HOURS).await?;
        for (service, steps) in recent.into_iter().filter(|(_, steps)| !steps.is_empty()) {
            if let Some(hours) = p99s_ms.get_mut(&service).filter(|hours| is_young(hours)) {
                *hours = steps;
            }
        }
    }
    let mut thresholds: Thresholds = p99s_ms
        .into_iter()
        .filter_map(|(service, p99s_ms)| {
            let threshold = threshold(p99s_ms, present.get(&service).copied())?;
            Some((service, threshold))
        })
        .collect();
    if history.lacks_data {
        // New services still get a threshold, since they would raise no alert without one.
        thresholds.extend(present.clone());
    }
    let mut bytes = 0;
    let fitting = thresholds.into_iter().filter(|(service, _)| {
        bytes += service.len();
        bytes <= MAX_NAMES_BYTES
    });
    Ok(fitting.collect())
}

/// Reads the past latencies of a tenant's services up to `now`, to derive their SLO thresholds.
struct History<'a> {
    source: &'a QueryReads,
    tenant: &'a Tenant,
    naming: &'a Naming,
    now: Timestamp,
    /// Whether an edge or a shard was missing in a read.
    lacks_data: bool,
}

impl History<'_> {
    /// The p99 of each service in each step of the last hours in which it had requests. The steps
    /// are aligned, so that the shards serve them from summaries.
    async fn p99s_ms(
        &mut self,
        services: Option<Matcher>,
        step: Millis,
        hours: i64,
    ) -> Result<BTreeMap<String, Vec<f64>>, SourceError> {
        let naming = self.naming;
        let buckets = naming.metric(&Family::Spans, Metric::Buckets);
        let matchers = [(METRIC_NAME, &*buckets), (NESTED, "")].map(|(name, value)| {
            Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern")
        });
        let end = self.now.floor(step) + step;
        let request = AggregateRequest {
            tenant: self.tenant.clone(),
            matchers: matchers.into_iter().chain(services).collect(),
            steps: Steps { start: end - hours * Millis::HOUR, end, step },
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range: step },
            aggregation: Some(Aggregation {
                op: AggregateOp::Sum,
                grouping: Grouping::By(vec![naming.service.clone()]),
            }),
            only_complete: false,
        };
        let found = self.source.statistic(&request, Statistic::Quantile(0.99)).await?;
        self.lacks_data |=
            found.as_ref().is_none_or(|found| found.warnings.iter().any(Warning::is_incomplete));
        let Some(found) = found else { return Ok(BTreeMap::new()) };
        let steps = (hours * Millis::HOUR / step + 1) as usize;
        let rows = found.values.chunks(steps).zip(found.present.chunks(steps));
        let unit_ms = naming.unit_ns as f64 / 1e6;
        let mut by_service = BTreeMap::new();
        for (labels, (p99s, present)) in found.labels.iter().zip(rows) {
            let Some(service) = labels.get(&naming.service) else { continue };
            let known =
                p99s.iter().zip(present).filter(|(p99, present)| **present && p99.is_finite());
            by_service.insert(service.into(), known.map(|(p99, _)| p99 * unit_ms).collect());
        }
        Ok(by_service)
    }
}

/// Chooses a service's threshold from its p99 in each step. The usual p99 is their median, so an
/// incident does not become normal unless it lasts for half of the history. `None` without steps.
fn threshold(mut p99s_ms: Vec<f64>, present: Option<Millis>) -> Option<Millis> {
    p99s_ms.sort_by(f64::total_cmp);
    let usual_ms = p99s_ms[p99s_ms.len().checked_sub(1)? / 2];
    // A change restarts the alerts of the objective, so the present threshold stays while it is met
    // and not far too high.
    let present = present.unwrap_or(USUAL_WITHIN);
    if (usual_ms..6.0 * usual_ms).contains(&(present.as_ms() as f64)) {
        return Some(present);
    }
    let mut choices = CHOICES_S.into_iter().map(Millis::from_secs);
    choices
        .clone()
        .find(|choice| choice.as_ms() as f64 >= MARGIN * usual_ms)
        .or(choices.next_back())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threshold_follows_the_usual_hours_and_changes_rarely() {
        for (p99s_ms, present_ms, expected) in [
            (&[][..], None, None),
            (&[900.0], None, Some(1000)),
            (&[200.0, 30_000.0, 210.0], None, Some(1000)),
            (&[33_000.0, 35_000.0], None, Some(60_000)),
            (&[45_000.0], Some(60_000), Some(60_000)),
            (&[61_000.0], Some(60_000), Some(120_000)),
            (&[3_000.0], Some(60_000), Some(5_000)),
        ] {
            let found = threshold(p99s_ms.into(), present_ms.map(Millis::from_ms));
            assert_eq!(found.map(Millis::as_ms), expected, "{p99s_ms:?}");
        }
    }
}
