import { api } from "../core/api";
import { seriesName } from "../core/format";
import { useLoad } from "../core/load";
import type { AlertSummary, RuleGroupList, RuleSummary } from "../core/responses";
import { settings } from "../core/status";

export interface Alert extends AlertSummary {
  rule: RuleSummary & { type: "alerting" };
}

/** The watchdog always fires, to show that notifications arrive. */
const WATCHDOG = "TributaryWatchdog";
const BUDGET_BURN = "ErrorBudgetBurn";

export function useAlerts() {
  return useLoad("alerts", async (signal) => {
    const { data, warnings } = await api<RuleGroupList>("rules", { type: "alert" }, { signal });
    const rules = data.groups
      .flatMap((group) => group.rules)
      .filter((rule) => rule.type === "alerting")
      .filter((rule) => rule.name !== WATCHDOG);
    const alerts = rules.flatMap((rule) => (rule.alerts ?? []).map((alert): Alert => ({ ...alert, rule })));
    alerts.sort(
      (a, b) => Number(isCritical(b)) - Number(isCritical(a)) || Date.parse(b.activeAt) - Date.parse(a.activeAt),
    );
    return {
      firing: oncePerBudget(alerts.filter((alert) => alert.state === "firing")),
      pending: oncePerBudget(alerts.filter((alert) => alert.state === "pending")),
      failed: rules.filter((rule) => rule.health === "err"),
      /** Why some rules are not evaluated at all, such as a pause. */
      warnings,
    };
  });
}

export const isCritical = (alert: Alert) => alert.labels.severity === "critical";
export const serviceOf = (alert: Alert): string | undefined => alert.labels[settings.names.service];
export const incidentOf = (alert: Alert): string | undefined => alert.annotations?.incident_id;

/** A budget that burns fast fires both its critical alert and its warning. Only the first of them is kept. */
function oncePerBudget(alerts: Alert[]): Alert[] {
  const seen = new Set<string>();
  return alerts.filter(({ rule, labels: { severity, ...labels } }) => {
    const budget = seriesName(labels);
    return rule.name !== BUDGET_BURN || (!seen.has(budget) && seen.add(budget));
  });
}
