import { api } from "../core/api";
import { count, percent } from "../core/format";
import { useLoad } from "../core/load";
import { selectedMatch } from "../core/promql";
import type { Overview, Service } from "../core/responses";
import { now } from "../core/status";
import { DAY, HOUR, period } from "../core/time";

/** With a service, the overview has only that service, its calls and its incidents. Calls are slow to load. */
export function useOverview(request: { service?: string; calls?: "false" } = {}) {
  return useLoad(["services", request], async (signal) => {
    const parameters = { ...request, ...period.value, match: selectedMatch() };
    const { data, warnings } = await api<Overview>("services", parameters, { signal });
    return { ...data, warnings };
  });
}

/** The mean duration of a service's requests in the whole range. */
export const meanMsOf = ({ requests, counts, meansMs }: Service) =>
  counts.reduce((sum, count, i) => sum + count * (meansMs[i] ?? 0), 0) / requests;

/** The seconds from the first step with a request to the end of the range. Rates are averages over this time. */
export function secondsWithData({ services, start, end, step }: Overview): number {
  const firsts = services.map(({ counts }) => counts.findIndex(Boolean)).filter((index) => index >= 0);
  const first = start + step * (firsts.length ? Math.min(...firsts) : 0);
  return Math.max(step, Math.min(end, now.value) - first) / 1000;
}

/** Says that counts are estimates. `undefined` if they are exact. */
export function describeSampling({ requests, seenSpans }: Pick<Service, "requests" | "seenSpans">): string | undefined {
  if (seenSpans >= 0.99 * requests) return undefined;
  return `Counts are estimated from ${count(seenSpans)} sampled spans, ${percent(seenSpans / requests)} of all.`;
}

export function describeOffset(offset: number | null): string {
  const names = { [7 * DAY]: "the same time last week", [DAY]: "the same time yesterday", [HOUR]: "an hour earlier" };
  return names[offset ?? 0] ?? "the time before";
}
