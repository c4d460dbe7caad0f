//! The handlers for `tributary ctl rule` and `tributary ctl slo`.

use tonic::Status;
use tributary_admin_proto::{
    BackfillRequest, BackfillStatus, ListRulesResponse, RuleEvaluation, RuleGap, RuleGroupStatus,
};
use tributary_core::CoreHandle;
use tributary_model::Tenant;
use tributary_rules::{Backfill, Gap, GroupStatus, RuleFilter, Rules};
use tributary_time::{Millis, Timestamp};

use super::status::status;

pub(super) fn list(core: &CoreHandle, tenant: &Tenant) -> ListRulesResponse {
    let CoreHandle { rules, cluster, .. } = core;
    let now = cluster.now();
    let evaluator = cluster.rule_states().evaluator_of(tenant);
    ListRulesResponse {
        evaluator: evaluator.map(|known| cluster.membership().name(known.core)).unwrap_or_default(),
        groups: rules.groups(tenant).into_iter().map(|group| group_status(group, now)).collect(),
        unreadable: rules.unreadable(tenant),
        pauses: rules.pauses(tenant),
        backfills: rules
            .backfills(tenant)
            .into_iter()
            .map(|backfill| backfill_status(rules, tenant, backfill))
            .collect(),
    }
}

pub(super) async fn start_backfill(
    rules: &Rules,
    tenant: &Tenant,
    request: BackfillRequest,
) -> Result<BackfillStatus, Status> {
    let BackfillRequest { file, group, rule, from_ms, to_ms, .. } = request;
    let [from, to] = [from_ms, to_ms].map(Timestamp::from_ms);
    let backfill = rules.backfill(tenant, RuleFilter { file, group, rule }, from, to).await;
    Ok(backfill_status(rules, tenant, backfill.map_err(status)?))
}

fn group_status(status: GroupStatus, now: Timestamp) -> RuleGroupStatus {
    let lag_ms = status.lag(now).map(Millis::as_ms);
    let GroupStatus { scheduled, state } = status;
    let group = &scheduled.group;
    let rules = || group.rules.iter().filter_map(|rule| Some((rule, state.for_rule(rule)?)));
    let alerts = |wanted| {
        rules()
            .flat_map(|(_, state)| &state.alerts)
            .filter(|alert| alert.state() == Some(wanted))
            .count() as u32
    };
    let evaluations = rules().map(|(rule, state)| RuleEvaluation {
        rule: rule.name.clone(),
        seconds: state.seconds,
        results: state.results,
        warnings: state.warnings.clone(),
    });
    RuleGroupStatus {
        file: scheduled.file.clone(),
        name: group.name.clone(),
        interval_ms: group.interval.as_ms(),
        rules: group.rules.len() as u32,
        evaluated_ms: state.evaluated_at.map(Timestamp::as_ms),
        seconds: state.seconds,
        firing: alerts("firing"),
        pending: alerts("pending"),
        errors: rules()
            .filter_map(|(rule, state)| Some(format!("{}: {}", rule.name, state.error.as_ref()?)))
            .collect(),
        gaps: state
            .gaps
            .iter()
            .cloned()
            .map(|Gap { from, to, reason, .. }| RuleGap {
                from_ms: from.as_ms(),
                to_ms: to.as_ms(),
                reason,
            })
            .collect(),
        lag_ms,
        evaluations: evaluations.collect(),
    }
}

fn backfill_status(rules: &Rules, tenant: &Tenant, backfill: Backfill) -> BackfillStatus {
    let is_healing = backfill.heals();
    let late_edges = rules.late_edges_of(&backfill);
    let Backfill {
        filter: RuleFilter { file, group, rule },
        from,
        to,
        ordered_at,
        permille,
        is_finished,
        errors,
        ..
    } = backfill;
    let [from_ms, to_ms, ordered_ms] = [from, to, ordered_at].map(Timestamp::as_ms);
    let request =
        Some(BackfillRequest { tenant: tenant.to_string(), file, group, rule, from_ms, to_ms });
    BackfillStatus { request, ordered_ms, permille, is_finished, errors, late_edges, is_healing }
}
