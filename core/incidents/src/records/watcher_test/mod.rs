//! What becomes an incident, over hours and weeks.

mod company;
mod extremes;
mod priorities;
mod records;

use std::ops::Range;

use self::company::{Company, DAY, HOUR, Place, State, minute};
use crate::{Impact, IncidentState};

const AT_14: i64 = 14 * HOUR;
const REGIONS: [Place; 2] = [("", "us", 0.9), ("", "eu", 0.1)];

impl State {
    fn is(&self, node: &str, minutes: Range<i64>) -> bool {
        self.node == node && minutes.contains(&self.minute)
    }
}

fn slow_database(minutes: Range<i64>) -> impl Fn(&mut State) {
    move |state| {
        if state.is("POSTGRES", minutes.clone()) {
            state.own_ms = 304.0;
        }
    }
}

#[tokio::test]
async fn a_slow_database_keeps_its_start_for_hours() {
    let company = Company::new(10 * HOUR..20 * HOUR, slow_database(AT_14..19 * HOUR));
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(AT_14 + 2).await;
    let [first] = &watch.incidents()[..] else { panic!("{:?}", watch.incidents()) };
    assert_eq!(
        first.text,
        "orders: Mean latency of calls to POSTGRES rose from 4 ms to 304 ms at 14:00 UTC. It accounts for 100 % of the added latency of gateway."
    );
    for hour in [16, 18] {
        watch.until(hour * HOUR).await;
        assert_eq!(watch.outline(), ["POSTGRES slow 840.."]);
    }
    watch.until(19 * HOUR + 2).await;
    assert_eq!(watch.outline(), ["POSTGRES slow 840..1140"]);
    let last = &watch.incidents()[0];
    // Each of 20 requests a second took 300 ms longer, in all three services.
    let impact = Impact { added_seconds: 5.0 * 3600.0 * 20.0 * 0.3, ..Impact::default() };
    assert_eq!((&last.id, last.impact, last.revisions.len()), (&first.id, impact, 0));
}

#[tokio::test]
async fn failures_are_found_although_they_came_at_that_hour_a_week_ago() {
    let company = Company::new(-14 * DAY..15 * HOUR, |state| {
        if state.is("search", AT_14..AT_14 + 40)
            || state.is("search", AT_14 - 7 * DAY..AT_14 - 7 * DAY + 40)
        {
            state.failing = 0.2;
        }
    });
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(AT_14 + 1).await;
    assert_eq!(watch.outline(), ["search failures 840..", "search failures -9240..-9200"]);
}

#[tokio::test]
async fn a_service_that_is_two_days_old_has_its_own_baseline() {
    let company = Company::new(-8 * DAY..15 * HOUR, |state| {
        if state.is("reports", -8 * DAY..AT_14 - 2 * DAY) {
            state.per_second = 0.0;
        } else if state.is("reports", AT_14..DAY) {
            state.failing = 0.5;
        }
    });
    assert_eq!(company.watched_from(15 * HOUR).await.outline(), ["reports failures 840.."]);
}

#[tokio::test]
async fn a_small_region_gets_slower_and_later_serves_nothing() {
    let company = Company::in_places(&REGIONS, -DAY..17 * HOUR, |state| {
        if state.region == "eu" && state.minute >= AT_14 {
            state.own_ms *= 3.0;
            state.per_second *= f64::from(state.minute < 16 * HOUR);
        }
    });
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(16 * HOUR + 2).await;
    assert_eq!(watch.outline()[..2], ["eu stopped 960..", "eu slow 840..960"]);
    // One service has a record before enough of them are slow.
    let [stopped, slow, others @ ..] = &watch.incidents()[..] else { panic!() };
    for other in others {
        assert_eq!(other.revisions[0].text, format!("It is part of the incident {}.", slow.id));
    }
    assert!(stopped.text.starts_with("eu: 5 services stopped serving requests at 16:00 UTC."));
    let record = watch.watcher.records().find(|record| record.incident.id == slow.id).unwrap();
    let for_search = record.for_service("search");
    assert_eq!(for_search.root, "search");
    assert!(for_search.text.starts_with("search: Mean latency in eu rose"), "{}", for_search.text);
}

/// It begins at a slightly different time in each night.
fn nightly_job(state: &mut State) {
    let start = 2 * HOUR + state.minute.div_euclid(DAY).rem_euclid(4) * 7;
    if state.node == "reports" && (start..start + 30).contains(&state.minute.rem_euclid(DAY)) {
        state.per_second *= 5.0;
        state.own_ms *= 10.0;
    }
}

#[tokio::test]
async fn a_nightly_job_is_no_incident_and_hides_none_by_day() {
    let company = Company::new(-14 * DAY..15 * HOUR, |state| {
        nightly_job(state);
        if state.is("reports", AT_14..DAY) {
            state.own_ms *= 5.0;
        }
    });
    let mut watch = company.watched_from(0).await;
    watch.until(AT_14 + 2).await;
    // In its first two nights, nobody can know that the job comes again.
    let mut nights: Vec<_> = watch
        .incidents()
        .into_iter()
        .map(|incident| minute(incident.since).div_euclid(DAY))
        .collect();
    nights.sort_unstable();
    assert_eq!(nights, [-14, -13, 0]);
    assert_eq!(watch.outline()[0], "reports slow 840..");
}

#[tokio::test]
async fn the_root_is_the_service_that_adds_most_time_and_not_its_callee() {
    let company = Company::new(12 * HOUR..15 * HOUR, |state| match state.node {
        "search" if state.minute >= AT_14 => state.own_ms = 906.0,
        "spelling" if state.minute >= AT_14 => state.own_ms = 33.0,
        _ => {}
    });
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(AT_14 + 10).await;
    assert_eq!(watch.outline(), ["search slow 840.."]);
    assert_eq!(
        watch.incidents()[0].text,
        "search: Mean latency rose from 184 ms to 939 ms at 14:00 UTC, in the service itself."
    );
}

#[tokio::test]
async fn a_rare_call_that_takes_two_seconds_longer_matters_and_half_a_millisecond_does_not() {
    let company = Company::new(12 * HOUR..15 * HOUR, |state| match state.node {
        "ARCHIVE" if state.minute >= AT_14 => state.own_ms += 2000.0,
        "REDIS" if state.minute >= AT_14 => state.own_ms = 1.2,
        _ => {}
    });
    assert_eq!(company.watched_from(15 * HOUR).await.outline(), ["ARCHIVE slow 840.."]);
}

#[tokio::test]
async fn cold_starts_that_come_every_day_delay_only_an_incident_of_their_size() {
    let company = Company::new(-7 * DAY..16 * HOUR, |state| {
        let deployed = (8 + (3 * state.minute.div_euclid(DAY)).rem_euclid(10)) * HOUR;
        let is_cold = (deployed..deployed + 2).contains(&state.minute.rem_euclid(DAY));
        if state.node == "search" && (is_cold || state.minute >= AT_14) {
            state.own_ms *= 6.0;
        }
    });
    let outline = company.watched_from(16 * HOUR).await.outline();
    assert_eq!(outline.len(), 4, "only the first three cold starts are incidents: {outline:?}");
    assert_eq!(outline[0], "search slow 840..");
}

#[tokio::test]
async fn a_loss_of_traffic_does_not_hide_the_next_one_at_that_hour() {
    let company = Company::new(-4 * DAY..15 * HOUR, |state| {
        let earlier = AT_14 - 3 * DAY;
        if state.is("reports", AT_14..DAY) || state.is("reports", earlier..earlier + 40) {
            state.per_second /= 5.0;
        }
    });
    let mut watch = company.watched_from(13 * HOUR).await;
    watch.until(AT_14 + 10).await;
    assert_eq!(watch.outline()[0], "reports traffic 840..");
}

fn drifting_database(state: &mut State) {
    if state.is("POSTGRES", 0..DAY) {
        state.own_ms += state.minute as f64 / 15.0;
    }
}

#[tokio::test]
async fn a_slow_rise_is_a_drift_of_its_root() {
    let company = Company::new(-5 * DAY..DAY, drifting_database);
    let watch = company.watched_from(DAY).await;
    let [drift] = &watch.incidents()[..] else { panic!("{:?}", watch.outline()) };
    assert!(
        drift.is_drift && drift.until.is_none() && minute(drift.since) <= 3 * HOUR,
        "{drift:?}"
    );
    assert!(
        drift
            .text
            .starts_with("orders: Mean latency of calls to POSTGRES has drifted from 4 ms to "),
        "{drift:?}"
    );
}

#[tokio::test]
async fn a_lasting_change_becomes_normal_after_a_day_and_the_next_one_is_found() {
    let company = Company::new(-DAY..2 * DAY, |state| {
        slow_database(0..2 * DAY)(state);
        if state.is("POSTGRES", DAY + AT_14..2 * DAY) {
            state.own_ms *= 4.0;
        }
    });
    let watch = company.watched_from(DAY + 15 * HOUR).await;
    assert_eq!(watch.outline(), ["POSTGRES slow 2280..", "POSTGRES slow 0..1440"]);
    let first = &watch.incidents()[1];
    assert_eq!(first.state, IncidentState::Normal);
    assert!(first.text.ends_with("It has lasted for 24 hours, and counts as normal from then on."));
}

#[tokio::test]
async fn environments_have_incidents_of_their_own() {
    let places = [("production", "", 1.0), ("staging", "", 0.1)];
    let company = Company::in_places(&places, 10 * HOUR..15 * HOUR, |state| {
        let since = if state.environment == "staging" { 13 * HOUR } else { AT_14 };
        if state.is("search", since..DAY) {
            state.failing = 0.5;
        }
    });
    let mut watch = company.watched_from(12 * HOUR).await;
    watch.until(AT_14 + 30).await;
    assert_eq!(watch.outline(), ["search failures 840..", "search failures 780.."]);
    let environments = watch.incidents().into_iter().map(|incident| incident.environment.unwrap());
    assert_eq!(environments.collect::<Vec<_>>(), ["production", "staging"]);
}
