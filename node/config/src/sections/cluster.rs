//! The section `cluster`: the timers that all cores share.

use tributary_metadata::Settings;
use tributary_model::Duration;

use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// The timers that all cores share.
    pub struct Cluster {
        /// The longest round trip between two cores. A leader that is silent for 700ms and three
        /// times this long is replaced.
        pub max_round_trip: Duration = Settings::default().max_round_trip,
        /// How long a core may be unreachable before the other cores take over its shards. With 0s,
        /// they never do.
        pub replace_after: Duration = Settings::default().replace_after,
        /// How long the certificates live by which nodes recognise each other. Nodes renew them
        /// after half of this time.
        pub certificate_lifetime: Duration = Settings::default().certificate_lifetime,
    }
}

impl Cluster {
    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.within(
            "max_round_trip",
            self.max_round_trip,
            Duration::ms(1)..=Duration::seconds(1),
        );
        checks.within(
            "certificate_lifetime",
            self.certificate_lifetime,
            Duration::seconds(20)..=Duration::days(30),
        );
        if self.replace_after != Duration::ZERO {
            checks.within(
                "replace_after",
                self.replace_after,
                Duration::seconds(10)..=Duration::days(366),
            );
        }
    }
}
