//! The order in which late data is examined.

use super::company::{Company, DAY, HOUR, Place, Watch, at};
use super::{AT_14, slow_database};
use crate::{IncidentState, Priority};

/// The second region has too few requests for its late ones to count as many.
const UNEQUAL_REGIONS: [Place; 2] = [("", "us", 100.0), ("", "eu", 0.1)];

/// A Collector holds back the spans of a region from 14:00 to 14:10.
async fn hold_back(watch: &mut Watch, region: &'static str) {
    watch.company.hidden = Some((region, AT_14..DAY));
    watch.until(AT_14 + 10).await;
    assert_eq!(watch.incidents()[0].state, IncidentState::Ongoing);
}

fn valid_roots(watch: &Watch) -> Vec<String> {
    watch
        .incidents()
        .into_iter()
        .filter(|incident| incident.state != IncidentState::Withdrawn)
        .map(|incident| incident.root)
        .collect()
}

#[tokio::test]
async fn a_false_outage_is_withdrawn_while_history_is_being_examined() {
    let mut company = Company::new(-DAY..15 * HOUR, slow_database(2 * HOUR..3 * HOUR));
    company.hidden = Some(("", -DAY..10 * HOUR));
    let mut watch = company.watched_from(13 * HOUR).await;
    hold_back(&mut watch, "").await;
    watch.replay(Priority::Background, 3).await;
    watch.company.hidden = None;
    watch.replay(Priority::Urgent, usize::MAX).await;
    assert_eq!(valid_roots(&watch), [""; 0]);
    assert_eq!(watch.pending(), [[-DAY, 10 * HOUR]]);
    watch.replay(Priority::Background, usize::MAX).await;
    assert_eq!(valid_roots(&watch), ["POSTGRES"]);
}

#[tokio::test]
async fn a_paused_replay_does_not_bring_a_withdrawn_outage_back() {
    for blocks in 1.. {
        let mut company = Company::new(10 * HOUR..19 * HOUR, |_| {});
        company.hidden = Some(("", 0..13 * HOUR + 10));
        let mut watch = company.watched_from(13 * HOUR + 30).await;
        hold_back(&mut watch, "").await;
        watch.company.hidden = Some(("", AT_14..AT_14 + 10));
        watch.until(16 * HOUR).await;
        watch.replay(Priority::Urgent, blocks).await;
        if !watch.watcher.can_replay(Priority::Urgent) {
            return assert!(blocks > 1);
        }
        watch.until(18 * HOUR).await;
        watch.company.hidden = None;
        watch.replay(Priority::Background, usize::MAX).await;
        watch.replay(Priority::Urgent, usize::MAX).await;
        assert_eq!(valid_roots(&watch), [""; 0], "after {blocks} blocks");
    }
}

#[tokio::test]
async fn recent_hours_wait_while_earlier_days_arrive() {
    let mut company = Company::new(-DAY..15 * HOUR, |_| {});
    company.hidden = Some(("", -DAY..DAY));
    let mut watch = company.watched_from(AT_14).await;
    watch.company.hidden = None;
    watch.replay(Priority::Urgent, 0).await;
    for has_settled in [false, true] {
        watch
            .watcher
            .check_history(&watch.company, Priority::Background, None, at(AT_14))
            .await
            .unwrap();
        assert_eq!(watch.watcher.can_replay(Priority::Urgent), has_settled);
    }
}

#[tokio::test]
async fn few_late_spans_are_urgent_if_their_edge_was_lagging() {
    for (knows_gap, expected) in [(true, Priority::Urgent), (false, Priority::Background)] {
        let company = Company::in_places(&UNEQUAL_REGIONS, 10 * HOUR..15 * HOUR, |state| {
            // These are too few to be missed.
            state.per_second *= if state.region == "eu" { 0.05 } else { 0.1 };
        });
        let mut watch = company.watched_from(12 * HOUR).await;
        watch.knows_gap = knows_gap;
        watch.company.hidden = Some(("eu", 13 * HOUR..DAY));
        watch.until(13 * HOUR + 10).await;
        watch.company.hidden = None;
        for priority in Priority::ALL {
            watch.replay(priority, 0).await;
            assert_eq!(watch.watcher.can_replay(priority), priority == expected);
        }
        assert_eq!(watch.pending().len(), usize::from(knows_gap));
    }
}

#[tokio::test]
async fn few_late_spans_are_urgent_if_an_incident_has_missed_them() {
    let company = Company::in_places(&UNEQUAL_REGIONS, 10 * HOUR..15 * HOUR, |_| {});
    let mut watch = company.watched_from(13 * HOUR).await;
    hold_back(&mut watch, "eu").await;
    watch.company.hidden = None;
    watch.replay(Priority::Urgent, usize::MAX).await;
    assert_eq!(valid_roots(&watch), [""; 0]);
}

#[tokio::test]
async fn a_revision_takes_the_place_of_the_checks_only_if_both_have_found_nothing_in_it() {
    let mut company = Company::new(-DAY..15 * HOUR, |_| {});
    company.hidden = Some(("", -DAY..-DAY + HOUR));
    let mut watch = company.watched_from(AT_14).await;
    watch.examine_history().await;
    let now = at(AT_14);
    for priority in Priority::ALL {
        assert!(!watch.watcher.confirm_history(Some(1), now));
        watch.watcher.check_history(&watch.company, priority, Some(1), now).await.unwrap();
    }
    let confirmed = [Some(1), Some(2), None, Some(1)]
        .map(|revision| watch.watcher.confirm_history(revision, now));
    assert_eq!(confirmed, [true, false, false, false]);

    watch.company.hidden = None;
    for priority in Priority::ALL {
        watch.watcher.check_history(&watch.company, priority, Some(2), now).await.unwrap();
    }
    assert!(!watch.watcher.confirm_history(Some(2), now), "an hour is still to be examined");
}
