//! What must hold, one file each. Those of safety are checked under faults, all the time; those of
//! liveness once everything has healed.

use thiserror::Error;

mod acked_batches_stay;
mod at_most_once;
mod closed_refuses_batches;
mod closed_stays_closed;
mod completeness_covers;
mod exactly_once;
mod heals;
mod journal_is_let_go;
mod memory_survives;
mod never_forked;
mod observed;
mod promql_agrees;
mod protocol_is_kept;
mod recovers;
mod refused_leaves_no_trace;
mod registries_agree;
mod repeats_count_once;
mod replicas_are_alike;
mod rules_run_once;
mod same_answer_again;
mod settles;
mod starts_again;
mod stays_readable;

pub(crate) use acked_batches_stay::acked_batches_stay;
pub(crate) use at_most_once::at_most_once;
pub(crate) use closed_refuses_batches::closed_refuses_batches;
pub(crate) use closed_stays_closed::closed_is_not_live;
pub(crate) use completeness_covers::completeness_covers;
pub(crate) use exactly_once::exactly_once;
pub(crate) use heals::{Healed, heals};
pub(crate) use journal_is_let_go::{SEGMENT_BYTES, journal_is_let_go};
pub(crate) use memory_survives::{Counted, memory_survives};
pub(crate) use observed::Observed;
pub(crate) use promql_agrees::promql_agrees;
pub(crate) use recovers::{RECOVERY, clients_get_through, does_not_recover};
pub(crate) use refused_leaves_no_trace::{refused_leaves_no_trace, refused_retryably};
pub(crate) use registries_agree::registries_agree;
pub(crate) use repeats_count_once::repeats_count_once;
pub(crate) use replicas_are_alike::replicas_are_alike;
pub(crate) use rules_run_once::{Delivered, RULES, rules_run_once};
pub(crate) use same_answer_again::same_answer_again;
pub(crate) use settles::{is_settled, settles};
pub(crate) use starts_again::cannot_start;
pub(crate) use stays_readable::stays_readable;

/// An observation that breaks an invariant.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{invariant}: {seen}")]
pub struct Violation {
    pub invariant: &'static str,
    pub seen: String,
}

fn violated<T>(invariant: &'static str, seen: impl Into<String>) -> Result<T, Violation> {
    Err(Violation { invariant, seen: seen.into() })
}
