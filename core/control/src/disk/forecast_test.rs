use tributary_metadata::Settings;

use super::*;

const TODAY: i64 = 20_000;

/// A tenant with the default retention, whose days up to `age` days ago have these bytes by age.
fn tenant(age: i64, bytes: impl Fn(i64) -> DayBytes) -> TenantData {
    let retention = Settings::default().retention.effective(Default::default());
    TenantData { retention, days: (1..=age).map(|age| (TODAY - age, bytes(age))).collect() }
}

/// 500 bytes a day at full resolution while they are retained, and 50 by the hour.
fn span_metrics(age: i64) -> DayBytes {
    DayBytes { raw: if age <= 40 { 500 } else { 0 }, hours: 50, ..DayBytes::default() }
}

fn samples(bytes: u64) -> DayBytes {
    DayBytes { samples: bytes, ..DayBytes::default() }
}

#[test]
fn there_is_no_forecast_before_the_first_day_has_ended() {
    let mut new = tenant(0, span_metrics);
    new.days.insert(TODAY, span_metrics(0));
    assert_eq!(forecast(&[new], TODAY, 1), Forecast::Unknown);
}

#[test]
fn a_few_late_spans_do_not_make_a_store_older() {
    let mut new = tenant(1, |_| samples(1));
    new.days.insert(TODAY, samples(7000));
    assert_eq!(forecast(&[new], TODAY, 1), Forecast::Unknown);
    let second_day = [tenant(20, |age| samples(if age == 1 { 7000 } else { 1 }))];
    assert_eq!(forecast(&second_day, TODAY, 20_000), Forecast::FullInDays(2));
}

#[test]
fn a_store_in_its_steady_state_needs_space_only_for_the_rest_of_today() {
    let steady = [tenant(430, span_metrics)];
    assert_eq!(forecast(&steady, TODAY, 550), Forecast::Never);
    assert_eq!(forecast(&steady, TODAY, 549), Forecast::FullInDays(0));
}

#[test]
fn expired_hours_free_no_space_before_their_month_has_expired() {
    let in_month = [tenant(410, span_metrics)];
    assert_eq!(forecast(&in_month, TODAY, 550 + 10 * 50), Forecast::FullInDays(11));
}

#[test]
fn a_young_store_grows_slowly_once_its_full_resolution_expires() {
    let young = [tenant(10, span_metrics)];
    assert_eq!(forecast(&young, TODAY, 10 * 550), Forecast::FullInDays(10));
    // At most 41 days are on disk at full resolution, and 431 by the hour.
    assert_eq!(forecast(&young, TODAY, 31 * 500 + 100 * 50), Forecast::FullInDays(100));
    assert_eq!(forecast(&young, TODAY, 31 * 500 + 421 * 50 - 1), Forecast::FullInDays(420));
    assert_eq!(forecast(&young, TODAY, 31 * 500 + 421 * 50), Forecast::Never);
}

#[test]
fn an_old_store_grows_again_after_its_traffic_has_doubled() {
    let doubled = [tenant(400, |age| samples(if age <= 7 { 200 } else { 100 }))];
    assert_eq!(forecast(&doubled, TODAY, 200 + 30 * 100), Forecast::FullInDays(31));
}

#[test]
fn a_shorter_retention_frees_space_at_once_and_a_longer_one_takes_more() {
    let mut data = [tenant(100, |_| samples(100))];
    assert_eq!(forecast(&data, TODAY, 1000), Forecast::FullInDays(10));
    data[0].retention.samples = Duration::days(90);
    assert_eq!(forecast(&data, TODAY, 0), Forecast::Never);
    data[0].retention.samples = Duration::days(36_600);
    assert_eq!(forecast(&data, TODAY, 100_000), Forecast::FullInDays(1000));
    assert_eq!(forecast(&data, TODAY, u64::MAX), Forecast::Never);
}

#[test]
fn a_backfill_of_old_days_is_not_growth() {
    let backfilled = [tenant(300, |age| samples(if age > 7 { 100_000 } else { 100 }))];
    assert_eq!(forecast(&backfilled, TODAY, 5000), Forecast::FullInDays(50));
}

#[test]
fn an_imported_day_does_not_make_the_empty_days_after_it_count() {
    let imported = [tenant(30, |age| samples(if age <= 2 || age == 30 { 100 } else { 0 }))];
    assert_eq!(forecast(&imported, TODAY, 1000), Forecast::FullInDays(10));
}

#[test]
fn weekends_count_and_a_partial_first_day_does_not() {
    let weekly = [tenant(30, |age| samples(if age % 7 < 2 { 0 } else { 140 }))];
    assert_eq!(forecast(&weekly, TODAY, 1000), Forecast::FullInDays(10));
    let new = [tenant(2, |age| samples(if age == 2 { 1 } else { 100 }))];
    assert_eq!(forecast(&new, TODAY, 1000), Forecast::FullInDays(10));
}

#[test]
fn a_tenant_that_has_stopped_frees_space_for_another() {
    let stopped = tenant(400, |age| samples(if age > 7 { 100 } else { 0 }));
    assert_eq!(forecast(&[stopped, tenant(7, |_| samples(100))], TODAY, 100), Forecast::Never);
}

#[test]
fn minutes_take_the_place_of_the_full_resolution_until_they_expire_too() {
    let with_minutes = |age| {
        let minutes = |age| if age > 40 { 200 } else { 0 };
        let mut data =
            tenant(age, |age| DayBytes { minutes: minutes(age), hours: 0, ..span_metrics(age) });
        data.retention.minutes = Duration::days(100);
        [data]
    };
    // Minutes that were never measured count as much as the full resolution.
    assert_eq!(forecast(&with_minutes(10), TODAY, 91 * 500 - 1), Forecast::FullInDays(90));
    assert_eq!(forecast(&with_minutes(10), TODAY, 91 * 500), Forecast::Never);
    assert_eq!(forecast(&with_minutes(60), TODAY, 500 + 10 * 200), Forecast::FullInDays(11));
    assert_eq!(forecast(&with_minutes(100), TODAY, 500), Forecast::Never);
}
