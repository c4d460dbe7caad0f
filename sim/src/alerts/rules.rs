//! The rule file of the scenario, and its edits.

use std::cell::RefCell;

use tributary_model::Tenant;
use tributary_time::{Millis, Timestamp};

use crate::cluster::Cores;
use crate::random::one_of;

const CALLS: &str = "llm_traces_span_metrics_calls_total";
/// The range of the rules on recent spans.
pub(crate) const RECENT: Millis = Millis::from_secs(30);
/// The range of the rule `days`.
pub(crate) const DAYS: Millis = Millis::from_days(3);
/// The alert `Quiet` fires below this number of recent spans.
pub(crate) const QUIET_BELOW: u64 = 5;

pub(crate) struct RuleFile {
    /// The `for` and the `keep_firing_for` of the alert `Failing`.
    pub(crate) pending: Millis,
    pub(crate) keep_firing: Millis,
    /// The rule groups `records` and `alerts` record the position of their version in this list.
    pub(crate) versions: RefCell<Vec<Version>>,
}

#[derive(Clone, Copy)]
pub(crate) struct Version {
    /// The rule `requests` multiplies its count by this.
    pub(crate) factor: u64,
    /// The alert `Failing` needs more recent failures than this.
    pub(crate) threshold: u64,
    /// A timestamp that all rule groups had evaluated before this version existed.
    pub(crate) after: Timestamp,
}

impl RuleFile {
    pub(super) fn random() -> Self {
        RuleFile {
            pending: Millis::from_secs(one_of([0, 0, 30, 60])),
            keep_firing: Millis::from_secs(one_of([0, 0, 40])),
            versions: RefCell::default(),
        }
    }

    /// Applies a new version.
    pub(super) async fn edit(&self, cores: &Cores) {
        let evaluated = cores.retry(|core| async move {
            let groups = core.rules.groups(&Tenant::default()).into_iter();
            let edited = groups.filter(|status| status.scheduled.group.name != "days");
            let times = edited.map(|status| status.state.evaluated_at.unwrap_or(Timestamp::MIN));
            Ok::<_, ()>(times.min())
        });
        let after = evaluated.await.unwrap_or(Timestamp::MIN);
        let version = Version { factor: one_of(1..5), threshold: one_of([0, 0, 2, 5]), after };
        let number = self.versions.borrow().len();
        self.versions.borrow_mut().push(version);
        cores.surroundings.trace.fault(format_args!(
            "the rules get the version {number}, with the threshold {}",
            version.threshold
        ));
        cores.apply_rules("rules", self.text(number, version)).await;
    }

    fn text(&self, number: usize, Version { factor, threshold, .. }: Version) -> String {
        let count = |matcher: &str, range: Millis| {
            format!("sum by (service_name) (increase({CALLS}{matcher}[{}s]))", range.as_secs())
        };
        let recent = count("", RECENT);
        let failures = count(r#"{status_code="STATUS_CODE_ERROR"}"#, RECENT);
        let days = count("", DAYS);
        let pending_s = self.pending.as_secs();
        let keep_firing_s = self.keep_firing.as_secs();
        format!(
            "groups:
- name: records
  interval: 10s
  rules:
  - {{ record: records_version, expr: vector({number}) }}
  - {{ record: requests, expr: '{factor} * {recent}' }}
  - {{ record: failures, expr: '{failures} > 0' }}
  - {{ record: total, expr: requests + total or requests }}
- name: alerts
  interval: 10s
  rules:
  - {{ record: alerts_version, expr: vector({number}) }}
  - {{ alert: Failing, expr: failures > {threshold}, for: {pending_s}s, keep_firing_for: {keep_firing_s}s }}
  - {{ alert: Quiet, expr: '{recent} < {QUIET_BELOW}' }}
- {{ name: samples, interval: 10s, rules: [{{ alert: Down, expr: up == 0 }}] }}
- {{ name: days, interval: 1m, rules: [{{ record: days, expr: '{days}' }}] }}"
        )
    }
}
