import { api } from "../core/api";
import { clock, count, millis, number, percent } from "../core/format";
import { useLoad } from "../core/load";
import type { ErrorBudget, ErrorBudgets } from "../core/responses";
import { isLive, parseDuration, period } from "../core/time";
import { describeSampling } from "../start/services";

/** The budgets of one service, or of all, at the end of the range. */
export function useBudgets(service?: string) {
  return useLoad(["budgets", service], async (signal) => {
    const time = isLive.value ? undefined : period.value.end;
    const { data, infos = [] } = await api<ErrorBudgets>("slos", { service, time }, { signal, maxAge: 60 });
    return { budgets: data.objectives, infos };
  });
}

export const budgetPeriod = () =>
  isLive.value ? "the last 30 days" : `the 30 days up to ${clock(period.value.end * 1000)}`;

export const isExhausted = ({ bad, remaining }: ErrorBudget) => bad > 0 && remaining <= 0;
export const shareLeft = ({ budget, remaining }: ErrorBudget) => (budget > 0 ? remaining / budget : 1);

export function goalOf({ target, within, isDerived }: ErrorBudget): string {
  if (!within) return `${target} % of requests succeed`;
  const origin = isDerived ? " (derived from the service's own history)" : "";
  return `${target} % of requests finish within ${millis(parseDuration(within) ?? NaN)}${origin}`;
}

export function BudgetMeter({ budget }: { budget: ErrorBudget }) {
  const share = Math.max(0, shareLeft(budget));
  const { bad, badAtLeast = bad, badAtMost = bad } = budget;
  const range = badAtLeast < badAtMost ? ` (at least ${count(badAtLeast)}, at most ${count(badAtMost)})` : "";
  const details = [
    `Objective: ${goalOf(budget)}.`,
    `In ${budgetPeriod()}, ${count(bad)}${range} of ${count(budget.requests)} did not.`,
    `The budget is ${number(budget.budget)} requests, and ${number(budget.remaining)} remain.`,
    describeSampling(budget) ?? "",
  ]
    .join("\n")
    .trim();
  return (
    <span class={`budget ${isExhausted(budget) ? "bad" : share < 0.25 ? "warn" : ""}`} title={details}>
      <span class="muted">{budget.slo}</span>
      <span class="meter">
        <i style={{ width: `${share * 100}%` }} />
      </span>
      {isExhausted(budget) ? "used up" : percent(share)}
    </span>
  );
}
