import { type Labels, api } from "../core/api";
import { seriesName } from "../core/format";
import { useLoad } from "../core/load";
import { settings } from "../core/status";

export interface Rule {
  name: string;
  query: string;
  health: string;
  lastError?: string;
  isSilent?: boolean;
  alerts?: Omit<Alert, "rule">[];
}

export interface Alert {
  rule: Rule;
  state: "firing" | "pending";
  labels: Labels;
  annotations: Labels;
  activeAt: string;
  value: string;
}

/** The watchdog always fires, to show that notifications arrive. */
const WATCHDOG = "TributaryWatchdog";
const BUDGET_BURN = "ErrorBudgetBurn";

export function useAlerts() {
  return useLoad("alerts", async (signal) => {
    const { data } = await api<{ groups: { rules: Rule[] }[] }>("rules", { type: "alert" }, { signal });
    const rules = data.groups.flatMap((group) => group.rules).filter((rule) => rule.name !== WATCHDOG);
    const alerts = rules.flatMap((rule) => (rule.alerts ?? []).map((alert): Alert => ({ ...alert, rule })));
    alerts.sort(
      (a, b) => Number(isCritical(b)) - Number(isCritical(a)) || Date.parse(b.activeAt) - Date.parse(a.activeAt),
    );
    return {
      rules,
      firing: oncePerBudget(alerts.filter((alert) => alert.state === "firing")),
      pending: oncePerBudget(alerts.filter((alert) => alert.state === "pending")),
      failed: rules.filter((rule) => rule.health === "err"),
    };
  });
}

export const isCritical = (alert: Alert) => alert.labels.severity === "critical";
export const serviceOf = (alert: Alert): string | undefined => alert.labels[settings.names.service];

/** A budget that burns fast fires both its critical alert and its warning. Only the first of them is kept. */
function oncePerBudget(alerts: Alert[]): Alert[] {
  const seen = new Set<string>();
  return alerts.filter(({ rule, labels: { severity, ...labels } }) => {
    const budget = seriesName(labels);
    return rule.name !== BUDGET_BURN || (!seen.has(budget) && seen.add(budget));
  });
}
