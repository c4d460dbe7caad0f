//! Finds changes, one step of 30 seconds after the other. The present and the past are examined in
//! the same way, so a result does not depend on when it was computed.
//!
//! ```text
//! aggregates ─▶ Track of each subject ─onset─▶ Change ─▶ is it worth an incident? ─▶ its roots
//!                 │ the time just before                                                 │
//!                 └─ every hour: drift ──────────────▶ Symptom ◀─no─ is it a habit? ◀────┘
//! ```

mod drift;
mod examiner;
mod gap;
mod habit;
mod onset;
mod past;
mod track;
mod tracks;

pub(crate) use self::examiner::{Examiner, Surroundings, WARM_UP};
pub use self::gap::Gap;
pub(crate) use self::tracks::MAX_DELAY;
