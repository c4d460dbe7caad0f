//! The invariants, one in each file. Safety invariants are checked continuously under faults, and
//! liveness invariants once everything has healed. `stays_live` checks liveness during faults.

use thiserror::Error;

mod alerts_end_as_if_on_time;
mod backup_has_all;
mod edges;
mod losses_are_reported;
mod observed;
mod protocol_is_kept;
mod raft_is_safe;
mod registries_agree;
mod remote_write_has_no_gap;
mod rules_run_once;
mod shards;
mod stays_live;

pub(crate) use alerts_end_as_if_on_time::alerts_end_as_if_on_time;
pub(crate) use backup_has_all::backup_has_all;
pub(crate) use edges::acked_is_forwarded::acked_is_forwarded;
pub(crate) use edges::at_most_once::at_most_once;
pub(crate) use edges::exactly_once::exactly_once;
pub(crate) use edges::journal_is_let_go::{SEGMENT_BYTES, journal_is_let_go};
pub(crate) use edges::memory_survives::{Counted, memory_survives};
pub(crate) use edges::metrics_count_once::{metrics_count_once, metrics_were_sent};
pub(crate) use edges::recovers::{RECOVERY, clients_get_through, does_not_recover};
pub(crate) use edges::refused_leaves_no_trace::{refused_leaves_no_trace, refused_retryably};
pub(crate) use edges::repeats_count_once::repeats_count_once;
pub(crate) use edges::same_answer_again::same_answer_again;
pub(crate) use losses_are_reported::{AllowedLosses, losses_are_reported};
pub(crate) use observed::{Exchange, Observed};
pub(crate) use raft_is_safe::RaftHistory;
pub(crate) use registries_agree::{Entry, registries_agree, registry_survives};
pub(crate) use remote_write_has_no_gap::{RemoteStore, remote_write_has_no_gap};
pub(crate) use rules_run_once::{RULES, SimAlertmanager, rules_run_once, team};
pub(crate) use shards::acked_batches_stay::{acked_batches_stay, acked_metrics_stay};
pub(crate) use shards::aggregates_are_sums::aggregates_are_sums;
pub(crate) use shards::answers_are_complete::{
    Answers, Excuses, MARKER_RULES, answers_are_complete,
};
pub(crate) use shards::closed_refuses_batches::closed_refuses_batches;
pub(crate) use shards::closed_stays_closed::closed_is_not_live;
pub(crate) use shards::completeness_covers::completeness_covers;
pub(crate) use shards::heals::{Healed, heals};
pub(crate) use shards::metric_rates_are_exact::metric_rates_are_exact;
pub(crate) use shards::promql_agrees::promql_agrees;
pub(crate) use shards::rates_are_exact::{ExpectedRates, rates_are_exact};
pub(crate) use shards::replicas_are_alike::{no_divergence_is_reported, replicas_are_alike};
pub(crate) use shards::stays_readable::stays_readable;
pub(crate) use stays_live::stays_live;

/// An observation that breaks an invariant.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{invariant}: {seen}")]
pub(crate) struct Violation {
    pub(crate) invariant: &'static str,
    pub(crate) seen: String,
}

pub(crate) fn violated<T>(
    invariant: &'static str,
    seen: impl Into<String>,
) -> Result<T, Violation> {
    Err(Violation { invariant, seen: seen.into() })
}
