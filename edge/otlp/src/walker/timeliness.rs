//! Decides by a span's end time whether it is accepted.

use tributary_time::NanoTimestamp;

use crate::config::Config;

pub(super) enum Timeliness {
    Admitted,
    Late,
    Future,
}

/// The range of end times that are accepted.
#[derive(Debug)]
pub(super) struct AcceptedTimes {
    earliest_ns: u64,
    latest_ns: u64,
}

impl AcceptedTimes {
    pub(super) fn around(arrival: NanoTimestamp, config: &Config) -> Self {
        let ns = |limit: std::time::Duration| u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX);
        AcceptedTimes {
            earliest_ns: arrival.as_ns().saturating_sub(ns(config.max_span_age)),
            latest_ns: arrival.as_ns().saturating_add(ns(config.max_span_ahead)),
        }
    }

    #[inline(always)]
    pub(super) fn check(&self, end_ns: u64) -> Timeliness {
        if end_ns < self.earliest_ns {
            Timeliness::Late
        } else if end_ns > self.latest_ns {
            Timeliness::Future
        } else {
            Timeliness::Admitted
        }
    }
}
