//! A memory limit, a steady client, and hostile clients.
//!
//! ```text
//!  healthy: 512 spans each, in time ──▶ the product under its ceiling ◀── crowd: a process of its own,
//!     │ latency from the due moment        │ VmRSS, VmHWM, CPU              at a lower priority
//!     ▼                                    ▼
//!   rounds: quiet, abuse, quiet, abuse … ─▶ report: the medians of both, the highest memory, exact sums
//! ```
//!
//! The hostile clients (the crowd) run in a process of lower priority, so that the healthy client
//! is delayed by the product and not by a lack of processors. Their bodies are built beforehand,
//! and `crowd` has their rates.

mod crowd;
mod healthy;
mod latency;
mod options;
mod process;
mod report;
mod rounds;

pub use self::crowd::{CrowdOptions, join};
pub use self::options::{Kind, Options};
pub use self::report::Report;
pub use self::rounds::run;
