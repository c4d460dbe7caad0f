//! The options of the prober.

use std::time::Duration;

use tributary_model::Tenant;

#[derive(Clone, Debug)]
pub struct Options {
    pub interval: Duration,
    /// A target that has not responded after this time is down. Less than the interval.
    pub timeout: Duration,
    /// The tenant under which the samples are stored.
    pub tenant: Tenant,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            interval: Duration::from_secs(10),
            timeout: Duration::from_secs(5),
            tenant: Tenant::default(),
        }
    }
}
