//! Points in time and durations, as types that cannot be confused (decision 0133).
//!
//! A [`Timestamp`] is a point in time, and [`Millis`] is a duration. Both count whole milliseconds
//! in an `i64`, as Prometheus does, and have only the arithmetic that makes sense:
//!
//! ```
//! use tributary_time::{Millis, Timestamp};
//!
//! let start = Timestamp::from_ms(90_000);
//! let end = start + Millis::MINUTE * 2;
//! assert_eq!(end - start, Millis::from_secs(120));
//! assert_eq!(end.floor(Millis::MINUTE), Timestamp::from_ms(180_000));
//! ```
//!
//! Two points in time cannot be added:
//!
//! ```compile_fail,E0308
//! use tributary_time::Timestamp;
//!
//! let _ = Timestamp::from_ms(1) + Timestamp::from_ms(2);
//! ```
//!
//! OTLP counts nanoseconds, so the path of a span uses [`NanoTimestamp`]. Timeouts and other
//! intervals of monotonic time are a [`std::time::Duration`].

mod millis;
mod nano_timestamp;
mod timestamp;

pub use millis::Millis;
pub use nano_timestamp::NanoTimestamp;
pub use timestamp::Timestamp;
