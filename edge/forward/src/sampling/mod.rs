//! Tail sampling: a trace is kept or dropped as a whole, whichever edges its spans reach (decision
//! 0061).
//!
//! ```text
//! request ─policies─▶ ┌ waiting log of the tenant ┐ ─release, every 2 s─▶ queue ─▶ sampled destinations
//! exemplars ────────▶ │ requests and decisions    │
//! other edges ◀─────▶ └───────────────────────────┘ ─after `wait`─▶ deleted
//!       (through the relay on the cores)
//! ```
//!
//! A span is kept if its trace passes the **baseline**, the threshold of the policy without
//! conditions. All edges compute that alike. Any other reason to keep a trace is a **decision**,
//! which is written to the log and travels to the other edges.
//!
//! One index, `released`, is all the progress: the queue has every span that the records before it
//! keep. So after a crash the log is read again, and the release goes on from there.
//!
//! - `policies`, `record` and `waiting` have the logic without IO.
//! - `tenant` writes a tenant's log. `sampler` runs that, `release` and `exchange` for each tenant.

mod environment;
mod exchange;
pub(crate) mod metrics;
pub(crate) mod policies;
mod rate;
pub(crate) mod record;
mod release;
mod sampler;
#[cfg(test)]
mod sampler_test;
pub(crate) mod tenant;
mod waiting;

pub use environment::SamplerOptions;
pub use sampler::{Sampler, SamplerHandle};
