//! Deduplication: makes requests idempotent. A repeat gets the response of the first request, and
//! is not counted again (invariant 3).
//!
//! ```text
//!   all connections                  Dedup, one lock                       sequencer
//!   register(fingerprint) ──▶ ┌ DedupTable ─────────────────┐
//!        New: a guard ◀───────┤ in flight: fingerprints     │◀── guard.complete(answer), after the sync
//!        InFlight: a waiter ◀─┤ History: answers of the     │◀── guard dropped: the request can be tried again
//!        Known: the answer ◀──┤   window, oldest first      │──▶ entries(range): for the log
//!                             └─────────────────────────────┘
//!   start: FingerprintLog, then the journal ──▶ remember      trim: FingerprintLog, then the journal
//! ```
//!
//! - A fingerprint is looked up and registered in one step, so only one of several identical
//!   requests is [`New`].
//! - A response is kept for a window of [`Uptime`], starting at the uptime that was recorded with
//!   its request. Clock steps and downtime of the edge have no effect.
//! - Memory is limited in bytes. Beyond the limit the oldest responses are evicted early, and
//!   counted (invariants 5 and 9).
//! - The journal contains the fingerprints of its requests. Before it is trimmed, they are copied
//!   to the [`FingerprintLog`].
//!
//! [`New`]: Registration::New

mod fingerprint;
mod history;
mod log;
mod pages;
mod sample;
mod shared;
mod table;
mod uptime;

pub(crate) use fingerprint::{CompletedRequest, Fingerprint};
pub(crate) use history::HistoryIndex;
pub(crate) use log::FingerprintLog;
pub use sample::FingerprintSample;
pub(crate) use shared::{Dedup, Registration, RegistrationGuard};
pub(crate) use table::Options;
pub(crate) use uptime::{RunningTime, Uptime};
