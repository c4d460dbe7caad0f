import { useLoad } from "../core/load";
import { period } from "../core/time";
import { total, withTotals } from "../service/measures";
import { figureQueries } from "./metrics";
import { loadUnpriced } from "./prices";

export type Usage = Awaited<ReturnType<typeof loadUsage>>;

/** Loads the figures of the selected range for each value of a label, the most expensive first. */
export const useUsage = (matchers: string[], by: string) =>
  useLoad([matchers, by], (signal) => loadUsage(matchers, by, signal));

async function loadUsage(matchers: string[], by: string, signal: AbortSignal) {
  const { calls, ...queries } = figureQueries(matchers, by, true);
  // Edges of release 0.1.0 count tokens, but no model calls.
  const called = await total(`${calls} > 0 or 0 * (${queries.input} > 0)`, signal);
  if (!called.length) return { by, rows: [], unpriced: [] };

  const counted = called.map(({ labels, value }) => ({ labels, calls: value }));
  const selected = { start: period.value.start * 1000, end: period.value.end * 1000 };
  const [rows, unpriced] = await Promise.all([
    withTotals(counted, queries, signal),
    loadUnpriced(matchers, selected, signal),
  ]);
  rows.sort((a, b) => (b.cost || 0) - (a.cost || 0) || b.calls - a.calls);
  return { by, rows, unpriced };
}
