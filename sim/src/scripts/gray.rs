//! Gray failures: links, disks and shards that are neither well nor dead.

use std::time::Duration;

use tokio::time::sleep;
use tributary_admin_proto::{HealthLevel, StatusResponse};
use tributary_model::Tenant;
use tributary_rules::{Author, FileChange};

use super::steps::{raft_group_of, until};
use crate::cluster::{CoreNode, Cores, Direction, EdgeNode, LastingFault, Links};
use crate::invariants::stays_live;

pub(super) const WATCHDOG: &str = "groups:
- { name: tributary-watchdog, interval: 15s, rules: [{ alert: TributaryWatchdog, expr: vector(1) }] }";
const LEADER_CHANGES: &str = "tributary_raft_leader_changes_total";

pub(super) async fn a_third_core_relays_around_a_broken_link(cores: &Cores) {
    let edges = [EdgeNode::start(1, "north", cores).await];
    let sick = cores.core_of(&edges[0]).await;
    let changes = sick.metric(LEADER_CHANGES);
    let is_named = async {
        let status = cores.status().await.expect("the cores run");
        assert!(status.is_settled(), "{status:?}");
        assert_degraded(&status, "relays their requests");
        assert_eq!(sick.metric(LEADER_CHANGES), changes);
    };
    stays_live(cores, &edges, sick, &[LastingFault::BROKEN_LINK], is_named)
        .await
        .expect("it is live");
    cores.await_status(|status| status.health().level == HealthLevel::Healthy).await;
}

pub(super) async fn a_core_whose_links_all_lose_packets_gives_up_its_work(cores: &Cores) {
    loses_its_work(cores, Direction::Both, 35).await;
}

pub(super) async fn a_core_that_is_heard_only_now_and_then_gives_up_its_work(cores: &Cores) {
    loses_its_work(cores, Direction::Outbound, 60).await;
}

pub(super) async fn a_core_that_misses_many_packets_gives_up_its_work(cores: &Cores) {
    loses_its_work(cores, Direction::Inbound, 30).await;
}

async fn loses_its_work(cores: &Cores, direction: Direction, percent: u64) {
    let edges = [EdgeNode::start(1, "north", cores).await];
    let sick = cores.core_of(&edges[0]).await;
    assert!(sick.leaders().contains(&Some(sick.id())));
    let stays_without_work = async {
        for _ in 0..30 {
            assert!(!sick.leaders().contains(&Some(sick.id())));
            sleep(Duration::from_secs(1)).await;
        }
    };
    let fault = LastingFault::Loss { links: Links::ToAllCores, direction, percent };
    stays_live(cores, &edges, sick, &[fault], stays_without_work).await.expect("it is live");
}

pub(super) async fn a_core_with_a_slow_disk_gives_up_its_work_and_gets_it_back(cores: &Cores) {
    let edges = [EdgeNode::start(1, "north", cores).await];
    let sick = cores.core_of(&edges[0]).await;
    let leads = || sick.leaders().contains(&Some(sick.id()));
    assert!(leads());
    let has_no_work = async {
        assert!(!leads() && cores.core_of(&edges[0]).await.id() != sick.id());
        let status = cores.status().await.expect("the cores run");
        assert_degraded(&status, "writes to its disk take");
    };
    let fault = LastingFault::SlowDisk { longest_ms: 3_000 };
    stays_live(cores, &edges, sick, &[fault], has_no_work).await.expect("it is live");
    until(leads).await;
    while cores.core_of(&edges[0]).await.id() != sick.id() {
        sleep(Duration::from_secs(1)).await;
    }
}

pub(super) async fn an_edge_that_reaches_only_a_slow_core_is_served(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    let edge = EdgeNode::start(1, "north", cores).await;
    edge.send_span("before").await;
    let blocked = [second, third].map(|core| (edge.machine.ip, core.machine.ip));
    cores.surroundings.network.blocked.lock().extend(blocked);
    *first.machine.disk.slowness_ms.lock() = 2_000;
    until(|| first.handle().cluster.should_shed_work()).await;
    edge.send_span("during").await;
    cores.await_calls("during", 1).await;
}

pub(super) async fn equally_slow_disks_move_no_leadership(cores: &Cores) {
    let [first, ..] = &cores.all;
    let changes = first.metric(LEADER_CHANGES);
    for core in cores.in_use() {
        *core.machine.disk.slowness_ms.lock() = 1_000;
    }
    for seq in 4..60 {
        cores.send(seq..=seq).await;
        assert!(cores.in_use().all(|core| !core.handle().cluster.should_shed_work()));
    }
    assert_eq!(first.metric(LEADER_CHANGES), changes);
}

pub(super) async fn the_watchdog_stops_while_a_shard_is_unavailable(cores: &Cores) {
    let is_firing = || cores.surroundings.observed.delivered.is_firing("TributaryWatchdog");
    until(is_firing).await;
    // The only shard can commit nothing, while the evaluator keeps its role.
    cores.lose(|_, request| raft_group_of(request) == Some(0));
    until(|| !is_firing()).await;
    cores.lose(|_, _| false);
    until(is_firing).await;
}

fn assert_degraded(status: &StatusResponse, advice: &str) {
    assert_eq!(status.health().level, HealthLevel::Degraded, "{status:?}");
    assert!(status.warnings.iter().any(|warning| warning.contains(advice)), "{status:?}");
}

impl Cores {
    /// Waits until an edge has reported to a core, and returns that core.
    pub(super) async fn core_of(&self, edge: &EdgeNode) -> &CoreNode {
        loop {
            let reports = self.status().await.unwrap_or_default().edges;
            let id = edge.machine.life().map(|life| life.producer.edge.to_string());
            let report = reports.iter().find(|report| Some(&report.id) == id.as_ref());
            let has_report =
                |core: &&CoreNode| report.is_some_and(|report| report.core == core.machine.name);
            if let Some(core) = self.in_use().find(has_report) {
                return core;
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Adds an alerting rule to the default tenant.
    pub(super) async fn add_alert(&self, name: &str, expr: &str) {
        let rule = format!("{{ alert: {name}, expr: '{expr}' }}");
        let text = format!("groups: [{{ name: {name}, interval: 5s, rules: [{rule}] }}]");
        self.apply_rules(name, text).await;
    }

    pub(crate) async fn apply_rules(&self, name: &str, text: String) {
        self.retry(|core| {
            let file = FileChange { name: format!("{name}.yml"), text: text.clone() };
            async move { core.rules.apply(&Tenant::default(), Author::Operator, vec![file]).await }
        })
        .await;
    }
}
