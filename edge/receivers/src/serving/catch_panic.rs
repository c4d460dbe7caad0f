//! Keeps a panic in one call from ending its connection.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;

use super::reject_reason::RejectReason;

/// Runs a call, and turns a panic into a retryable error. The connection stays open.
///
/// An `async fn` would hold the call's future twice, for as long as the request lasts.
pub(crate) fn catch_panic<T>(
    call: impl Future<Output = Result<T, RejectReason>>,
) -> impl Future<Output = Result<T, RejectReason>> {
    AssertUnwindSafe(call).catch_unwind().map(|caught| caught.unwrap_or(Err(RejectReason::Panic)))
}
