//! Incidents in a real store: their alerts, their series, and what a restart does to them.

use std::ops::RangeInclusive;

use tributary_incidents::Incident;
use tributary_model::Tenant;
use tributary_rules::Author;
use tributary_time::Timestamp;

use crate::world::{Spans, World, seconds};

/// The requests of `pay` in each window. Those that end within `failing_s` fail.
fn spans(ends_s: RangeInclusive<i64>, failing_s: &RangeInclusive<i64>) -> Vec<Spans> {
    ends_s
        .step_by(10)
        .map(|end_s| {
            let failed = if failing_s.contains(&end_s) { 20 } else { 0 };
            Spans { service: "pay", end_s, fast: 20 - failed, slow: 0, failed }
        })
        .collect()
}

/// Sends each window when it has ended.
async fn run(world: &mut World, ends_s: RangeInclusive<i64>, failing_s: &RangeInclusive<i64>) {
    for end_s in ends_s.step_by(10) {
        world.until(end_s + 2).await;
        world.deliver(1, spans(end_s..=end_s, failing_s), end_s).await;
    }
}

async fn world_with(objectives: &str) -> World {
    let world = World::with("").await;
    world
        .core
        .rules
        .apply_objectives(&Tenant::default(), Author::Operator, objectives.into())
        .await
        .expect("it is valid");
    world
}

fn incidents(world: &World) -> Vec<Incident> {
    let records = world.core.rules.incidents(&Tenant::default());
    records.into_iter().map(|record| record.incident).collect()
}

fn times(world: &World) -> Vec<(i64, Option<i64>)> {
    let mut times: Vec<_> = incidents(world)
        .iter()
        .map(|incident| (seconds(incident.since), incident.until.map(seconds)))
        .collect();
    times.sort_unstable();
    times
}

/// The start and the end of each alert that was sent since the last call.
fn alerts(world: &World) -> Vec<(i64, Option<i64>)> {
    let mut alerts: Vec<_> =
        world.notified().into_iter().map(|(start, end, _)| (start, end)).collect();
    alerts.dedup();
    alerts
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_one_alert_within_a_minute_also_after_a_restart() {
    let mut world = world_with("{ notify_incidents: true, availability: off, latency: off }").await;
    let failing_s = 70..=420;
    world.deliver(1, spans(-1800..=-910, &(-1190..=-1080)), -910).await;
    world.deliver(1, spans(-900..=0, &failing_s), 0).await;
    run(&mut world, 10..=120, &failing_s).await;
    assert_eq!(times(&world), [(-1200, Some(-1080)), (60, None)]);
    assert_eq!(alerts(&world), [(60, None)], "an incident in the history is not sent");
    let ids = |world: &World| {
        incidents(world).into_iter().map(|incident| incident.id).collect::<Vec<_>>()
    };
    let before = ids(&world);

    world.stop_evaluator().await;
    run(&mut world, 130..=200, &failing_s).await;
    world.start_evaluator();
    run(&mut world, 210..=600, &failing_s).await;
    assert_eq!((ids(&world), times(&world)[1]), (before, (60, Some(420))));
    assert_eq!(alerts(&world), [(60, None), (60, Some(420))]);
    assert_eq!(world.alert_labels().len(), 1);

    let id =
        incidents(&world).into_iter().find(|incident| seconds(incident.since) == 60).unwrap().id;
    let samples = world
        .samples(&format!("INCIDENTS{{incident='{id}', root='pay', service_name='pay'}}"))
        .await;
    let expected = (60..420).step_by(60).map(|time_s| (time_s, Some(1.0))).chain([(420, None)]);
    assert_eq!(samples, expected.collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn an_incident_that_has_ended_while_the_cores_were_down_is_not_sent_again() {
    let mut world = world_with("{ notify_incidents: true, availability: off, latency: off }").await;
    let failing_s = 10..=300;
    world.deliver(1, spans(-900..=0, &failing_s), 0).await;
    run(&mut world, 10..=60, &failing_s).await;
    assert_eq!(alerts(&world), [(0, None)]);
    world.stop_core_until(1800).await;
    world.deliver(1, spans(70..=1800, &failing_s), 1800).await;
    world.start_evaluator();
    run(&mut world, 1810..=1860, &failing_s).await;
    assert_eq!(alerts(&world), [(0, Some(300))]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_record_does_not_fire_while_the_spans_that_end_it_are_missing() {
    let mut world = world_with("{ notify_incidents: true, availability: off, latency: off }").await;
    let failing_s = 10..=300;
    world.deliver(1, spans(-900..=0, &failing_s), 0).await;
    run(&mut world, 10..=60, &failing_s).await;
    assert_eq!(alerts(&world), [(0, None)]);
    let other = Tenant::new("def").unwrap();
    assert_eq!(world.core.rules.incidents(&other), [], "its name begins as that of `default`");
    world.stop_core_until(1800).await;
    world.start_evaluator();
    run(&mut world, 1810..=2100, &failing_s).await;
    assert!(matches!(alerts(&world)[..], [(0, Some(_))]));
}

#[tokio::test(start_paused = true)]
async fn a_silent_edge_is_missing_data_and_a_silent_service_is_an_incident() {
    let never = 1..=1;
    for is_edge_silent in [true, false] {
        let mut world = world_with("{ availability: off, latency: off }").await;
        world.deliver(1, spans(-900..=0, &never), 0).await;
        run(&mut world, 10..=60, &never).await;
        for end_s in (70..=600).step_by(10) {
            world.until(end_s + 2).await;
            if !is_edge_silent {
                world.deliver(1, [], end_s).await;
            }
            if end_s == 180 {
                assert_eq!(times(&world), if is_edge_silent { vec![] } else { vec![(60, None)] });
            }
        }
        let always = tributary_incidents::Period { start: Timestamp::EPOCH, end: Timestamp::MAX };
        let examination = world.core.rules.progress(&Tenant::default()).examination(always);
        assert_eq!(examination.missing_data.len(), usize::from(is_edge_silent));
        assert_eq!(incidents(&world).len(), usize::from(!is_edge_silent));
        assert_eq!(world.notified(), [], "nobody has switched notifications on");
    }
}

#[tokio::test(start_paused = true)]
async fn the_alerts_of_an_slo_name_their_incident() {
    let mut world = world_with("{ notify: true, latency: off }").await;
    let failing_s = 10..=900;
    world.deliver(1, spans(-900..=0, &failing_s), 0).await;
    run(&mut world, 10..=200, &failing_s).await;
    let [incident] = &incidents(&world)[..] else { panic!("{:?}", incidents(&world)) };
    let group = world.group("alerts");
    let critical = group.state.for_rule(&group.scheduled.group.rules[0]).unwrap();
    assert_eq!(critical.alerts[0].annotations.get("incident_id"), Some(&*incident.id));
    assert!(world.notified().last().unwrap().2.contains("pay: Error rate rose from 0 % to "));
}

#[tokio::test(start_paused = true)]
async fn only_late_spans_change_the_revision_of_the_history_and_they_are_examined_soon() {
    let never = 1..=1;
    let mut world = world_with("{ availability: off, latency: off }").await;
    let revision =
        async |world: &World| world.reads().history_revision(&Tenant::default()).await.unwrap();
    world.deliver(1, spans(-900..=0, &never), 0).await;
    let with_history = revision(&world).await;
    run(&mut world, 10..=300, &never).await;
    assert_eq!(revision(&world).await, with_history, "spans that are on time change nothing");
    let always = tributary_incidents::Period { start: Timestamp::EPOCH, end: Timestamp::MAX };
    let checked_at = world.core.rules.progress(&Tenant::default()).examination(always).checked_at;
    assert!(seconds(Timestamp::from_ms(checked_at.unwrap())) >= 270);

    world.deliver(1, spans(-2700..=-910, &(-1190..=-1080)), 300).await;
    assert!(revision(&world).await > with_history);
    run(&mut world, 310..=390, &never).await;
    assert_eq!(times(&world), [(-1200, Some(-1080))]);
}
