//! Text for people: tables, ages and sizes.

use tributary_model::{Duration, escape_controls};
use tributary_runtime::{Clock, SystemClock};
use tributary_time::{Millis, Timestamp};

/// Says how long ago a time in a core's response was.
pub(crate) fn age(at_ms: Option<i64>) -> String {
    at_ms.map(Timestamp::from_ms).map_or("never".into(), |at| {
        format!("{} ago", time((SystemClock.now() - at).to_duration().as_secs()))
    })
}

/// Formats an expiry time relative to now, as "in …", "expired …" or "never".
pub(crate) fn expiry(at_ms: Option<i64>) -> String {
    match at_ms.map(Timestamp::from_ms).map(|at| at - SystemClock.now()) {
        None => "never".into(),
        Some(left) if left <= Millis::ZERO => format!("expired {}", age(at_ms)),
        Some(left) => format!("in {}", time(left.to_duration().as_secs())),
    }
}

/// Returns the time that lies `ttl` from now.
pub(crate) fn after(ttl: Duration) -> Timestamp {
    SystemClock.now() + ttl.to_millis()
}

pub(crate) fn time(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

pub(crate) fn size(bytes: u64) -> String {
    let (shift, unit) = [(30, "GiB"), (20, "MiB")]
        .into_iter()
        .find(|(shift, _)| bytes >> shift > 0)
        .unwrap_or((10, "KiB"));
    format!("{:.1} {unit}", bytes as f64 / f64::from(1 << shift))
}

/// A name that a client has chosen, without the characters that would control the terminal.
pub(crate) fn printable(name: &str) -> String {
    if name.is_empty() { "(no name)".into() } else { escape_controls(name) }
}

/// Formats rows as a table whose columns are aligned to the left.
pub(crate) fn table<const N: usize>(rows: Vec<[String; N]>) -> String {
    let rows: Vec<_> =
        rows.iter().map(|row| row.each_ref().map(|cell| escape_controls(cell))).collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let rows = [["NAME", "REGION"], ["edge/é", "eu"], ["a", ""]];
        let rows = rows.map(|row| row.map(str::to_owned)).to_vec();
        assert_eq!(table(rows), "NAME    REGION\nedge/é  eu\na\n");
    }
}
