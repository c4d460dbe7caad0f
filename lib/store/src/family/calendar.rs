//! Calendar months and dates in UTC.

use time::{Date, Duration, OffsetDateTime};
use tributary_time::{Millis, Timestamp};

/// The number of years after which the Gregorian calendar repeats.
const CYCLE_YEARS: i64 = 400;
/// The number of days in [`CYCLE_YEARS`] years.
const CYCLE_DAYS: i64 = 146_097;

/// The number of the day that contains `time`, counted from 1970. Midnight begins a day.
pub(crate) fn day_number(time: Timestamp) -> i64 {
    time.as_ms().div_euclid(Millis::DAY.as_ms())
}

/// Returns the start of a day, which is counted from 1970. Saturates instead of overflowing.
pub(super) fn day_start(days_since_1970: i64) -> Timestamp {
    Timestamp::EPOCH + Millis::DAY.saturating_mul(days_since_1970)
}

/// Rounds down to a multiple of `unit`. Saturates instead of overflowing.
pub(super) fn saturating_floor(time: Timestamp, unit: Millis) -> Timestamp {
    time.saturating_sub(time.offset_in(unit))
}

/// Returns the start of the month that contains `time`. Saturates instead of overflowing.
pub(crate) fn month_start(time: Timestamp) -> Timestamp {
    let days = day_number(time);
    day_start(days + 1 - i64::from(date_in_cycle(days).day()))
}

/// Returns the start of the month after the one that contains `time`. Saturates instead of
/// overflowing.
pub(crate) fn next_month_start(time: Timestamp) -> Timestamp {
    let days = day_number(time);
    let (year, month, day) = date_in_cycle(days).to_calendar_date();
    day_start(days + 1 + i64::from(month.length(year) - day))
}

/// Formats the day that contains `time`, as in `2026-01-31`.
pub fn date(time: Timestamp) -> String {
    let days = day_number(time);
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
        let mut start = Timestamp::EPOCH;
        for year in 1970..2401 {
            let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            let february = if leap { 29 } else { 28 };
            for days in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
                let end = start + Millis::from_days(days);
                assert_eq!(month_start(start), start);
                assert_eq!(month_start(end - Millis::ONE), start);
                assert_eq!(next_month_start(start), end);
                start = end;
            }
        }
        assert_eq!(month_start(Timestamp::from_ms(-1)), Timestamp::EPOCH - Millis::from_days(31));
        assert_eq!(month_start(Timestamp::MIN), Timestamp::MIN);
        assert!(next_month_start(Timestamp::MAX) > Timestamp::MAX - Millis::DAY);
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
            let start = Timestamp::EPOCH + Millis::from_days(day);
            assert_eq!([date(start), date(start + Millis::DAY - Millis::ONE)], [name, name]);
        }
    }
}
