//! Counts calls to language models, each once, however many libraries describe it (decision 0123).
//!
//! ```text
//! span ─conventions─▶ ModelSpan ─RecentCalls─┬ a new call ─────────────────▶ its times and tokens
//!                                            └ another span of a known one ─▶ what that call lacked
//! ```
//!
//! Such spans are rare and large, so they take the slow path. The fast path only looks for a few
//! attributes that mark them.

mod call;
mod conventions;
mod reader;
mod recent_calls;
mod tenant_calls;

pub(super) use call::{GroupObservation, ModelSpan};
pub(super) use conventions::other_names;
pub(super) use reader::{ModelReader, SpanOrigin};
pub use recent_calls::{ClaimedCalls, RecentCalls};
