//! Calendar months and dates in UTC.

use time::{Date, Duration, OffsetDateTime};
use tributary_runtime::DAY_MS;

/// The number of years after which the Gregorian calendar repeats.
const CYCLE_YEARS: i64 = 400;
/// The number of days in [`CYCLE_YEARS`] years.
const CYCLE_DAYS: i64 = 146_097;

/// Returns the start of the month that contains `time_ms`. Saturates instead of overflowing.
pub(crate) fn month_start(time_ms: i64) -> i64 {
    let days = time_ms.div_euclid(DAY_MS);
    (days + 1 - i64::from(date_in_cycle(days).day())).saturating_mul(DAY_MS)
}

/// Returns the start of the month after the one that contains `time_ms`. Saturates instead of
/// overflowing.
pub(crate) fn next_month_start(time_ms: i64) -> i64 {
    let days = time_ms.div_euclid(DAY_MS);
    let (year, month, day) = date_in_cycle(days).to_calendar_date();
    (days + 1 + i64::from(month.length(year) - day)).saturating_mul(DAY_MS)
}

/// Formats the day that contains `time_ms`, as in `2026-01-31`.
pub fn date(time_ms: i64) -> String {
    let days = time_ms.div_euclid(DAY_MS);
    let (year, month, day) = date_in_cycle(days).to_calendar_date();
    let year = i64::from(year) + CYCLE_YEARS * days.div_euclid(CYCLE_DAYS);
    format!("{year:04}-{:02}-{day:02}", u8::from(month))
}

/// The date of a day, moved by whole cycles into the years from 1970 on. Timestamps reach far
/// beyond the range of [`Date`].
fn date_in_cycle(days_since_1970: i64) -> Date {
    OffsetDateTime::UNIX_EPOCH.date() + Duration::days(days_since_1970.rem_euclid(CYCLE_DAYS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_have_the_right_lengths() {
        let mut start = 0;
        for year in 1970..2401 {
            let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            let february = if leap { 29 } else { 28 };
            for days in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
                let end = start + days * DAY_MS;
                assert_eq!(month_start(start), start);
                assert_eq!(month_start(end - 1), start);
                assert_eq!(next_month_start(start), end);
                start = end;
            }
        }
        assert_eq!(month_start(-1), -31 * DAY_MS);
        assert_eq!(month_start(i64::MIN), i64::MIN);
        assert!(next_month_start(i64::MAX) > i64::MAX - DAY_MS);
    }

    #[test]
    fn dates_are_formatted_as_year_month_day() {
        for (day, name) in [
            (-1, "1969-12-31"),
            (0, "1970-01-01"),
            (58, "1970-02-28"),
            (11_016, "2000-02-29"),
            (20_454, "2026-01-01"),
        ] {
            assert_eq!([date(day * DAY_MS), date((day + 1) * DAY_MS - 1)], [name, name]);
        }
    }
}
