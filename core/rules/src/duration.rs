//! Durations in milliseconds, the unit in which rules count.

use thiserror::Error;
use tributary_model::{Duration, InvalidDuration};
use tributary_time::Millis;

#[derive(Debug, Error)]
pub enum DurationError {
    #[error(transparent)]
    Invalid(#[from] InvalidDuration),
    #[error("{0:?} is not a whole number of milliseconds")]
    Fractional(String),
}

/// Parses a duration such as `1h30m` into whole milliseconds.
pub fn parse_duration(text: &str) -> Result<Millis, DurationError> {
    let duration = text.parse::<Duration>()?;
    if duration != Duration::ms(duration.as_ms()) {
        return Err(DurationError::Fractional(text.into()));
    }
    Ok(duration.to_millis())
}

pub fn format_duration(duration: Millis) -> String {
    Duration::ms(duration.as_ms().max(0) as u64).to_string()
}
