//! Go's times and durations. Their values in a template are the text that Go prints for them, which
//! their methods read again.

use gotmpl::{Result, Value};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::values::{fail, text};

const ZONE: &str = " +0000 UTC";

/// The time at these seconds since 1970, in UTC and with whole milliseconds.
pub(super) fn time(seconds: f64) -> Result<Value> {
    let ns = seconds * 1e9;
    if ns.is_nan() || ns.abs() >= i64::MAX as f64 {
        return Err(fail(format!("{seconds} is no time")));
    }
    let ns = ns as i128;
    let time =
        OffsetDateTime::from_unix_timestamp_nanos(ns / 1_000_000 * 1_000_000).map_err(fail)?;
    Ok(print(time))
}

/// A duration such as `1h0m2.5s` or `15ms`.
pub(super) fn duration(seconds: f64) -> Value {
    let sign = if seconds < 0.0 { "-" } else { "" };
    let ns = (seconds.abs() * 1e9) as u64;
    let minutes = ns / 60_000_000_000;
    let rest = (ns % 60_000_000_000) as f64 / 1e9;
    text(match ns {
        1..1_000 => format!("{sign}{ns}ns"),
        1_000..1_000_000 => format!("{sign}{}µs", ns as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{sign}{}ms", ns as f64 / 1e6),
        _ if minutes == 0 => format!("{sign}{rest}s"),
        _ if minutes < 60 => format!("{sign}{minutes}m{rest}s"),
        _ => format!("{sign}{}h{}m{rest}s", minutes / 60, minutes % 60),
    })
}

pub(super) fn seconds_of_duration(duration: &str) -> Option<f64> {
    const UNITS: [(&str, f64); 6] =
        [("ns", 1e-9), ("µs", 1e-6), ("ms", 1e-3), ("s", 1.0), ("m", 60.0), ("h", 3600.0)];
    let (sign, mut rest) = duration.strip_prefix('-').map_or((1.0, duration), |rest| (-1.0, rest));
    let mut seconds = None;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        let (unit, factor) = UNITS.iter().find(|(unit, _)| after.starts_with(unit))?;
        *seconds.get_or_insert(0.0) += sign * factor * number.parse::<f64>().ok()?;
        rest = &after[unit.len()..];
    }
    seconds
}

/// Calls a method of a time or of a duration.
pub(super) fn method(receiver: &str, name: &str, arguments: &[Value]) -> Result<Value> {
    let argument = arguments.first().and_then(Value::as_str);
    let time_method = |time: OffsetDateTime| {
        Some(match name {
            "Format" => text(format(time, argument?)),
            "Add" => print(time.checked_add(time::Duration::checked_seconds_f64(
                seconds_of_duration(argument?)?,
            )?)?),
            "Sub" => duration((time - parse(argument?)?).as_seconds_f64()),
            "Before" => Value::Bool(time < parse(argument?)?),
            "After" => Value::Bool(time > parse(argument?)?),
            "UTC" | "Local" | "String" => print(time),
            "Unix" => Value::Int(time.unix_timestamp()),
            "UnixMilli" => Value::Int((time.unix_timestamp_nanos() / 1_000_000) as i64),
            "Year" => Value::Int(time.year().into()),
            "Month" => text(time.month().to_string()),
            "Weekday" => text(time.weekday().to_string()),
            "Day" => Value::Int(time.day().into()),
            "Hour" => Value::Int(time.hour().into()),
            "Minute" => Value::Int(time.minute().into()),
            "Second" => Value::Int(time.second().into()),
            _ => return None,
        })
    };
    let duration_method = |seconds: f64| {
        Some(match name {
            "String" => text(receiver),
            "Hours" => Value::Float(seconds / 3600.0),
            "Minutes" => Value::Float(seconds / 60.0),
            "Seconds" => Value::Float(seconds),
            "Milliseconds" => Value::Int((seconds * 1000.0).round() as i64),
            _ => return None,
        })
    };
    let result = parse(receiver)
        .and_then(time_method)
        .or_else(|| duration_method(seconds_of_duration(receiver)?));
    result.ok_or_else(|| {
        fail(format!("{receiver:?} has no field or method {name} with these arguments"))
    })
}

fn print(time: OffsetDateTime) -> Value {
    let fraction = format!(".{:09}", time.nanosecond());
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    text(format!("{}{fraction}{ZONE}", format(time, "2006-01-02 15:04:05")))
}

fn parse(printed: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(&format!("{}Z", printed.strip_suffix(ZONE)?.replace(' ', "T")), &Rfc3339)
        .ok()
}

/// Formats a time by a Go layout, which shows how 15:04:05 on Monday, 2 January 2006 is written.
fn format(time: OffsetDateTime, mut layout: &str) -> String {
    let month = time.month().to_string();
    let weekday = time.weekday().to_string();
    let number = u8::from(time.month());
    let hour = (time.hour() + 11) % 12 + 1;
    let two = |number: u8| format!("{number:02}");
    let half = if time.hour() < 12 { "AM" } else { "PM" };
    // Longer parts come before those that they begin with.
    let parts = [
        ("January", month.clone()),
        ("Jan", month[..3].into()),
        ("Monday", weekday.clone()),
        ("Mon", weekday[..3].into()),
        ("MST", "UTC".into()),
        ("Z07:00", "Z".into()),
        ("Z0700", "Z".into()),
        ("-07:00", "+00:00".into()),
        ("-0700", "+0000".into()),
        ("PM", half.into()),
        ("pm", half.to_lowercase()),
        (".000", format!(".{:03}", time.millisecond())),
        ("2006", time.year().to_string()),
        ("_2", format!("{:2}", time.day())),
        ("01", two(number)),
        ("02", two(time.day())),
        ("03", two(hour)),
        ("04", two(time.minute())),
        ("05", two(time.second())),
        ("06", two(time.year().rem_euclid(100) as u8)),
        ("15", two(time.hour())),
        ("1", number.to_string()),
        ("2", time.day().to_string()),
        ("3", hour.to_string()),
        ("4", time.minute().to_string()),
        ("5", time.second().to_string()),
    ];
    let mut written = String::new();
    while let Some(next) = layout.chars().next() {
        let part = parts.iter().find(|(part, _)| layout.starts_with(part));
        let (taken, rest) = layout.split_at(part.map_or(next.len_utf8(), |(part, _)| part.len()));
        written += part.map_or(taken, |(_, value)| value);
        layout = rest;
    }
    written
}
