//! Liveness: an edge whose disk has recovered accepts requests without a restart. When all faults
//! have ended, every client that keeps retrying gets its acknowledgement.

use std::time::Duration;

use crate::invariants::{Violation, violated};

const NAME: &str = "recovers by itself";

/// The time within which an edge with a healthy disk has to acknowledge a request: twice the sum of
/// a client's maximum backoff and its timeout.
pub(crate) const RECOVERY: Duration = Duration::from_secs(20);

/// Reports an edge that acknowledged no request within [`RECOVERY`].
pub(crate) fn does_not_recover(region: &str) -> Violation {
    let seen = format!("{region} has a sound disk for {RECOVERY:?} and takes no request");
    Violation { invariant: NAME, seen }
}

/// Checks that no client is stuck. `unfinished` is the number of clients that still retry
/// [`RECOVERY`] after the last fault has ended.
pub(crate) fn clients_get_through(unfinished: usize) -> Result<(), Violation> {
    match unfinished {
        0 => Ok(()),
        more => violated(
            NAME,
            format!("there has been no fault for {RECOVERY:?}, and {more} clients still try"),
        ),
    }
}
