//! Days and months of the civil calendar, in milliseconds since 1970.

use time::{Date, Duration, Month, OffsetDateTime};
use tributary_time::Timestamp;

/// Returns the first millisecond of a month. Months above 12 belong to later years.
pub(crate) fn month_start(year: i64, month: i64) -> i64 {
    let year = (year + (month - 1).div_euclid(12)) as i32;
    let month = Month::January.nth_next((month - 1).rem_euclid(12) as u8);
    let first = Date::from_calendar_date(year, month, 1).expect("histories have ordinary years");
    Timestamp::from_secs(first.midnight().assume_utc().unix_timestamp()).as_ms()
}

/// Returns the year and the month that contain a time.
pub(crate) fn month_of(time_ms: i64) -> (i64, i64) {
    let time = OffsetDateTime::UNIX_EPOCH + Duration::milliseconds(time_ms);
    (time.year().into(), u8::from(time.month()).into())
}

/// Returns the start of the month that contains a time. `i64::MIN` is returned unchanged.
pub(crate) fn start_of_month(time_ms: i64) -> i64 {
    if time_ms == i64::MIN {
        return time_ms;
    }
    let (year, month) = month_of(time_ms);
    month_start(year, month)
}

/// Formats a time for the report of a failed history.
pub(crate) fn text(time_ms: i64) -> String {
    match OffsetDateTime::UNIX_EPOCH.checked_add(Duration::milliseconds(time_ms)) {
        Some(time) => format!("{} {}", time.date(), time.time()),
        None => format!("{time_ms} ms"),
    }
}
