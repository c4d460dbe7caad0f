//! The responses of `rules`, `alerts` and `alertmanagers`.

use std::collections::BTreeMap;

use serde::Serialize;
use tributary_model::Labels;
use tributary_query::json::Seconds;
use tributary_time::Millis;
use ts_rs::TS;

#[derive(Serialize, TS)]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub(crate) struct RuleGroupList<'a> {
    pub(super) groups: Vec<RuleGroupSummary<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) group_next_token: Option<String>,
}

#[derive(Serialize, TS)]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub(crate) struct RuleGroupSummary<'a> {
    pub(super) name: &'a str,
    pub(super) file: &'a str,
    pub(super) rules: Vec<RuleSummary<'a>>,
    #[ts(type = "number")]
    pub(super) interval: Seconds<Millis>,
    pub(super) limit: usize,
    pub(super) evaluation_time: f64,
    pub(super) last_evaluation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lag: Option<f64>,
}

#[derive(Serialize, TS)]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub(crate) struct RuleSummary<'a> {
    pub(super) name: &'a str,
    pub(super) query: &'a str,
    pub(super) labels: &'a BTreeMap<String, String>,
    pub(super) health: &'a str,
    pub(super) evaluation_time: f64,
    pub(super) last_evaluation: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_error: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) late_edges: Option<&'a Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warnings: Option<&'a Vec<String>>,
    pub(super) results: u64,
    #[serde(flatten)]
    pub(super) kind: RuleKind<'a>,
}

#[derive(Serialize, TS)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "camelCase")]
pub(crate) enum RuleKind<'a> {
    Recording,
    Alerting {
        state: &'a str,
        #[ts(type = "number")]
        duration: Seconds<Millis>,
        #[ts(type = "number")]
        keep_firing_for: Seconds<Millis>,
        annotations: BTreeMap<&'a str, &'a str>,
        /// The alerts, unless the request has `exclude_alerts`.
        alerts: Option<Vec<AlertSummary<'a>>>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_silent: bool,
    },
}

#[derive(Serialize)]
pub(crate) struct AlertList<'a> {
    pub(super) alerts: Vec<AlertSummary<'a>>,
}

#[derive(Serialize, TS)]
#[serde(rename_all = "camelCase")]
#[ts(optional_fields)]
pub(crate) struct AlertSummary<'a> {
    pub(super) labels: &'a Labels,
    pub(super) annotations: &'a Labels,
    #[ts(type = r#""firing" | "pending""#)]
    pub(super) state: &'a str,
    pub(super) active_at: String,
    pub(super) value: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) keep_firing_since: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AlertmanagerList<'a> {
    pub(super) active_alertmanagers: Vec<Alertmanager<'a>>,
    pub(super) dropped_alertmanagers: [(); 0],
}

#[derive(Serialize)]
pub(crate) struct Alertmanager<'a> {
    pub(super) url: &'a str,
}
