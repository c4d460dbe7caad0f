//! Wrong clocks of cores and edges.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tributary_admin_proto::{HealthLevel, StatusResponse};
use tributary_model::{Labels, METRIC_NAME, Tenant};
use tributary_proto::ShardId;
use tributary_runtime::Clock;
use tributary_store::ShardCommand;
use tributary_time::{Millis, Timestamp};

use super::steps::until;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode, LastingFault};
use crate::invariants::stays_live;

const MINUTE: Duration = Duration::from_secs(60);

pub(super) async fn alerts_go_on_when_the_evaluators_clock_is_behind(cores: &Cores) {
    let edges = [EdgeNode::start(1, "north", cores).await];
    until(|| cores.evaluator_of(&Tenant::default()).is_some()).await;
    let sick = cores.evaluator_of(&Tenant::default()).expect("the cluster is healthy");
    let warning = format!("the clock of {} is", sick.machine.name);
    let is_named = cores.await_status(|status| warns(status, &warning));
    let fault = LastingFault::WrongClock { offset_ms: -300_000 };
    stays_live(cores, &edges, sick, &[fault], is_named).await.expect("it is live");
    cores.await_status(|status| status.warnings.is_empty()).await;
}

pub(super) async fn one_clock_that_is_ahead_moves_no_time_even_without_a_third_core(cores: &Cores) {
    let [first, _, third, ..] = &cores.all;
    let is_right = |time: Timestamp| time.abs_diff(now()) < Millis::from_secs(2);
    let has_right_time = || is_right(first.handle().cluster.now());
    first.setup.clock.step_to(400 * Millis::DAY);
    assert!(has_right_time());
    sleep(Duration::from_secs(5)).await;
    let deletion_time = first.handle().cluster.deletion_time().expect("two clocks agree");
    assert!(has_right_time() && is_right(deletion_time.timestamp()));

    third.machine.lose_power();
    first.machine.lose_power();
    first.start().await;
    until(|| first.handle().cluster.has_checked_time()).await;
    cores.send(4..=4).await;
    assert!(has_right_time());
    assert_eq!(first.handle().cluster.deletion_time(), None);
    cores.await_status(|status| warns(status, "no data expires")).await;
}

pub(super) async fn rules_and_watermarks_return_after_all_clocks_were_ahead(cores: &Cores) {
    let [core, ..] = &cores.all;
    let delivered = &cores.surroundings.observed.delivered;
    cores.add_alert("Always", "vector(1)").await;
    core.setup.clock.step_to(Millis::from_mins(50));
    cores.add_alert("Meanwhile", "vector(1)").await;
    sleep(2 * MINUTE).await;
    core.setup.clock.step_to(Millis::ZERO);
    cores.add_alert("After", "vector(1)").await;
    let are_firing =
        || ["Always", "Meanwhile", "After"].iter().all(|name| delivered.is_firing(name));
    timeout(MINUTE, until(are_firing)).await.expect("the rules do not wait for that time");
    let is_in_the_past = || {
        let views = core.handle().cluster.store().views();
        views.iter().all(|view| view.completeness().complete_to <= Some(now()))
    };
    timeout(MINUTE, until(is_in_the_past)).await.expect("the watermarks go back");
}

pub(super) async fn samples_are_stored_although_the_clock_of_the_edges_core_is_behind(
    cores: &Cores,
) {
    let edge = EdgeNode::start(1, "north", cores).await;
    cores.core_of(&edge).await.setup.clock.step_to(-Millis::from_mins(15));
    for _ in 0..10 {
        write_sample(&edge).await;
        sleep(Duration::from_secs(1)).await;
    }
    cores.await_total("count_over_time(probe[1h])", 10).await;
}

pub(super) async fn samples_that_a_wrong_edge_has_acknowledged_are_a_recorded_loss(cores: &Cores) {
    let edge = EdgeNode::start(1, "north", cores).await;
    cores.core_of(&edge).await;
    edge.clock.step_to(Millis::DAY);
    cores.await_status(|status| warns(status, "s ahead of the cluster time")).await;
    assert_eq!(cores.status().await.expect("the core runs").losses, []);
    write_sample(&edge).await;
    cores
        .await_status(|status| status.losses.iter().any(|loss| loss.edges == ["edge/north"]))
        .await;
}

pub(super) async fn an_edge_whose_clock_was_ahead_is_late_once_it_is_cut_off(cores: &Cores) {
    let edge = EdgeNode::start(1, "north", cores).await;
    cores.core_of(&edge).await;
    edge.clock.step_to(Millis::DAY);
    sleep(Duration::from_secs(20)).await;
    edge.clock.step_to(Millis::ZERO);
    sleep(3 * MINUTE).await;
    assert_eq!(cores.status().await.expect("the core runs").warnings, [""; 0]);

    let link = (edge.machine.ip, cores.all[0].machine.ip);
    cores.surroundings.network.blocked.lock().push(link);
    cores.await_status(|status| warns(status, "some edges are late")).await;
    assert_eq!(cores.status().await.expect("the core runs").health().level, HealthLevel::Healthy);
}

pub(super) async fn an_edge_that_boots_in_1970_loses_nothing(cores: &Cores) {
    let blocked = &cores.surroundings.network.blocked;
    for shard in (0..cores.surroundings.plan.shards).map(ShardId) {
        cores
            .retry(|core| async move {
                let expire = ShardCommand::ExpireProducers { until: now() - 400 * Millis::DAY };
                core.cluster.store().propose(shard, expire).await
            })
            .await;
    }
    let edge = EdgeNode::start(1, "north", cores).await;
    edge.send_span("before").await;
    cores.await_calls("before", 1).await;

    blocked.lock().push((edge.machine.ip, cores.all[0].machine.ip));
    edge.machine.lose_power();
    edge.clock.step_to(Timestamp::from_secs(60) - now());
    edge.machine.come_up();
    sleep(Duration::from_secs(20)).await;
    edge.clock.step_to(Millis::ZERO);
    edge.send_span("after").await;
    sleep(Duration::from_secs(30)).await;
    blocked.lock().clear();
    cores.await_calls("after", 1).await;
    assert_eq!(edge.machine.exit(), None);
}

fn warns(status: &StatusResponse, text: &str) -> bool {
    status.warnings.iter().any(|warning| warning.contains(text))
}

/// Writes a sample with the time of the edge's clock.
async fn write_sample(edge: &EdgeNode) {
    let labels = Labels::from_pairs([(METRIC_NAME, "probe")]);
    assert!(edge.write_sample(labels, edge.clock.now(), 1.0).await);
}
