//! Invariant 3: a repeat gets the same response as the first request, down to the number of late
//! spans, even if the clock has changed since.

use tributary_edge::TraceResponse;

use crate::invariants::{Violation, violated};

/// Checks a response. `possible` has the responses that the request's content allows. `first` is
/// the first response, if the edge must remember it.
pub(crate) fn same_answer_again(
    request: usize,
    possible: &[TraceResponse],
    first: Option<TraceResponse>,
    response: TraceResponse,
) -> Result<(), Violation> {
    match first {
        Some(first) if response != first => violated(
            "same answer again",
            format!("request {request} is answered {response:?} and was answered {first:?} before"),
        ),
        None if !possible.contains(&response) => violated(
            "same answer again",
            format!("request {request} is answered {response:?}, it can only be {possible:?}"),
        ),
        _ => Ok(()),
    }
}
