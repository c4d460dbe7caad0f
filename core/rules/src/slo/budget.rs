//! Counts how many bad requests each service may still have.

use std::collections::BTreeMap;

use tributary_model::{METRIC_NAME, Naming, Tenant};
use tributary_proto::DAY_MS;
use tributary_query::Steps;
use tributary_query::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, SeriesSource, SourceError,
};
use tributary_store::{MatchOp, Matcher};

use super::{FAILED, KINDS, Objective, Objectives};

pub const PERIOD_MS: i64 = 30 * DAY_MS;

/// The requests of a service in the last 30 days, by one of its objectives. A sampled span counts for all requests that it stands for.
#[derive(Clone, Debug, PartialEq)]
pub struct Budget {
    pub service: String,
    pub objective: Objective,
    pub requests: f64,
    pub bad: f64,
}

impl Budget {
    /// The number of bad requests that the objective allows.
    pub fn allowed(&self) -> f64 {
        self.requests * self.objective.allowed()
    }
}

/// Returns the budgets of the period that ends at `to_ms`, and the warnings of the source.
pub async fn budgets(
    source: &dyn SeriesSource,
    tenant: &Tenant,
    naming: &Naming,
    (objectives, bounds_ns): &(Objectives, Vec<u64>),
    to_ms: i64,
) -> Result<(Vec<Budget>, Vec<String>), SourceError> {
    let counter = Counter { source, tenant, naming, to_ms };
    let (by_status, warnings) = counter.count(&naming.calls, &naming.status).await?;
    let (by_bound, _) = counter.count(&format!("{}_bucket", naming.latency), "le").await?;
    let mut budgets = Vec::new();
    for (service, by_status) in &by_status {
        for objective in objectives.of(service, bounds_ns) {
            let up_to = |bound| {
                by_bound
                    .get(service)
                    .and_then(|of| of.get(&naming.le(bound)))
                    .copied()
                    .unwrap_or(0.0)
            };
            let (requests, bad) = match objective.latency {
                Some(latency) => (up_to(None), up_to(None) - up_to(Some(latency.bound_ns))),
                None => (by_status.values().sum(), by_status.get(FAILED).copied().unwrap_or(0.0)),
            };
            budgets.extend((requests > 0.0).then(|| Budget {
                service: service.clone(),
                objective,
                requests,
                bad,
            }));
        }
    }
    Ok((budgets, warnings))
}

struct Counter<'a> {
    source: &'a dyn SeriesSource,
    tenant: &'a Tenant,
    naming: &'a Naming,
    to_ms: i64,
}

/// Numbers of requests by service, and by the value of another label.
type Counts = BTreeMap<String, BTreeMap<String, f64>>;

impl Counter<'_> {
    async fn count(&self, metric: &str, label: &str) -> Result<(Counts, Vec<String>), SourceError> {
        let Naming { service, kind, .. } = self.naming;
        let matchers = [(METRIC_NAME, MatchOp::Equal, metric), (kind, MatchOp::Regex, KINDS)];
        let mut by = vec![service.clone(), label.into()];
        by.sort();
        let request = AggregateRequest {
            tenant: self.tenant.clone(),
            matchers: matchers
                .map(|(name, op, value)| Matcher::new(name, op, value).expect("valid"))
                .into(),
            steps: Steps { start: self.to_ms, end: self.to_ms, step: 1 },
            offset: 0,
            function: SampleFunction::Count { range_ms: PERIOD_MS },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(by) }),
            only_complete: false,
        };
        let found = self.source.aggregate(&request).await?.ok_or_else(|| {
            SourceError::Store(format!(
                "budgets are counted from spans, but {metric} also has written samples: delete them"
            ))
        })?;
        let (mut counts, mut values) = (Counts::new(), found.values.into_iter());
        for labels in &found.labels {
            let own = [labels.get(label).unwrap_or_default().to_owned()];
            let keys = found.bounds.as_deref().unwrap_or(&own).iter().cloned();
            counts
                .entry(labels.get(service).unwrap_or_default().into())
                .or_default()
                .extend(keys.zip(&mut values));
        }
        Ok((counts, found.warnings))
    }
}
