//! Numbers and lists as people read them.

use tributary_model::{Labels, rfc3339};
use tributary_time::{Millis, Timestamp};

/// The number of names that a shortened list shows before "and 3 more services".
const MAX_NAMES: usize = 4;

/// Formats a number with two significant digits, or as a whole number from 10 on.
pub(crate) fn number(value: f64) -> String {
    if value >= 9.95 {
        return count(value);
    }
    let decimals = (1.0 - value.max(1e-4).log10().floor()) as usize;
    format!("{value:.decimals$}").trim_end_matches('0').trim_end_matches('.').into()
}

pub(crate) fn count(count: f64) -> String {
    let mut text = format!("{count:.0}");
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

pub(crate) fn percent(share: f64) -> String {
    format!("{} %", number(100.0 * share))
}

pub(crate) fn duration(ms: f64) -> String {
    if ms < 999.5 { format!("{} ms", number(ms)) } else { format!("{} s", number(ms / 1000.0)) }
}

pub(crate) fn date_and_time(time: Timestamp) -> String {
    let text = rfc3339::format(time);
    let (date, _) = text.split_once('T').unwrap_or_default();
    format!("{date} {}", time_of_day(time))
}

pub(crate) fn time_of_day(time: Timestamp) -> String {
    let minutes = time.offset_in(Millis::DAY) / Millis::MINUTE;
    format!("{:02}:{:02} UTC", minutes / 60, minutes % 60)
}

/// Formats names as in "a, b and c", and shortens a long list to "a, b, c, d and 3 more services".
/// `noun` says what the names are, in the plural.
pub(crate) fn list(names: &[&str], noun: &str) -> String {
    match names {
        _ if names.len() > MAX_NAMES + 1 => {
            format!("{} and {} more {noun}", names[..MAX_NAMES].join(", "), names.len() - MAX_NAMES)
        }
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

pub(crate) fn labels<'a>(sets: impl IntoIterator<Item = &'a Labels>) -> String {
    let pairs = sets.into_iter().flat_map(Labels::iter);
    pairs.map(|(name, value)| format!("{name}={value:?}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_no_more_digits_than_a_reader_needs() {
        assert_eq!(
            [0.0, 0.0312, 4.02, 9.96, 984.625_593, 999.7, 8_240.0, 1_500_000.0].map(duration),
            ["0 ms", "0.031 ms", "4 ms", "10 ms", "985 ms", "1 s", "8.2 s", "1,500 s"]
        );
        assert_eq!(
            [time_of_day, date_and_time].map(|format| format(Timestamp::from_secs(60))),
            ["00:01 UTC", "1970-01-01 00:01 UTC"]
        );
        assert_eq!(list(&["a", "b", "c"], "services"), "a, b and c");
    }
}
