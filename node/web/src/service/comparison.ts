// The periods before and after a service's change, and the figures of its operations in each.
import { type Labels, instant } from "../core/api";
import { describePlace } from "../core/coverage";
import { clock } from "../core/format";
import type { Change, Overview } from "../core/responses";
import { MINUTE, period } from "../core/time";
import { selectedLabels } from "../core/url";
import { ongoingFirst } from "../start/changes";
import { inMillis, increase, onlyFailed, quantile } from "./measures";

/** A period in milliseconds. */
export interface Period {
  start: number;
  end: number;
}

/** Without a change, `after` is the whole range and there is no `before`. */
export interface Comparison {
  before?: Period;
  after: Period;
}

export interface Figures {
  rate: number;
  failed: number;
  mean: number;
  p95: number;
}

export interface ComparedFigures {
  before?: Figures;
  after: Figures;
}

const TIME_BEFORE_MS = 30 * MINUTE;
const NO_REQUESTS: Figures = { rate: 0, failed: NaN, mean: NaN, p95: NaN };

/** Compares the service's most important change, or that of a call from it, with the undisturbed time before. */
export function comparisonOf(service: string, { services, calls, start, step, completeTo }: Overview): Comparison {
  const row = services.find((row) => row.service === service);
  const changes: Change[] = [row ?? [], calls.filter(({ caller }) => caller === service)]
    .flat()
    .flatMap(({ changes }) => changes);
  const firstStep = start + step * Math.max(0, row?.counts.findIndex(Boolean) ?? 0);
  const now = period.value.end * 1000;
  const [change] = changes.sort(ongoingFirst);
  if (!change) return { after: { start: Math.min(firstStep, now - step), end: now } };

  const end = Math.min(change.until ?? now, now, completeTo);
  const after = { start: change.since, end: Math.max(end, change.since + step) };
  // The steps in which the data and the change begin are each only partly like the others.
  const ends = changes.flatMap(({ until }) => (until !== null && until < change.since ? until : []));
  const before = { start: Math.max(firstStep + step, ...ends), end: change.since - step };
  if (before.start < before.end) return { before, after };
  // The range has no undisturbed time before the change.
  return { before: { start: before.end - TIME_BEFORE_MS, end: before.end }, after };
}

/** A key for `useLoad` that stays the same while the periods only grow, or move with the range. */
export const keyOf = ({ before, after }: Comparison) => (before ? after.start : null);

export function describeComparison({ before, after }: Comparison): string {
  const times = ({ start, end }: Period) => `${clock(start)}–${clock(end)}`;
  const place = describePlace(Object.values(selectedLabels.value));
  return (before ? `before the change (${times(before)}) → after it (${times(after)})` : times(after)) + place;
}

/** Loads the figures of both periods, and returns a function that finds those of a label set. */
export async function loadFigures(
  metrics: { calls: string; latency: string },
  matchers: string[],
  by: string[],
  { before, after }: Comparison,
  signal: AbortSignal,
): Promise<(labels: Labels) => ComparedFigures> {
  const idOf = (labels: Labels) => JSON.stringify(by.map((name) => labels[name]));

  async function load({ start, end }: Period) {
    const queries = [
      increase(metrics.calls, matchers, by, end - start),
      increase(metrics.calls, onlyFailed(matchers), by, end - start),
      inMillis(increase(`${metrics.latency}_sum`, matchers, by, end - start)),
      quantile(0.95, increase(`${metrics.latency}_bucket`, matchers, [...by, "le"], end - start)),
    ];
    const found = await Promise.all(queries.map((query) => instant(query, end, { signal })));
    const columns = found.map((series) => new Map(series.map(({ labels, value }) => [idOf(labels), value])));
    return (labels: Labels): Figures => {
      const [requests, failures = 0, totalMs = NaN, p95 = NaN] = columns.map((column) => column.get(idOf(labels)));
      if (!requests) return NO_REQUESTS;
      return { rate: (1000 * requests) / (end - start), failed: failures / requests, mean: totalMs / requests, p95 };
    };
  }

  const [earlier, later] = await Promise.all([before && load(before), load(after)]);
  return (labels) => ({ before: earlier?.(labels), after: later(labels) });
}
