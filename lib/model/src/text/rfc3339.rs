//! Reads and writes RFC 3339 times, with a precision of one millisecond.

use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};
use tributary_time::{Millis, Timestamp};

/// Writes a time in UTC. The seconds have three decimals, or none for a whole second.
pub fn format(time: Timestamp) -> String {
    let time = OffsetDateTime::UNIX_EPOCH.saturating_add(Duration::milliseconds(time.as_ms()));
    let (hour, minute, second, millis) = time.to_hms_milli();
    let fraction = if millis == 0 { String::new() } else { format!(".{millis:03}") };
    format!("{}T{hour:02}:{minute:02}:{second:02}{fraction}Z", time.date())
}

/// Reads a time. Digits after the third decimal are ignored. A leap second counts as the first
/// second of the next minute.
pub fn parse(text: &str) -> Option<Timestamp> {
    // The crate `time` accepts any character after the date, and leap seconds only at the end of a
    // month.
    if !matches!(text.get(10..11), Some("T" | "t")) {
        return None;
    }
    let (up_to_minute, seconds) = text.split_at_checked("1970-01-01T00:00:".len())?;
    if let Some(rest) = seconds.strip_prefix("60") {
        return Some(parse(&format!("{up_to_minute}59{rest}"))? + Millis::SECOND);
    }
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some(Timestamp::from_secs(time.unix_timestamp()) + Millis::from_ms(time.millisecond().into()))
}

#[cfg(test)]
mod tests {
    use tributary_time::{Millis, Timestamp};

    use crate::rfc3339::*;

    #[test]
    fn known_times_are_read_and_written() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T12:00:00Z", 951_825_600_000),
            ("2026-01-02T13:37:00.250Z", 1_767_361_020_250),
            ("1969-12-31T23:59:59.999Z", -1),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000),
        ] {
            let time = Timestamp::from_ms(ms);
            assert_eq!(parse(text), Some(time), "{text}");
            assert_eq!(format(time), text);
        }
    }

    #[test]
    fn offsets_and_fractions_of_any_length_are_read() {
        let noon = parse("2026-01-02T12:00:00Z");
        assert_eq!(parse("2026-01-02T14:00:00+02:00"), noon);
        assert_eq!(parse("2026-01-02T06:30:00-05:30"), noon);
        assert_eq!(parse("2026-01-02T12:00:00.000999999Z"), noon);
        assert_eq!(parse("2026-01-02T12:00:00.5Z"), noon.map(|time| time + Millis::from_ms(500)));
        assert_eq!(parse("2026-01-02T11:59:60Z"), noon);
    }

    #[test]
    fn invalid_times_are_errors() {
        for text in [
            "",
            "yesterday",
            "2026-01-02",
            "2026-01-02T12:00:00",
            "2026-01-02 12:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-02-29T00:00:00Z",
            "2026-01-02T24:00:00Z",
            "2026-01-02T12:00:00.Z",
            "2026-01-02T12:00:00Zulu",
            "2026-01-02T12:00:00+2:00",
            "26-01-02T12:00:00Z",
            "2026-01-02T12:00:00+é:00",
            "２026-01-02T12:00:00Z",
            "+026-01-02T12:00:00Z",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
