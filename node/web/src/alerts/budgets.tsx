import { api } from "../core/api";
import { count, number, percent } from "../core/format";
import { useLoad } from "../core/load";
import { describeSampling } from "../start/services";

export interface Budget {
  service: string;
  slo: string;
  target: number;
  within?: string;
  requests: number;
  seenSpans: number;
  bad: number;
  /** The range of `bad`, if the threshold lies inside a fine bucket. */
  badAtLeast?: number;
  badAtMost?: number;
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

export const goalOf = ({ target, within }: Budget) =>
  `${target} % of requests ${within ? `finish within ${within}` : "succeed"}`;

export function BudgetMeter({ budget }: { budget: Budget }) {
  const share = Math.max(0, shareLeft(budget));
  const { bad, badAtLeast = bad, badAtMost = bad } = budget;
  const range = badAtLeast < badAtMost ? ` (at least ${count(badAtLeast)}, at most ${count(badAtMost)})` : "";
  const details = [
    `Objective: ${goalOf(budget)}.`,
    `In the last 30 days, ${count(bad)}${range} of ${count(budget.requests)} did not.`,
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
