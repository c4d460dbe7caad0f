//! Durations in milliseconds, the unit in which rules count.

use tributary_model::Duration;

/// Returns milliseconds.
pub fn parse_duration(text: &str) -> Result<i64, String> {
    let duration = text.parse::<Duration>().map_err(|error| error.to_string())?;
    if duration != Duration::ms(duration.as_ms()) {
        return Err(format!("{text:?} is not a whole number of milliseconds"));
    }
    Ok(duration.as_ms() as i64)
}

pub fn format_duration(duration_ms: i64) -> String {
    Duration::ms(duration_ms.max(0) as u64).to_string()
}
