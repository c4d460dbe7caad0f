//! The guarantees that edges give their clients.

pub(super) mod acked_is_forwarded;
pub(super) mod at_most_once;
pub(super) mod exactly_once;
pub(super) mod journal_is_let_go;
pub(super) mod memory_survives;
pub(super) mod metrics_count_once;
pub(super) mod recovers;
pub(super) mod refused_leaves_no_trace;
pub(super) mod repeats_count_once;
pub(super) mod same_answer_again;
