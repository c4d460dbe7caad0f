//! What happens to a record at a failover, and when data is late.

use std::ops::Range;

use super::company::{Company, DAY, HOUR, State, at};
use super::{AT_14, REGIONS, drifting_database, slow_database};
use crate::{Incident, IncidentState, Period, Priority, Targets};

#[tokio::test]
async fn a_failover_keeps_the_id_the_start_and_the_impact() {
    let company = || Company::new(10 * HOUR..20 * HOUR, slow_database(AT_14..18 * HOUR));
    let mut undisturbed = company().watched_from(13 * HOUR).await;
    undisturbed.until(19 * HOUR).await;
    let mut watch = company().watched_from(13 * HOUR).await;
    for minute in [AT_14, AT_14 + 1, AT_14 + 20, 17 * HOUR, 18 * HOUR, 18 * HOUR + 5] {
        watch.until(minute).await;
        watch.fail_over(minute + 1).await;
    }
    watch.until(19 * HOUR).await;
    watch.examine_history().await;
    assert_eq!(watch.incidents(), undisturbed.incidents());
}

#[tokio::test]
async fn an_incident_during_a_long_downtime_is_found_afterwards() {
    let company = Company::new(0..DAY, slow_database(AT_14..15 * HOUR));
    let mut watch = company.watched_from(10 * HOUR).await;
    watch.fail_over(23 * HOUR).await;
    watch.examine_history().await;
    assert_eq!(watch.outline(), ["POSTGRES slow 840..900"]);
}

#[tokio::test]
async fn a_lagging_region_is_missing_data_and_its_incident_is_found_when_it_arrives() {
    let mut company = Company::in_places(&REGIONS, 10 * HOUR..16 * HOUR, |state| {
        let minutes = if state.region == "eu" { AT_14 + 5..AT_14 + 15 } else { AT_14 + 20..DAY };
        if state.is(if state.region == "eu" { "search" } else { "reports" }, minutes) {
            state.failing = 0.5;
        }
    });
    company.hidden = Some(("eu", AT_14..DAY));
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.knows_gap = true;
    watch.until(AT_14 + 30).await;
    assert_eq!(watch.outline(), ["reports failures 860.."]);
    let day = Period { start: at(0), end: at(DAY) };
    let [gap] = &watch.watcher.progress().examination(day).missing_data[..] else { panic!() };
    assert_eq!((&*gap.region, gap.since), ("eu", at(AT_14)));

    watch.company.hidden = None;
    watch.until(AT_14 + 40).await;
    watch.replay(Priority::Urgent, 0).await;
    assert_eq!(watch.pending(), [[AT_14, AT_14 + 40]]);
    watch.examine_history().await;
    assert_eq!(watch.outline(), ["reports failures 860..", "search failures 845..855"]);
    assert!(watch.pending().is_empty());
    assert!(watch.incidents().iter().all(|incident| incident.revisions.is_empty()));
}

#[tokio::test]
async fn spans_that_a_collector_held_back_withdraw_the_incident_under_its_id() {
    let mut company = Company::new(10 * HOUR..16 * HOUR, |state| {
        state.per_second *= f64::from(state.node == "reports");
    });
    company.hidden = Some(("", AT_14..DAY));
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(AT_14 + 10).await;
    assert_eq!(watch.outline(), ["reports stopped 840.."]);
    let id = watch.incidents().remove(0).id;
    watch.company.hidden = None;
    watch.until(AT_14 + 30).await;
    watch.examine_history().await;
    watch.until(15 * HOUR).await;
    let [incident] = &watch.incidents()[..] else { panic!("{:?}", watch.outline()) };
    assert_eq!(
        (&incident.id, incident.state, incident.revisions.len()),
        (&id, IncidentState::Withdrawn, 1)
    );
}

#[tokio::test]
async fn late_data_moves_the_start_of_an_incident_visibly() {
    let mut company = Company::new(10 * HOUR..16 * HOUR, slow_database(AT_14..DAY));
    company.hidden = Some(("", AT_14 - 5..DAY));
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.knows_gap = true;
    watch.until(AT_14 + 10).await;
    watch.company.hidden = None;
    watch.until(AT_14 + 20).await;
    assert_eq!(watch.outline(), ["POSTGRES slow 850.."]);
    let id = watch.incidents().remove(0).id;
    watch.examine_history().await;
    watch.until(15 * HOUR).await;
    let [incident] = &watch.incidents()[..] else { panic!("{:?}", watch.outline()) };
    let revisions: Vec<_> = incident.revisions.iter().map(|revision| &*revision.text).collect();
    assert_eq!(incident.id, id);
    assert_eq!(revisions, ["Data has arrived late. The start moved from 14:10 UTC to 14:00 UTC."]);
}

#[tokio::test]
async fn spans_that_are_always_two_minutes_late_are_no_outage() {
    let mut company = Company::new(10 * HOUR..16 * HOUR, |_| {});
    company.hidden = Some(("", 13 * HOUR - 2..DAY));
    let mut watch = company.watched_from(13 * HOUR).await;
    for minute in 13 * HOUR + 1..AT_14 {
        watch.company.hidden = Some(("", minute - 2..DAY));
        watch.until(minute).await;
    }
    assert_eq!(watch.outline(), [""; 0]);
}

#[tokio::test]
async fn records_expire() {
    let company = Company::new(10 * HOUR..16 * HOUR, slow_database(AT_14..15 * HOUR));
    let mut watch = company.watched_from(16 * HOUR).await;
    for (day, expected) in [(90, 1), (91, 0)] {
        watch.fail_over(day * DAY).await;
        assert_eq!(watch.incidents().len(), expected);
    }
}

fn stopped_reports(minutes: Range<i64>) -> impl Fn(&mut State) {
    move |state| state.per_second *= f64::from(!state.is("reports", minutes.clone()))
}

#[tokio::test]
async fn a_replay_keeps_an_outage_that_has_just_begun() {
    let mut company = Company::new(10 * HOUR..16 * HOUR, stopped_reports(AT_14..DAY));
    company.hidden = Some(("", 0..12 * HOUR + 30));
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(AT_14 + 1).await;
    watch.company.hidden = None;
    watch.examine_history().await;
    assert_eq!(watch.outline(), ["reports stopped 840.."]);
}

#[tokio::test]
async fn a_replay_keeps_a_drift() {
    let mut company = Company::new(-5 * DAY..DAY, drifting_database);
    company.hidden = Some(("", -HOUR..1 - HOUR));
    let mut watch = company.watched_from(DAY).await;
    let is_drift = |incident: &Incident| incident.is_drift;
    let before = watch.incidents().into_iter().find(is_drift).unwrap();
    watch.company.hidden = None;
    watch.examine_history().await;
    let after = watch.incidents().into_iter().find(is_drift).unwrap();
    assert_eq!((after.id, after.state), (before.id, IncidentState::Ongoing));
}

#[tokio::test]
async fn an_outage_that_has_ended_during_a_downtime_neither_goes_on_nor_becomes_normal() {
    for downtime in [30, 2 * DAY] {
        let company = Company::new(10 * HOUR..3 * DAY, stopped_reports(AT_14..AT_14 + 15));
        let mut watch = company.watched_from(13 * HOUR).await;
        watch.until(AT_14 + 10).await;
        watch.fail_over(AT_14 + 10 + downtime).await;
        assert_eq!(watch.incidents()[0].state, IncidentState::Ended, "{downtime}");
    }
}

#[tokio::test]
async fn a_lack_of_memory_is_reported_while_it_lasts() {
    let mut watch = Company::new(HOUR..2 * HOUR, |_| {}).watched_from(HOUR).await;
    for (minute, max_bytes, has_problem) in [(5, 10_000, true), (10, 100_000, false)] {
        watch.watcher.limit_memory(max_bytes);
        watch.until(HOUR + minute).await;
        assert_eq!(watch.watcher.progress().problem.contains("memory"), has_problem);
    }
}

#[tokio::test]
async fn a_refused_read_for_drifts_is_reported_while_it_lasts() {
    let mut watch = Company::new(0..4 * HOUR, |_| {}).watched_from(HOUR).await;
    watch.company.refuses = |query| matches!(query.targets, Targets::Lasting);
    watch.until(2 * HOUR).await;
    assert!(watch.watcher.progress().problem.contains("drifts"));
    watch.company.refuses = |_| false;
    watch.until(3 * HOUR).await;
    assert_eq!(watch.watcher.progress().problem, "");
}

#[tokio::test]
async fn a_refused_read_does_not_end_a_drift() {
    let company = Company::new(-5 * DAY..DAY + 2 * HOUR, drifting_database);
    let mut watch = company.watched_from(DAY).await;
    watch.company.refuses = |query| matches!(query.targets, Targets::Lasting);
    watch.until(DAY + HOUR + 30).await;
    assert!(watch.watcher.progress().problem.contains("drifts"));
    assert_eq!(watch.incidents()[0].state, IncidentState::Ongoing);
}

#[tokio::test]
async fn a_block_that_is_too_large_is_read_in_parts_without_an_error() {
    let mut company = Company::new(10 * HOUR..16 * HOUR, slow_database(AT_14..15 * HOUR));
    company.refuses = |query| matches!(query.targets, Targets::All) && query.steps > 30;
    assert_eq!(company.watched_from(16 * HOUR).await.outline(), ["POSTGRES slow 840..900"]);
}
