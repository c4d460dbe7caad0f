//! The response of `/health`. It has the format of the Collector's `health_check` extension, so
//! that probes for a Collector work here too.

use std::time::Duration;

use serde::Serialize;
use tributary_model::rfc3339;

use super::registry::Health;

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    status: &'static str,
    up_since: String,
    uptime: String,
}

pub(super) fn report(health: &Health) -> Report {
    let since = health.since();
    // It is zero if the clock was set back.
    let uptime = (health.now() - since).to_duration();
    Report {
        status: if health.is_available() { "Server available" } else { "Server not available" },
        up_since: rfc3339::format(since),
        uptime: go_duration(uptime),
    }
}

/// Formats a duration as Go does: `1h2m3.5s`.
fn go_duration(duration: Duration) -> String {
    let minutes = duration.as_secs() / 60;
    let seconds = duration.as_secs() % 60;
    let seconds = match duration.subsec_millis() {
        0 => seconds.to_string(),
        millis => format!("{seconds}.{millis:03}").trim_end_matches('0').to_owned(),
    };
    match (minutes / 60, minutes % 60) {
        (0, 0) => format!("{seconds}s"),
        (0, minutes) => format!("{minutes}m{seconds}s"),
        (hours, minutes) => format!("{hours}h{minutes}m{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_runtime::testing::ManualClock;
    use tributary_time::Timestamp;

    use super::*;

    #[test]
    fn report_has_the_format_of_the_collector() {
        let clock = Arc::new(ManualClock::at(Timestamp::from_ms(1_767_361_020_250)));
        let health = Health::new(clock.clone());
        clock.set(Timestamp::from_ms(1_767_361_020_250 + 3_723_500));
        let written = || serde_json::to_string(&report(&health)).unwrap();
        assert_eq!(
            written(),
            r#"{"status":"Server available","upSince":"2026-01-02T13:37:00.250Z","uptime":"1h2m3.5s"}"#
        );
        health.stop();
        assert!(written().starts_with(r#"{"status":"Server not available","#), "{}", written());
    }

    #[test]
    fn uptime_is_zero_after_the_clock_is_set_back() {
        let clock = Arc::new(ManualClock::at(Timestamp::from_ms(5_000)));
        let health = Health::new(clock.clone());
        clock.set(Timestamp::from_ms(0));
        assert_eq!(report(&health).uptime, "0s");
    }
}
