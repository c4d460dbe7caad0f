//! `targets`: the targets of the prober, in the format of Prometheus's scrape targets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use serde::Serialize;
use tributary_model::{Labels, rfc3339};
use ts_rs::TS;

use crate::options::ProbedTarget;
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::state::Api;

#[derive(Serialize, TS)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Targets<'a> {
    active_targets: Vec<ActiveTarget<'a>>,
    /// Always empty: only relabelling drops targets, and there is none.
    dropped_targets: [(); 0],
    dropped_target_counts: BTreeMap<&'a str, usize>,
}

#[derive(Serialize, TS)]
#[serde(rename_all = "camelCase")]
struct ActiveTarget<'a> {
    discovered_labels: BTreeMap<&'static str, String>,
    labels: &'a Labels,
    scrape_pool: &'a str,
    scrape_url: String,
    global_url: String,
    last_error: &'a str,
    last_scrape: String,
    last_scrape_duration: f64,
    #[ts(type = r#""up" | "down" | "unknown""#)]
    health: &'static str,
    scrape_interval: String,
    scrape_timeout: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ScrapePools<'a> {
    scrape_pools: BTreeSet<&'a String>,
}

/// The `lastScrape` that Prometheus returns for a target that was not scraped yet.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub(crate) async fn targets(
    State(api): State<Api>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let targets = (api.options().targets)();
    let wants_active = match parameters.get("state").unwrap_or("any") {
        "any" | "active" => true,
        "dropped" => false,
        _ => return Err(ApiError::bad_parameter("state", "active, dropped or any is expected")),
    };
    let pool = parameters.get("scrapePool");
    let active = targets
        .iter()
        .filter(|target| wants_active && pool.is_none_or(|pool| pool == target.job))
        .map(active)
        .collect();
    let dropped = targets.iter().map(|target| (&*target.job, 0)).collect();
    let found =
        Targets { active_targets: active, dropped_targets: [], dropped_target_counts: dropped };
    success(found, &[], &[])
}

pub(crate) async fn scrape_pools(State(api): State<Api>) -> Result<Response, ApiError> {
    let targets = (api.options().targets)();
    let pools = targets.iter().map(|target| &target.job).collect();
    success(ScrapePools { scrape_pools: pools }, &[], &[])
}

fn active(target: &ProbedTarget) -> ActiveTarget<'_> {
    let interval = seconds(target.interval);
    let timeout = seconds(target.timeout);
    let url = format!("{}://{}{}", target.scheme, target.address, target.path);
    let discovered = [
        ("__address__", target.address.clone()),
        ("__metrics_path__", target.path.clone()),
        ("__scheme__", target.scheme.to_owned()),
        ("__scrape_interval__", interval.clone()),
        ("__scrape_timeout__", timeout.clone()),
        ("job", target.job.clone()),
    ];
    ActiveTarget {
        discovered_labels: discovered.into(),
        labels: &target.labels,
        scrape_pool: &target.job,
        scrape_url: url.clone(),
        global_url: url,
        last_error: &target.last_error,
        last_scrape: target.last_probe.map_or_else(|| NEVER.to_owned(), rfc3339::format),
        last_scrape_duration: target.last_duration.as_secs_f64(),
        health: target.health,
        scrape_interval: interval,
        scrape_timeout: timeout,
    }
}

fn seconds(duration: Duration) -> String {
    format!("{}s", duration.as_secs_f64())
}
