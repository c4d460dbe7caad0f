import { api } from "../core/api";
import { count, number, percent } from "../core/format";
import { useLoad } from "../core/load";

export interface Budget {
  service: string;
  slo: string;
  target: number;
  within?: string;
  countedWithin?: string;
  requests: number;
  bad: number;
  budget: number;
  remaining: number;
}

export function useBudgets() {
  return useLoad("budgets", async (signal) => {
    const { data, infos = [] } = await api<{ objectives: Budget[] }>("slos", {}, { signal, maxAge: 60 });
    return { budgets: data.objectives, infos };
  });
}

export const isExhausted = ({ bad, remaining }: Budget) => bad > 0 && remaining <= 0;
export const shareLeft = ({ budget, remaining }: Budget) => (budget > 0 ? remaining / budget : 1);

export function goalOf({ target, within, countedWithin = within }: Budget): string {
  const counted = countedWithin === within ? "" : ` (counted within ${countedWithin})`;
  return `${target} % of requests ${within ? `finish within ${within}${counted}` : "succeed"}`;
}

export function BudgetMeter({ budget }: { budget: Budget }) {
  const share = Math.max(0, shareLeft(budget));
  const details =
    `Objective: ${goalOf(budget)}.\nIn the last 30 days, ${count(budget.bad)} of ${count(budget.requests)} did not.\n` +
    `The budget is ${number(budget.budget)} requests, and ${number(budget.remaining)} remain.`;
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
