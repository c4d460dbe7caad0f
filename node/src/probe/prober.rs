//! The prober. In each round it probes all targets concurrently.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tracing::{info, warn};
use tributary_api::ProbedTarget;
use tributary_edge::{EdgeHandle, Sample, SampleDelivery};
use tributary_model::{Labels, METRIC_NAME, Metadata};
use tributary_runtime::{Clock, Metric, MetricValue, Shutdown};
use tributary_time::{Millis, Timestamp};

use super::metrics::ProbeMetrics;
use super::options::Options;
use super::target::{Target, TargetHealth, TargetState};
use crate::self_metrics::Registry;

/// If the node's own metrics have more gauges with the label `tenant` than this, the prober does
/// not store those gauges in every round.
const MANY_TENANT_GAUGES: usize = 1000;
/// With more than `MANY_TENANT_GAUGES`, the prober omits the gauges of tenants for this many rounds
/// after each round that has stored them.
const BRIEF_ROUNDS: u8 = 2;

pub struct Prober {
    options: Options,
    /// The targets to probe. The first is the node's own metrics endpoint.
    targets: Vec<Target>,
    registry: Registry,
    edge: EdgeHandle,
    clock: Arc<dyn Clock>,
    metrics: Arc<ProbeMetrics>,
    states: watch::Sender<Arc<[TargetState]>>,
    /// Whether the samples of the last round could not be stored.
    failing: bool,
    /// The start of the last day on which the metrics' metadata was stored.
    metadata_day: Option<Timestamp>,
    /// The number of remaining rounds that omit the gauges of tenants, if there are many.
    brief_rounds: u8,
}

/// Gives access to the results of the prober's last round.
#[derive(Clone)]
pub struct Handle {
    states: watch::Receiver<Arc<[TargetState]>>,
    metrics: Arc<ProbeMetrics>,
    options: Options,
}

impl Handle {
    pub fn targets(&self) -> Arc<[TargetState]> {
        self.states.borrow().clone()
    }

    pub fn metrics(&self) -> &Arc<ProbeMetrics> {
        &self.metrics
    }

    /// The targets as the API reports them.
    pub fn report(&self) -> Vec<ProbedTarget> {
        self.targets()
            .iter()
            .map(|state| ProbedTarget {
                job: state.target.job().into(),
                scheme: state.target.scheme(),
                address: state.target.address().to_string(),
                path: state.target.path().into(),
                labels: state.target.labels.clone(),
                interval: self.options.interval,
                timeout: self.options.timeout,
                health: state.health.as_str(),
                last_error: state.last_error.clone(),
                last_probe: state.last_probe,
                last_duration: state.last_duration,
            })
            .collect()
    }
}

impl Prober {
    /// Creates a prober and its handle. `own` is the endpoint with the metrics of `registry`.
    /// Samples are stored through `edge`.
    pub fn new(
        options: Options,
        own: Target,
        others: Vec<Target>,
        registry: Registry,
        edge: EdgeHandle,
        clock: Arc<dyn Clock>,
    ) -> (Prober, Handle) {
        let targets: Vec<_> = std::iter::once(own).chain(others).collect();
        let metrics = Arc::new(ProbeMetrics::default());
        let unknown = targets.iter().cloned().map(TargetState::unknown).collect();
        let (states, seen) = watch::channel(unknown);
        let handle = Handle { states: seen, metrics: metrics.clone(), options: options.clone() };
        let prober = Prober {
            options,
            targets,
            registry,
            edge,
            clock,
            metrics,
            states,
            failing: false,
            metadata_day: None,
            brief_rounds: 0,
        };
        (prober, handle)
    }

    /// Probes all targets at once and then at every interval, until shutdown.
    pub async fn run(mut self, shutdown: Shutdown) {
        let mut rounds = interval(self.options.interval);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let work = async {
            loop {
                rounds.tick().await;
                self.run_round().await;
            }
        };
        tokio::select! {
            () = work => {}
            () = shutdown.requested() => {}
        }
    }

    async fn run_round(&mut self) {
        let at = self.clock.now();
        let limit = self.options.timeout;
        let probes = self.targets.iter().map(|target| probe(target, at, limit));
        let states: Arc<[TargetState]> = join_all(probes).await.into();
        self.metrics.rounds.add(1);
        log_changes(&self.states.borrow(), &states);
        self.states.send_replace(states.clone());
        let is_brief = self.brief_rounds > 0;
        self.brief_rounds = self.brief_rounds.saturating_sub(1);
        let mut samples = samples(&states, &self.registry, is_brief, at);
        let day = at.floor(Millis::DAY);
        if self.metadata_day != Some(day) {
            samples.extend(metadata(&self.registry).map(|metadata| {
                // Metadata is stored in the labels. The value has no meaning.
                Sample { labels: metadata.labels(), time: at, value: 1.0 }
            }));
        }
        if self.store(samples).await {
            self.metadata_day = Some(day);
            if !is_brief && states[0].health == TargetHealth::Up {
                self.brief_rounds = BRIEF_ROUNDS;
            }
        }
    }

    /// Stores samples through the edge, and returns whether that has succeeded in time.
    async fn store(&mut self, samples: Vec<Sample>) -> bool {
        let count = samples.len() as u64;
        let stored =
            self.edge.ingest_samples(&self.options.tenant, samples, SampleDelivery::WithWindow);
        // If the journal hangs, continue probing. These samples may still be stored later.
        let outcome = match timeout(self.options.timeout, stored).await {
            Ok(outcome) => outcome.map_err(|error| error.to_string()),
            Err(_) => Err(format!("the edge did not store them within {:?}", self.options.timeout)),
        };
        let failed_before = std::mem::replace(&mut self.failing, outcome.is_err());
        let is_stored = outcome.is_ok();
        match outcome {
            Ok(()) => {
                if failed_before {
                    info!("the node's own metrics are stored again");
                }
            }
            Err(reason) => {
                self.metrics.samples_lost.add(count);
                if !failed_before {
                    warn!(samples = count, reason, "cannot store the node's own metrics");
                }
            }
        }
        is_stored
    }
}

async fn probe(target: &Target, at: Timestamp, limit: Duration) -> TargetState {
    let began = Instant::now();
    let error = match timeout(limit, target.probe()).await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(format!("{error:#}")),
        Err(_) => Some(format!("no answer within {limit:?}")),
    };
    TargetState {
        target: target.clone(),
        health: if error.is_none() { TargetHealth::Up } else { TargetHealth::Down },
        last_error: error.unwrap_or_default(),
        last_probe: Some(at),
        last_duration: began.elapsed(),
    }
}

fn log_changes(before: &[TargetState], after: &[TargetState]) {
    for (before, after) in before.iter().zip(after) {
        let url = after.target.url();
        let error = &after.last_error;
        match (before.health, after.health) {
            (TargetHealth::Up | TargetHealth::Unknown, TargetHealth::Down) => {
                warn!(url, error, "a probed port does not answer");
            }
            (TargetHealth::Down, TargetHealth::Up) => info!(url, "a probed port answers again"),
            _ => {}
        }
    }
}

fn samples(
    states: &[TargetState],
    registry: &Registry,
    is_brief: bool,
    time: Timestamp,
) -> Vec<Sample> {
    let up = states.iter().map(|state| {
        let value = if state.health == TargetHealth::Up { 1.0 } else { 0.0 };
        Sample { labels: with_name(&state.target.labels, "up"), time, value }
    });
    let mut samples: Vec<_> = up.collect();
    if let Some(own) = states.first().filter(|own| own.health == TargetHealth::Up) {
        let mut metrics = registry.collect();
        let are_many =
            metrics.iter().filter(|metric| is_tenant_gauge(metric)).count() > MANY_TENANT_GAUGES;
        if is_brief && are_many {
            metrics.retain(|metric| !is_tenant_gauge(metric));
        }
        let stored = metrics.iter().flat_map(|metric| labelled_samples(metric, &own.target.labels));
        samples.extend(stored.map(|(labels, value)| Sample { labels, time, value }));
    }
    samples
}

fn is_tenant_gauge(metric: &Metric) -> bool {
    matches!(metric.value, MetricValue::Gauge(_))
        && metric.labels.iter().any(|(name, _)| *name == "tenant")
}

/// The type and help text of each metric that the prober stores.
fn metadata(registry: &Registry) -> impl Iterator<Item = Metadata> {
    let entry = |metric: &str, kind: &str, help: &str| {
        let metric = metric.into();
        let kind = kind.into();
        let help = help.into();
        Metadata { metric, kind, help, unit: String::new() }
    };
    let metrics = registry.collect().into_iter();
    let own = metrics.map(move |metric| entry(metric.name, metric.value.kind(), &metric.help));
    let up = entry("up", "gauge", "1 if the last probe of the target succeeded, else 0.");
    own.chain([up]).collect::<BTreeSet<_>>().into_iter()
}

/// The samples of a metric, with the labels of the target.
fn labelled_samples(metric: &Metric, target: &Labels) -> impl Iterator<Item = (Labels, f64)> {
    metric.samples().into_iter().map(|sample| {
        let mut series = with_name(target, &sample.name);
        let labels = metric.labels.iter().map(|(name, value)| (*name, value));
        for (name, value) in labels.chain(sample.le.iter().map(|le| ("le", le))) {
            series.set(name, value.as_str());
        }
        (series, sample.value)
    })
}

fn with_name(labels: &Labels, name: &str) -> Labels {
    let mut labels = labels.clone();
    labels.set(METRIC_NAME, name);
    labels
}

#[cfg(test)]
mod tests {
    use tributary_runtime::{MetricKind, MetricSpec};

    use super::*;

    #[test]
    fn a_brief_round_leaves_out_the_gauges_of_tenants_only_if_they_are_many() {
        let target = Target::page("tributary", ([127, 0, 0, 1], 8888).into(), "/metrics");
        let own = [TargetState { health: TargetHealth::Up, ..TargetState::unknown(target) }];
        let stored = |tenants: usize| {
            let registry = Registry::default();
            for tenant in 0..tenants {
                registry.add(&[("tenant", &tenant.to_string())], || {
                    let kinds = [(MetricKind::Gauge, "bytes"), (MetricKind::Counter, "total")];
                    kinds
                        .map(|(kind, name)| MetricSpec::new(kind, name, "").with_value(&[], 1.0))
                        .into()
                });
            }
            // One sample is `up`.
            [false, true].map(|is_brief| {
                (samples(&own, &registry, is_brief, Timestamp::EPOCH).len() - 1) / tenants
            })
        };
        assert_eq!(stored(MANY_TENANT_GAUGES), [2, 2]);
        assert_eq!(stored(MANY_TENANT_GAUGES + 1), [2, 1]);
    }
}
