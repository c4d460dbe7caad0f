//! Connects the rules to the configuration and to the Alertmanagers.

use std::sync::Arc;

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};
use tributary_http::Routes;
use tributary_memory::{CountedQuery, QueryBudget};
use tributary_model::Labels;
use tributary_query::report::SlowQueries;
use tributary_rules::{External, Options, Rules};
use tributary_time::Millis;

use crate::process::Process;
use crate::rules::{ConfiguredFiles, alertmanager_target, remote_write_target};

const BUILTIN_ALERTS: &str = include_str!("../../../deploy/alerts/tributary.yml");

/// Returns the options of the rules, with the clients for Alertmanagers and remote write.
pub(super) fn options(process: &Process) -> Result<Options> {
    let config = process.config();
    let alertmanagers = config.rules.alertmanagers.iter().map(alertmanager_target);
    let targets = config.remote_write.iter().map(|(name, target)| {
        remote_write_target(name, target).with_context(|| format!("remote_write.{name}"))
    });
    Ok(Options {
        alertmanagers: alertmanagers.collect::<Result<_>>()?,
        remote_write: targets.collect::<Result<_>>()?,
        builtin_alerts: config
            .rules
            .builtin_alerts
            .then(|| (process.endpoints().own_tenant(), BUILTIN_ALERTS)),
        ..evaluation_options(process)
    })
}

/// Returns the options with which rules are evaluated, but their results are sent nowhere.
pub(super) fn evaluation_options(process: &Process) -> Options {
    let config = process.config();
    let url = match config.web_ui.external_url.trim_end_matches('/') {
        "" => process.endpoints().url(process.endpoints().ports().api),
        given => given.into(),
    };
    let threshold = config.query.log_slower_than.get();
    let slow_from = if threshold.is_zero() { None } else { Some(threshold) };
    Options {
        naming: config.span_metric_names.naming(),
        external: External { url, labels: Labels::from_pairs(&config.rules.external_labels) },
        slots: process.budgets().rule_slots(config.query.thread_count()),
        max_points: process.budgets().max_rule_points(),
        max_healing_age: Millis::from_duration(config.rules.max_healing_age.get()),
        incidents_bytes: process.budgets().incidents_bytes,
        prometheus_semantics: config.query.prometheus_semantics,
        slow_queries: SlowQueries::new(slow_from, process.access()),
        crash: process.folder().crash.clone(),
        wrap_query: |query, bytes| {
            Box::pin(CountedQuery::start(QueryBudget::Own { bytes }).with(query))
        },
        ..Options::default()
    }
}

/// Loads `rules.files` now and on each SIGHUP. Returns the route that reloads them.
pub(super) async fn load_files(process: &mut Process, rules: Arc<Rules>) -> Result<Routes> {
    let files = ConfiguredFiles { rules, patterns: process.config().rules.files.clone() };
    files.load().await.context("cannot load rules.files")?;
    process.input_stage().spawn_endless(
        "the reader of rules.files",
        files.clone().reload_on(signal(SignalKind::hangup())?),
    );
    Ok(files.routes())
}
