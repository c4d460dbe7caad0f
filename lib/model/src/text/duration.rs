//! The one grammar of durations: in the configuration, in rule files, in the API and on the command
//! line.

use std::fmt;
use std::str::FromStr;

use serde::de::{Deserialize, Deserializer, Error, Unexpected, Visitor};
use thiserror::Error;
use tributary_time::Millis;

/// A duration as Prometheus writes it: whole numbers with units from large to small, such as `30s`,
/// `5m` or `1h30m`. `us` and `ns` are units too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(schema_with = "text_schema"))]
pub struct Duration(std::time::Duration);

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0:?} is not {EXPECTED}")]
pub struct InvalidDuration(String);

const EXPECTED: &str = "a duration, such as 500ms, 30s, 5m, 1h30m or 7d";

const SECOND_NS: u64 = 1_000_000_000;
/// The units in nanoseconds, in descending order.
const UNITS_NS: [(&str, u64); 9] = [
    ("y", 365 * 86_400 * SECOND_NS),
    ("w", 7 * 86_400 * SECOND_NS),
    ("d", 86_400 * SECOND_NS),
    ("h", 3_600 * SECOND_NS),
    ("m", 60 * SECOND_NS),
    ("s", SECOND_NS),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

impl Duration {
    pub const ZERO: Duration = Duration(std::time::Duration::ZERO);

    pub const fn ns(ns: u64) -> Self {
        Duration(std::time::Duration::from_nanos(ns))
    }

    pub const fn ms(ms: u64) -> Self {
        Duration(std::time::Duration::from_millis(ms))
    }

    pub const fn seconds(seconds: u64) -> Self {
        Duration(std::time::Duration::from_secs(seconds))
    }

    pub const fn minutes(minutes: u64) -> Self {
        Duration::seconds(60 * minutes)
    }

    pub const fn days(days: u64) -> Self {
        Duration::seconds(86_400 * days)
    }

    pub const fn get(self) -> std::time::Duration {
        self.0
    }

    /// The duration in nanoseconds. It saturates at `u64::MAX`, which a parsed duration never
    /// reaches.
    pub fn as_ns(self) -> u64 {
        u64::try_from(self.0.as_nanos()).unwrap_or(u64::MAX)
    }

    pub fn as_ms(self) -> u64 {
        self.as_ns() / 1_000_000
    }

    /// Rounds down to milliseconds.
    pub fn to_millis(self) -> Millis {
        Millis::from_ms(self.as_ms() as i64)
    }
}

impl From<std::time::Duration> for Duration {
    fn from(duration: std::time::Duration) -> Self {
        Duration(duration)
    }
}

impl FromStr for Duration {
    type Err = InvalidDuration;

    fn from_str(text: &str) -> Result<Self, InvalidDuration> {
        parse_ns(text).map(Duration::ns).ok_or_else(|| InvalidDuration(text.into()))
    }
}

fn parse_ns(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let mut rest = text;
    let mut units = UNITS_NS.iter();
    let mut total_ns = 0u64;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let unit;
        (unit, rest) =
            after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
        let (_, unit_ns) = units.find(|(name, _)| *name == unit)?;
        total_ns = total_ns.checked_add(number.parse::<u64>().ok()?.checked_mul(*unit_ns)?)?;
    }
    // Prometheus keeps durations as nanoseconds in a signed integer.
    (!text.is_empty() && i64::try_from(total_ns).is_ok()).then_some(total_ns)
}

impl serde::Serialize for Duration {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Writes the duration as in `1h30m`, with days as the largest unit. Below a minute there is only
/// one unit, as in `1400ms`.
impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest_ns = self.as_ns();
        if rest_ns == 0 {
            return f.write_str("0s");
        }
        let is_short = rest_ns < 60 * SECOND_NS;
        for (name, unit_ns) in &UNITS_NS[2..] {
            if rest_ns >= *unit_ns && (!is_short || rest_ns.is_multiple_of(*unit_ns)) {
                write!(f, "{}{name}", rest_ns / unit_ns)?;
                rest_ns %= unit_ns;
            }
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Duration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Duration;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(EXPECTED)
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
                text.parse().map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
            }
        }
        // Only strings: a number without a unit is not accepted.
        deserializer.deserialize_str(Text)
    }
}

#[cfg(feature = "schema")]
fn text_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let parts = UNITS_NS.map(|(unit, _)| format!("([0-9]+{unit})?")).concat();
    let pattern = format!("^(0|{parts})$");
    schemars::json_schema!({
        "anyOf": [{ "type": "string", "pattern": pattern, "minLength": 1 }, { "const": 0 }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_units_are_parsed_and_displayed() {
        for (text, ns, written) in [
            ("0s", 0, "0s"),
            ("250us", 250_000, "250us"),
            ("1400ms", 1_400_000_000, "1400ms"),
            ("1000ms", 1_000_000_000, "1s"),
            ("10m", 600_000_000_000, "10m"),
            ("1h30m", 5_400_000_000_000, "1h30m"),
            ("1m5ms", 60_005_000_000, "1m5ms"),
            ("1y1w", 372 * 86_400_000_000_000, "372d"),
            ("90s", 90_000_000_000, "1m30s"),
            ("24h", 86_400_000_000_000, "1d"),
            ("30d", 2_592_000_000_000_000, "30d"),
        ] {
            let read: Duration = text.parse().expect(text);
            assert_eq!((read.as_ns(), read.to_string().as_str()), (ns, written), "{text}");
            assert_eq!(written.parse(), Ok(read));
        }
    }

    #[test]
    fn invalid_durations_are_errors() {
        for text in [
            "",
            "10",
            "s",
            "1.5s",
            "-1s",
            "5m1h",
            "1m1m",
            "1min",
            "10S",
            "1 m",
            "300y",
            "s10",
            "99999999999999d",
        ] {
            assert!(text.parse::<Duration>().is_err(), "{text}");
        }
    }
}
