//! The section `store`: the number, the log and the retention of the shards.

use tributary_model::Duration;

use super::retention::Retention;
use crate::checks::Checks;
use crate::size::Size;
use crate::yaml::section;

section! {
    /// The number, the log and the retention of the shards.
    pub struct Store {
        /// The number of parts into which a new cluster divides its series, each with a log and
        /// tables of its own. It cannot be changed later. A cluster can grow to about as many
        /// cores. 0: 64, or 16 for `tributary dev`.
        pub shards: u64 = 0,
        /// Overrides the share of `memory` for data that is in the log and not yet in tables. With
        /// less, a restart is quicker, and the shards write more. 0: derived from `memory`.
        pub head_size: Size = Size::bytes(0),
        /// Maximum size of the shards' write-ahead log. Usually it takes up to 2GiB. Half of this size
        /// is for the entries that a stopped core has missed, so that it need not copy its shards.
        pub max_log_size: Size = Size::gib(16),
        /// The most bytes per second with which this core copies shards from other cores.
        pub copy_rate: Size = Size::mib(100),
        /// Reads all stored data from time to time, to find damage.
        pub scrub: Scrub = Scrub::default(),
        /// How long data is retained, by resolution, unless its tenant says otherwise.
        /// `tributary core` reads this only for a new cluster; `tributary ctl settings set` changes
        /// it afterwards.
        pub retention: Retention = Retention::default(),
    }
}

section! {
    /// Reads all stored data from time to time, to find damage.
    pub struct Scrub {
        /// Interval between two rounds, each of which is spread over hours. 0s: only on request.
        pub interval: Duration = Duration::days(7),
    }
}

/// The smallest `max_log_size`. A batch has to fit in one segment of the log.
const LEAST_LOG: Size = Size::gib(1);

impl Store {
    pub(crate) fn check(&self, checks: &mut Checks) {
        checks.within("shards", self.shards, 0..=1024);
        checks.within("head_size", self.head_size, Size::bytes(0)..=Size::gib(16));
        checks.within("max_log_size", self.max_log_size, LEAST_LOG..=Size::gib(1 << 10));
        checks.within("copy_rate", self.copy_rate, Size::mib(1)..=Size::gib(100));
        if self.scrub.interval != Duration::ZERO {
            checks.within(
                "scrub.interval",
                self.scrub.interval,
                Duration::minutes(60)..=Duration::days(366),
            );
        }
        self.retention.check("retention", checks);
    }
}
