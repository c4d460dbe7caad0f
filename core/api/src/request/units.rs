//! Parses times and durations in parameters.

use std::time::Duration;

use tributary_model::rfc3339;
use tributary_rules::parse_duration;
use tributary_time::{Millis, Timestamp};

use super::error::{ApiError, excerpt};

/// Maximum distance of a time from 1970. Sums of such times still fit into an `i64`.
const MAX_MS: f64 = (i64::MAX / 1_000) as f64;

/// Parses seconds since 1970, with decimals, or an RFC 3339 time.
pub(crate) fn time(name: &str, text: &str) -> Result<Timestamp, ApiError> {
    let seconds = text.parse::<f64>().ok().map(|seconds| (seconds * 1_000.0).round());
    let unix = seconds.filter(|ms| ms.abs() < MAX_MS).map(|ms| Timestamp::from_ms(ms as i64));
    unix.or_else(|| rfc3339::parse(text)).ok_or_else(|| {
        let text = excerpt(text, 100);
        ApiError::bad_parameter(name, format!("cannot parse {text:?} to a valid timestamp"))
    })
}

/// Parses seconds, with decimals, or a PromQL duration such as `1h30m`. The result may be negative:
/// callers have to check this.
pub(crate) fn duration(name: &str, text: &str) -> Result<Millis, ApiError> {
    let seconds = text.parse::<f64>().ok().map(|seconds| (seconds * 1_000.0).round());
    let plain = seconds.filter(|ms| ms.abs() < MAX_MS).map(|ms| Millis::from_ms(ms as i64));
    plain.or_else(|| parse_duration(text).ok()).ok_or_else(|| {
        let text = excerpt(text, 100);
        ApiError::bad_parameter(name, format!("cannot parse {text:?} to a valid duration"))
    })
}

/// Parses a duration that must be positive.
pub(crate) fn positive_duration(name: &str, text: &str) -> Result<Duration, ApiError> {
    let parsed = duration(name, text)?;
    if parsed <= Millis::ZERO {
        return Err(ApiError::bad_parameter(name, "a positive duration is expected"));
    }
    Ok(parsed.to_duration())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_unix_seconds_or_rfc_3339() {
        for (text, ms) in [
            ("0", 0),
            ("1767361020.25", 1_767_361_020_250),
            ("1767361020.2504", 1_767_361_020_250),
            ("-1.5", -1_500),
            ("1.5e9", 1_500_000_000_000),
            ("2026-01-02T13:37:00.25Z", 1_767_361_020_250),
        ] {
            assert_eq!(time("time", text).unwrap().as_ms(), ms, "{text}");
        }
        for text in ["", "yesterday", "NaN", "inf", "1e300", "2026-01-02"] {
            assert!(time("time", text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_are_seconds_or_have_units() {
        for (text, ms) in [
            ("15", 15_000),
            ("0.5", 500),
            ("15s", 15_000),
            ("1h30m", 5_400_000),
            ("250ms", 250),
            ("1d12h", 129_600_000),
            ("1y", 31_536_000_000),
            ("-1", -1_000),
        ] {
            assert_eq!(duration("step", text).unwrap().as_ms(), ms, "{text}");
        }
        for text in
            ["", "s", "15x", "1m1h", "1s1s", "-1s", "1.5h", "9999999999999999y", "99999999y"]
        {
            assert!(duration("step", text).is_err(), "{text}");
        }
        assert!(
            positive_duration("timeout", "0").is_err()
                && positive_duration("timeout", "-3").is_err()
        );
    }
}
