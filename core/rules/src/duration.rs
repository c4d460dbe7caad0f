//! Durations as Prometheus writes them, such as `1h30m`.

const UNITS: [(&str, i64); 7] = [
    ("y", 365 * 86_400_000),
    ("w", 7 * 86_400_000),
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];
/// Prometheus keeps durations as nanoseconds in 64 bits.
const MAX_MS: i64 = i64::MAX / 1_000_000;

/// Returns milliseconds.
pub fn parse_duration(text: &str) -> Result<i64, String> {
    let read = || {
        let (mut rest, mut units, mut total_ms) = (text, UNITS.iter(), 0i64);
        while !rest.is_empty() {
            let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
            let unit;
            (unit, rest) =
                after.split_at(after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len()));
            let (_, unit_ms) = units.find(|(name, _)| *name == unit)?;
            total_ms = total_ms.checked_add(number.parse::<i64>().ok()?.checked_mul(*unit_ms)?)?;
        }
        (!text.is_empty() && total_ms <= MAX_MS).then_some(total_ms)
    };
    let duration = if text == "0" { Some(0) } else { read() };
    duration.ok_or_else(|| format!("{text:?} is no duration, such as 30s, 5m or 1h30m"))
}

pub fn format_duration(mut duration_ms: i64) -> String {
    let mut text = String::new();
    for (name, unit_ms) in &UNITS[2..] {
        if duration_ms >= *unit_ms {
            text += &format!("{}{name}", duration_ms / unit_ms);
            duration_ms %= unit_ms;
        }
    }
    if text.is_empty() { "0s".into() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_descend_and_numbers_are_whole() {
        for (text, ms) in [("0s", 0), ("1h30m", 5_400_000), ("8d", 691_200_000), ("1m5ms", 60_005)]
        {
            assert_eq!((parse_duration(text), format_duration(ms)), (Ok(ms), text.into()));
        }
        for text in ["", "5", "m", "1.5h", "5m1h", "1m1m", "-1m", "1 m", "300y"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
