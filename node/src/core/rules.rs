//! Starts a core's part in the evaluation of rules.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;

use anyhow::{Context, Result, ensure};
use tokio::signal::unix::{SignalKind, signal};
use tributary_api::Workers;
use tributary_memory::CountedQuery;
use tributary_model::Labels;
use tributary_rules::{EvaluatorService, External, Options, RuleMetrics, Rules};

use super::running::Core;
use crate::rules::{Alertmanagers, ConfiguredFiles};

const OWN_ALERTS: &str = include_str!("../../../deploy/alerts/tributary.yml");

impl Core {
    /// Loads the rule files of `tributary dev`, and starts the task that evaluates all rules while this core leads.
    pub(super) async fn start_rules(&mut self) -> Result<ConfiguredFiles> {
        let (source, process) = (self.all_series(), &mut self.process);
        let config = process.options.config.clone();
        ensure!(
            self.is_dev || config.rules.files.is_empty(),
            "rules.files is for 'tributary dev': give the files to a cluster with 'tributary ctl rule apply'"
        );
        let url = match config.rules.external_url.trim_end_matches('/') {
            "" => process.url(process.ports.api),
            given => given.into(),
        };
        let external = External { url, labels: Labels::from_pairs(&config.rules.external_labels) };
        let alertmanagers =
            Arc::new(Alertmanagers::new(&config.rules.alertmanagers, external.clone())?);
        let options = Options {
            naming: config.names.naming(),
            external,
            own_alerts: config.rules.own_alerts.then(|| (process.own_tenant(), OWN_ALERTS)),
            max_points: config.query.max_points(),
            fine_quantiles: config.query.fine_quantiles,
            wrap_query: |query| Box::pin(CountedQuery::new(query)),
        };
        let rules = Rules::new(self.cluster.clone(), options, process.clock.clone());
        let files = ConfiguredFiles { rules: rules.clone(), patterns: config.rules.files };
        if self.is_dev {
            files.load().await.context("cannot load rules.files")?;
            process.input_stage.spawn_endless(
                "the reader of rules.files",
                files.clone().reload_on(signal(SignalKind::hangup())?),
            );
        }
        let (metrics, clock) = (Arc::new(RuleMetrics::default()), process.clock.clone());
        let evaluator = EvaluatorService {
            rules,
            source,
            notifier: alertmanagers.clone(),
            metrics: metrics.clone(),
        };
        // On the threads of the API, a rule would wait for all running queries each time that it yields.
        let threads = available_parallelism().map_or(1, NonZero::get);
        let workers =
            Workers::start("rules", threads, 0).context("cannot start the threads for rules")?;
        process.input_stage.spawn("the evaluator of rules", |shutdown| async move {
            workers.run(evaluator.run(shutdown)).await;
        });
        process.input_stage.spawn_endless("the notifications", alertmanagers.clone().run());
        process
            .registry
            .add(&[], move || [metrics.collect(clock.now_ms()), alertmanagers.collect()].concat());
        Ok(files)
    }
}
