//! The behaviour of a client while it sends one request.

use std::time::Duration;

use madsim::rand::{Rng, thread_rng};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientBehavior {
    /// The number of initial attempts in which the client hangs up within a few milliseconds.
    pub(super) hasty: u32,
    /// Whether the client sends on two connections at once.
    pub(super) is_double: bool,
    /// Whether the client gives up after a rejection or a missing response.
    pub(super) gives_up: bool,
    /// How often the client repeats an acknowledged request, as if the response had been lost.
    pub(super) again: u32,
    /// Whether the client repeats the request once more when the edge may have forgotten it.
    pub(super) forgets: bool,
}

/// How long a client waits for a response if it is not hasty.
const PATIENCE: Duration = Duration::from_secs(5);
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

impl ClientBehavior {
    pub(crate) fn random() -> Self {
        let mut rng = thread_rng();
        ClientBehavior {
            hasty: if rng.gen_ratio(1, 4) { rng.gen_range(1..4) } else { 0 },
            is_double: rng.gen_ratio(1, 5),
            gives_up: rng.gen_ratio(1, 6),
            again: if rng.gen_ratio(1, 3) { rng.gen_range(1..4) } else { 0 },
            forgets: rng.gen_ratio(1, 12),
        }
    }

    pub(super) fn patience(self, round: u32) -> Duration {
        if round < self.hasty {
            Duration::from_millis(thread_rng().gen_range(1..12))
        } else {
            PATIENCE
        }
    }

    /// Returns the backoff after the attempt number `round`. The backoff doubles each time and has
    /// jitter, so that clients do not retry together.
    pub(super) fn backoff(self, round: u32) -> Duration {
        let longest = INITIAL_BACKOFF.saturating_mul(1 << round.min(10)).min(MAX_BACKOFF);
        longest.mul_f64(thread_rng().gen_range(0.5..1.0))
    }
}
