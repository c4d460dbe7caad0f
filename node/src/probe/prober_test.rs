//! Tests of the prober with real ports, an edge and a store: they check the targets and the stored
//! series.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::{get, post};
use tributary_api::testing::{Rig, closed_port};
use tributary_runtime::{Histogram, MetricKind, MetricSpec, SystemClock};

use super::{Handle, Options, Prober, Target, TargetHealth};
use crate::self_metrics::{self, Registry};

fn registry() -> Registry {
    let registry = Registry::default();
    let waits = Histogram::new(&[0.5]);
    waits.observe(0.25);
    let total = MetricSpec::new(MetricKind::Counter, "test_total", "Test.");
    let seconds = MetricSpec::new(MetricKind::Histogram, "test_seconds", "Test.");
    registry.add(&[("edge", "local")], move || {
        vec![total.with_value(&[], 7.0), seconds.read(&[], &waits)]
    });
    registry
}

#[tokio::test]
async fn targets_that_fail_have_up_0() {
    let rig = Rig::start().await;
    let own = rig.serve(self_metrics::routes(registry()).into_unguarded()).await;
    let receiver = rig.serve(Router::new().route("/v1/traces", post(|| async {}))).await;
    let broken = rig.serve(Router::new().route("/health", get(|| async { broken() }))).await;
    let closed = closed_port().await;
    let others = vec![
        Target::receiver("tributary-edge", receiver).with_label("region", "north"),
        Target::page("broken", broken, "/health"),
        Target::page("closed", closed, "/health"),
    ];
    let targets = probe(&rig, Target::page("tributary", own, "/metrics"), others, registry());

    let expected = [
        (format!(r#"{{__name__="up",instance="{broken}",job="broken"}}"#), 0.0),
        (format!(r#"{{__name__="up",instance="{closed}",job="closed"}}"#), 0.0),
        (format!(r#"{{__name__="up",instance="{own}",job="tributary"}}"#), 1.0),
        (
            format!(
                r#"{{__name__="up",instance="{receiver}",job="tributary-edge",region="north"}}"#
            ),
            1.0,
        ),
    ];
    let mut found = rig.values("up", 4).await;
    found.sort_by(|a, b| a.0.split("job").last().cmp(&b.0.split("job").last()));
    assert_eq!(found, expected);

    let states = targets.targets();
    let health: Vec<_> = states.iter().map(|state| state.health).collect();
    assert_eq!(
        health,
        [TargetHealth::Up, TargetHealth::Up, TargetHealth::Down, TargetHealth::Down]
    );
    assert_eq!(states[2].last_error, "server returned HTTP status 500");
    assert!(states[3].last_error.contains("cannot connect"), "{}", states[3].last_error);
    assert!(states.iter().all(|state| state.last_probe.is_some()));

    let own_metric =
        format!(r#"{{__name__="test_total",edge="local",instance="{own}",job="tributary"}}"#);
    assert_eq!(rig.values("test_total", 1).await, [(own_metric, 7.0)]);
    let series = |name: &str, le: &str| {
        format!(r#"{{__name__="{name}",edge="local",instance="{own}",job="tributary"{le}}}"#)
    };
    let mut buckets = rig.values("test_seconds_bucket", 2).await;
    buckets.sort_by(|a, b| a.0.cmp(&b.0));
    let expected =
        ["+Inf", "0.5"].map(|le| (series("test_seconds_bucket", &format!(r#",le="{le}""#)), 1.0));
    assert_eq!(buckets, expected);
    assert_eq!(rig.values("test_seconds_sum", 1).await, [(series("test_seconds_sum", ""), 0.25)]);
    assert_eq!(
        rig.values("test_seconds_count", 1).await,
        [(series("test_seconds_count", ""), 1.0)]
    );
}

#[tokio::test]
async fn own_metrics_are_stored_only_while_their_page_answers() {
    let rig = Rig::start().await;
    let targets =
        probe(&rig, Target::page("tributary", closed_port().await, "/metrics"), vec![], registry());
    assert_eq!(targets.targets()[0].health, TargetHealth::Unknown);
    assert_eq!(rig.values("up", 1).await[0].1, 0.0);
    assert_eq!(rig.values("test_total", 0).await, []);
}

fn broken() -> axum::http::StatusCode {
    axum::http::StatusCode::INTERNAL_SERVER_ERROR
}

/// Starts a prober.
fn probe(rig: &Rig, own: Target, others: Vec<Target>, registry: Registry) -> Handle {
    let options = Options { interval: Duration::from_millis(200), ..Options::default() };
    let clock = Arc::new(SystemClock);
    let (prober, handle) = Prober::new(options, own, others, registry, rig.edge.clone(), clock);
    tokio::spawn(prober.run(rig.shutdown()));
    handle
}
