import { api } from "../core/api";
import { clock, count, millis, number, percent } from "../core/format";
import { useLoad } from "../core/load";
import { regionMatch } from "../core/promql";
import { DAY, HOUR, type Range, period } from "../core/time";

export interface Change {
  kind: "failures" | "slow" | "traffic" | "stopped";
  since: number;
  until: number | null;
  now: number;
  usual: number;
  slowerThanMs?: number;
}

export interface Service {
  service: string;
  requests: number;
  /** The spans from which the requests were counted. Behind a sampler they are fewer. */
  seenSpans: number;
  failures: number;
  p95Ms: number | null;
  counts: number[];
  changes: Change[];
}

export interface Overview extends Range {
  offset: number | null;
  completeTo: number | null;
  services: Service[];
  warnings?: string[];
}

export function useOverview() {
  return useLoad("services", async (signal): Promise<Overview> => {
    const { data, warnings } = await api<Overview>("services", { ...period.value, match: regionMatch() }, { signal });
    return { ...data, warnings };
  });
}

export function describeChange({ kind, since, until, now, usual, slowerThanMs = 0 }: Change): string {
  const isOver = until !== null;
  const when = isOver ? `from ${clock(since)} to ${clock(until)}` : `since ${clock(since)}`;
  if (kind === "stopped") return `no spans ${when}`;
  if (kind === "traffic") return `${number(now)} requests/s ${when}, usually ${number(usual)}`;
  const what =
    kind === "failures"
      ? isOver
        ? "failed"
        : "fail"
      : `${isOver ? "took" : "take"} more than ${millis(slowerThanMs)}`;
  return `${percent(now)} of requests ${what} ${when}, usually ${percent(usual)}`;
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

export const isOngoing = (change: Change) => change.until === null;

/** The class that colours a service by its worst change. */
export function toneOf({ changes }: Service): string {
  const ongoing = changes.filter(isOngoing);
  if (ongoing.some(({ kind }) => kind === "failures" || kind === "stopped")) return "bad";
  return ongoing.length ? "warn" : "muted";
}
