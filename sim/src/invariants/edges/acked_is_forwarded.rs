//! Invariant 11: every request that an edge has acknowledged reaches its destination.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::SimDestination;
use crate::invariants::{Violation, violated};

/// How long the destination may take to receive all requests. It goes on failing, and one request
/// may be unlucky several times.
const BOUND: Duration = Duration::from_secs(300);

pub(crate) async fn acked_is_forwarded(
    region: &str,
    destination: &SimDestination,
) -> Result<(), Violation> {
    let began = Instant::now();
    while destination.missing() > 0 {
        if began.elapsed() > BOUND {
            let seen = format!(
                "the spans of {} resources that {region} has acknowledged never arrive",
                destination.missing()
            );
            return violated("an acknowledged request is forwarded", seen);
        }
        sleep(Duration::from_millis(500)).await;
    }
    Ok(())
}
