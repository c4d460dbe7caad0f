//! `rules`, `alerts` and `alertmanagers`, in the format of Prometheus. Its clients ignore the
//! fields `lateEdges`, `isSilent`, `warnings`, `results` (the number of series that a rule's query
//! has returned last) and `lag` (the seconds by which a rule group's next evaluation is overdue).

use axum::response::Response;
use tributary_memory::check_query;
use tributary_model::{Labels, rfc3339};
use tributary_query::json::Seconds;
use tributary_query::source::SourceError;
use tributary_rules::{Alert, GroupStatus, Rule, RuleState};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_128;

use super::discover::selectors;
use super::rules_json::{
    AlertList, AlertSummary, Alertmanager, AlertmanagerList, RuleGroupList, RuleGroupSummary,
    RuleKind, RuleSummary,
};
use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

/// Go's zero time, which Prometheus returns for a time that was never set.
const NEVER: &str = "0001-01-01T00:00:00Z";

pub(crate) async fn rules(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let filter = Filter::from_parameters(&parameters)?;
    let mut groups = groups(&api)?;
    if let Some(next) = parameters.get("group_next_token") {
        let problem =
            "no rule group has this token, so the rules have changed: request the first page again";
        let at = groups.iter().position(|group| token(group) == next);
        groups.drain(..at.ok_or_else(|| ApiError::bad_parameter("group_next_token", problem))?);
    }
    let now = api.now();
    let mut passing = groups.iter().filter_map(|group| Some((group, filter.group(group, now)?)));
    let data = RuleGroupList {
        groups: passing.by_ref().take(filter.group_limit).map(|(_, summary)| summary).collect(),
        group_next_token: passing.next().map(|(next, _)| token(next)),
    };
    success(data, &api.rules_that_do_not_run(), &[])
}

pub(crate) async fn alerts(api: TenantApi) -> Result<Response, ApiError> {
    let groups = groups(&api)?;
    let rules = groups.iter().flat_map(|status| {
        status.scheduled.group.rules.iter().filter_map(|rule| status.state.for_rule(rule))
    });
    success(
        AlertList { alerts: rules.flat_map(|rule| &rule.alerts).filter_map(alert).collect() },
        &api.rules_that_do_not_run(),
        &[],
    )
}

/// Reads the tenant's rule groups with their states, if the request may have the memory for that.
fn groups(api: &TenantApi) -> Result<Vec<GroupStatus>, ApiError> {
    let rules = &api.storage().rules;
    let allowed = check_query(rules.states_bytes(api.tenant()));
    allowed.map_err(|denied| SourceError::TooMuch(denied.to_string()))?;
    Ok(rules.groups(api.tenant()))
}

pub(crate) async fn alertmanagers(api: TenantApi) -> Result<Response, ApiError> {
    let is_own = |tenants: &[String]| {
        tenants.is_empty() || tenants.iter().any(|tenant| tenant == api.tenant().as_str())
    };
    let own = api.options().alertmanagers.iter().filter(|(_, tenants)| is_own(tenants));
    let active: Vec<_> = own.map(|(url, _)| Alertmanager { url }).collect();
    success(AlertmanagerList { active_alertmanagers: active, dropped_alertmanagers: [] }, &[], &[])
}

struct Filter<'a> {
    parameters: &'a Parameters,
    /// `Some(true)` selects only alerting rules, `Some(false)` only recording rules, and `None`
    /// both.
    alerting: Option<bool>,
    selectors: Vec<Vec<Matcher>>,
    has_alerts: bool,
    group_limit: usize,
}

impl<'a> Filter<'a> {
    fn from_parameters(parameters: &'a Parameters) -> Result<Self, ApiError> {
        let lower = |name| parameters.get(name).map(str::to_lowercase);
        let alerting = match lower("type").as_deref() {
            None => None,
            Some(kind @ ("alert" | "record")) => Some(kind == "alert"),
            Some(_) => return Err(ApiError::bad_parameter("type", "alert or record is expected")),
        };
        let has_alerts = match lower("exclude_alerts").as_deref() {
            None | Some("false" | "f" | "0") => true,
            Some("true" | "t" | "1") => false,
            Some(_) => {
                return Err(ApiError::bad_parameter("exclude_alerts", "true or false is expected"));
            }
        };
        let group_limit = match parameters.get("group_limit") {
            None if parameters.get("group_next_token").is_none() => Some(usize::MAX),
            limit => limit.and_then(|limit| limit.parse().ok()).filter(|limit| *limit > 0),
        };
        let group_limit = group_limit.ok_or_else(|| {
            ApiError::bad_parameter("group_limit", "a whole number above 0 is expected")
        })?;
        let selectors = selectors(parameters)?;
        Ok(Filter { parameters, alerting, selectors, has_alerts, group_limit })
    }

    /// Summarises a rule group with those of its rules that pass the filter. Returns `None` if none
    /// does.
    fn group(&self, status: &'a GroupStatus, now: Timestamp) -> Option<RuleGroupSummary<'a>> {
        let GroupStatus { scheduled, state } = status;
        let group = &scheduled.group;
        let evaluated = state
            .evaluated_at
            .map_or(NEVER.into(), |time| rfc3339::format(time + group.query_offset));
        let is_named =
            self.is_named("file[]", &scheduled.file) && self.is_named("rule_group[]", &group.name);
        let rules = group.rules.iter().filter(|rule| is_named && self.passes(rule));
        let rules: Vec<_> = rules
            .map(|rule| self.rule(rule, state.for_rule(rule), &evaluated, group.is_silent))
            .collect();
        if rules.is_empty() {
            return None;
        }
        Some(RuleGroupSummary {
            name: &group.name,
            file: &scheduled.file,
            rules,
            interval: Seconds(group.interval),
            limit: group.limit,
            evaluation_time: state.seconds.into(),
            last_evaluation: evaluated,
            lag: status.lag(now).map(Millis::as_secs_f64),
        })
    }

    fn passes(&self, rule: &Rule) -> bool {
        // A label that is a template has no value yet.
        let labels =
            Labels::from_pairs(rule.labels.iter().filter(|(_, value)| !value.contains("{{")));
        self.is_named("rule_name[]", &rule.name)
            && self.alerting.is_none_or(|alerting| alerting == rule.alerting.is_some())
            && (self.selectors.is_empty()
                || self.selectors.iter().any(|selector| Matcher::all_match(selector, &labels)))
    }

    fn is_named(&self, parameter: &str, name: &str) -> bool {
        self.parameters.all(parameter).next().is_none()
            || self.parameters.all(parameter).any(|wanted| wanted == name)
    }

    fn rule(
        &self,
        rule: &'a Rule,
        state: Option<&'a RuleState>,
        evaluated: &str,
        is_silent: bool,
    ) -> RuleSummary<'a> {
        let alerts = || state.into_iter().flat_map(|state| &state.alerts);
        // In the alphabet, firing comes before pending.
        let worst = alerts().filter_map(Alert::state).min().unwrap_or("inactive");
        let kind = rule.alerting.as_ref().map(|alerting| RuleKind::Alerting {
            state: if state.is_some() { worst } else { "unknown" },
            duration: Seconds(alerting.pending),
            keep_firing_for: Seconds(alerting.keep_firing),
            annotations: alerting
                .annotations
                .iter()
                .map(|(name, template)| (name.as_str(), template.text()))
                .collect(),
            alerts: self.has_alerts.then(|| alerts().filter_map(alert).collect()),
            is_silent,
        });
        let last_error = state.and_then(|state| state.error.as_deref());
        RuleSummary {
            name: &rule.name,
            query: &rule.query,
            labels: &rule.labels,
            health: match (state, last_error) {
                (None, _) => "unknown",
                (Some(_), Some(_)) => "err",
                (Some(_), None) => "ok",
            },
            evaluation_time: state.map_or(0.0, |state| state.seconds.into()),
            last_evaluation: if state.is_some() { evaluated } else { NEVER }.to_owned(),
            last_error,
            late_edges: state.map(|state| &state.late_edges).filter(|edges| !edges.is_empty()),
            warnings: state.map(|state| &state.warnings).filter(|warnings| !warnings.is_empty()),
            results: state.map_or(0, |state| state.results),
            kind: kind.unwrap_or(RuleKind::Recording),
        }
    }
}

/// Converts a pending or firing alert into its JSON form. Returns `None` for one that is resolved.
fn alert(alert: &Alert) -> Option<AlertSummary<'_>> {
    Some(AlertSummary {
        labels: &alert.labels,
        annotations: &alert.annotations,
        state: alert.state()?,
        active_at: rfc3339::format(alert.active_at),
        value: alert.value_text(),
        keep_firing_since: alert.keep_firing_since.map(rfc3339::format),
    })
}

fn token(GroupStatus { scheduled, .. }: &GroupStatus) -> String {
    format!(
        "{:032x}",
        xxh3_128(format!("{:?}{:?}", scheduled.file, scheduled.group.name).as_bytes())
    )
}
