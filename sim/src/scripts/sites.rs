//! Sites that are cut off. Each edge has one service, which is named after its region.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tributary_core::CoreHandle;
use tributary_model::{Naming, Signal, Tenant};
use tributary_query::{Engine, Params, Steps, Value};
use tributary_receivers::{Consumer, ExportRequest};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{DeleteId, DeleteRequest, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::steps::until;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode, RunningEdge};
use crate::random::{between, one_in, one_of, pause};
use crate::traffic::plain_request;

const CALLS: &str = "llm_traces_span_metrics_calls_total";
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The age that the newest result of a rule may have: its interval, and a wait for all edges.
const FRESH: Millis = Millis::from_secs(30);
/// The time between two points of a range query.
const STEP: Millis = Millis::from_secs(10);

pub(super) async fn random_partitions_disturb_no_other_site_and_the_past_heals(cores: &Cores) {
    let mut edges = Vec::new();
    for (number, region) in (1..).zip(["north", "south", "west"]) {
        edges.push(EdgeNode::start(number, region, cores).await);
    }
    let recent = format!("sum by (service_name) (increase({CALLS}[30s]))");
    let mean = format!("avg_over_time(({recent})[1m:10s])");
    let mut groups = vec![format!(
        "{{ name: all, interval: 10s, rules: [{{ record: recent, expr: '{recent}' }},
           {{ record: mean, expr: 'avg_over_time(recent[1m])' }}] }}"
    )];
    groups.extend(edges.iter().map(|EdgeNode { region, .. }| {
        format!(
            "{{ name: {region}, interval: 10s, rules: [
               {{ record: {region}, expr: 'sum(increase({CALLS}{{region=\"{region}\"}}[30s]))' }},
               {{ alert: Quiet, expr: '{region} < 20 or absent({region})' }}] }}"
        )
    }));
    let story = async {
        sleep(MINUTE).await;
        cores.apply_rules("sites", format!("groups: [{}]", groups.join(", "))).await;
        sleep(2 * MINUTE).await;
        let began = now().floor(STEP);
        let spared = one_of(&edges);
        let others = edges.iter().filter(|edge| edge.region != spared.region);
        let partitions = join_all(others.map(|edge| partition_again_and_again(cores, edge)));
        let _ = timeout(5 * MINUTE, async { tokio::join!(partitions, stays_fresh(cores, spared)) })
            .await;
        cores.surroundings.network.blocked.lock().clear();
        pause(0..40_000).await;
        if let Some(evaluator) = cores.evaluator_of(&Tenant::default())
            && one_in(2)
        {
            evaluator.machine.lose_power();
            evaluator.machine.come_up();
        }
        sleep(4 * MINUTE).await;
        let end = now() - FRESH;
        for (recorded, query) in [("recent", &recent), ("mean", &mean)] {
            let found = cores.retry(|core| values(core, recorded.into(), began, end)).await;
            let expected = cores.retry(|core| values(core, query.clone(), began, end)).await;
            assert_eq!((found.len(), expected.len()), (3, 3));
            for (found, expected) in found.iter().zip(expected) {
                assert_eq!(*found, expected, "{recorded}");
            }
        }
        assert!(!cores.surroundings.observed.delivered.has_received("Quiet"));
    };
    tokio::select! {
        _ = join_all(edges.iter().map(|edge| send_each_second(edge, || edge.region))) => {}
        () = story => {}
    }
}

pub(super) async fn a_site_that_is_cut_off_notifies_until_the_cores_take_over(cores: &Cores) {
    let edge = EdgeNode::start(1, "north", cores).await;
    let failures = format!("sum(increase({CALLS}{{service_name=\"broken\"}}[30s]))");
    let rules = format!(
        "groups: [{{ name: records, interval: 10s, rules: [{{ record: failures, expr: '{failures}' }}] }},
          {{ name: local, interval: 10s, on_edges: true, rules: [{{ alert: Broken, expr: failures > 0 }}] }},
          {{ name: global, interval: 10s, rules: [{{ alert: Global, expr: vector(1) }}] }}]"
    );
    cores.apply_rules("sites", rules).await;
    let at_site = || edge.site.alertmanager.is_firing("Broken");
    let at_cores = || cores.surroundings.observed.delivered.is_firing("Broken");
    let service = Cell::new("broken");
    let story = async {
        until(at_cores).await;
        service.set("north");
        until(|| !at_cores()).await;
        sleep(MINUTE).await;
        assert!(!edge.site.alertmanager.has_received("Broken"));

        cut_off(cores, &edge, true, true);
        pause(0..60_000).await;
        for _ in 0..2 {
            service.set("broken");
            timeout(MINUTE, until(at_site)).await.expect("the site is notified");
            service.set("north");
            timeout(2 * MINUTE, until(|| !at_site())).await.expect("the alert is resolved");
            edge.machine.lose_power();
            edge.machine.come_up();
        }

        service.set("broken");
        until(at_site).await;
        cores.surroundings.network.blocked.lock().clear();
        let is_resolved = timeout(5 * MINUTE, until(|| !at_site())).await.is_ok();
        assert!(!is_resolved && at_cores());
        service.set("north");
        until(|| !at_site() && !at_cores()).await;

        service.set("broken");
        until(at_cores).await;
        sleep(MINUTE).await;
        assert!(!at_site() && !edge.site.alertmanager.has_received("Global"));
    };
    tokio::select! {
        _ = send_each_second(&edge, || service.get()) => {}
        () = story => {}
    }
}

pub(super) async fn a_local_copy_fails_alone_and_applies_deletes(cores: &Cores) {
    let edge = EdgeNode::start(1, "north", cores).await;
    for service in ["kept", "secret"] {
        edge.send_span(service).await;
    }
    await_local_services(&edge, 2).await;
    cores.await_calls("kept|secret", 2).await;
    cut_off(cores, &edge, true, true);
    let matchers = vec![Matcher::new("service_name", MatchOp::Equal, "secret").expect("valid")];
    let request = DeleteRequest {
        id: DeleteId(1),
        tenant: Tenant::default(),
        groups: Some(matchers.clone()),
        naming: Naming::default(),
        series: matchers,
        range: TimeRange::ALL,
    };
    cores
        .retry(|core: CoreHandle| {
            let request = request.clone();
            async move { core.cluster.log_delete(&request).await }
        })
        .await;
    edge.machine.stop();
    edge.machine.await_exit().await;
    edge.machine.come_up();
    await_local_services(&edge, 2).await;
    cores.surroundings.network.blocked.lock().clear();
    await_local_services(&edge, 1).await;

    edge.site.folder.memory.set_capacity(Some(0));
    let has_failed =
        || edge.machine.life().is_some_and(|life| life.copy.borrow().failure.is_some());
    let mut sent = 0;
    while !has_failed() {
        edge.send_span("during").await;
        sent += 1;
        cores.await_calls("during", sent).await;
    }
    edge.site.folder.memory.set_capacity(None);
    until(|| !has_failed()).await;
    edge.send_span("after").await;
    while local_count(&edge, "after").await != Some(1.0) {
        sleep(SECOND).await;
    }
}

/// Sends a span each second for ever. A span that the edge does not accept is not sent again.
async fn send_each_second(edge: &EdgeNode, service: impl Fn() -> &'static str) -> Infallible {
    loop {
        let body = plain_request(&[service().into()]);
        let request = ExportRequest::new(Signal::Traces, Tenant::default(), body);
        edge.machine.call(|life| async move { life.handle.consume(request).await.is_ok() }).await;
        sleep(SECOND).await;
    }
}

fn cut_off(cores: &Cores, edge: &EdgeNode, is_mute: bool, is_deaf: bool) {
    let mut blocked = cores.surroundings.network.blocked.lock();
    for core in cores.in_use() {
        if is_mute {
            blocked.push((edge.machine.ip, core.machine.ip));
        }
        if is_deaf {
            blocked.push((core.machine.ip, edge.machine.ip));
        }
    }
}

async fn partition_again_and_again(cores: &Cores, edge: &EdgeNode) {
    loop {
        pause(0..60_000).await;
        let (is_mute, is_deaf) = one_of([(true, true), (true, false), (false, true)]);
        let time = Duration::from_secs(between(one_of([1..40, 40..200])));
        cores.surroundings.trace.fault(format_args!("{} is cut off for {time:?}", edge.region));
        cut_off(cores, edge, is_mute, is_deaf);
        sleep(time).await;
        if time > 2 * MINUTE {
            let query = format!("{CALLS}{{region='{}'}}", edge.region);
            assert_eq!(cores.query(&query).await.expect("it succeeds").warnings.len(), 1);
        }
        let ip = edge.machine.ip;
        cores.surroundings.network.blocked.lock().retain(|(from, to)| ![*from, *to].contains(&ip));
    }
}

async fn stays_fresh(cores: &Cores, EdgeNode { region, .. }: &EdgeNode) {
    loop {
        for selector in [format!("{CALLS}{{service_name='{region}'}}"), (*region).into()] {
            let answer = cores.query(&format!("{selector}[1m]")).await.expect("it succeeds");
            assert_eq!(answer.warnings, [], "{selector}");
            let Value::Matrix(series) = answer.value else { unreachable!() };
            let (newest, _) = series[0].points.last().expect("a series has points");
            assert!(now() - *newest < FRESH, "{selector} ends at {newest:?}");
        }
        sleep(SECOND).await;
    }
}

/// Returns the points of each series of a range query, every ten seconds. It fails if there is a
/// warning.
async fn values(
    core: CoreHandle,
    query: String,
    start: Timestamp,
    end: Timestamp,
) -> Result<Vec<Vec<(Timestamp, f64)>>, ()> {
    let engine = Engine::default();
    let tenant = Tenant::default();
    let params = Params::default();
    let steps = Steps { start, end, step: STEP };
    let source = core.series.query(Default::default());
    let answer = engine.range(&source, &tenant, &query, steps, &params);
    match answer.await.ok().filter(|answer| answer.warnings.is_empty()).map(|answer| answer.value) {
        Some(Value::Matrix(matrix)) => Ok(matrix.into_iter().map(|series| series.points).collect()),
        _ => Err(()),
    }
}

async fn await_local_services(edge: &EdgeNode, count: u32) {
    while local_count(edge, ".+").await != Some(count.into()) {
        sleep(SECOND).await;
    }
}

/// The number of series that the local copy has of the services which match a pattern.
async fn local_count(edge: &EdgeNode, services: &str) -> Option<f64> {
    let query = format!("count({CALLS}{{service_name=~'{services}'}})");
    edge.machine
        .call(|life: RunningEdge| async move {
            let core = life.copy.borrow().core.clone()?;
            let found = values(core, query, now(), now()).await.ok()?;
            Some(found.first()?[0].1)
        })
        .await?
}
