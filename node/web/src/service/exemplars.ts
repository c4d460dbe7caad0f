import { type Labels, api } from "../core/api";
import { clock, millis } from "../core/format";
import { useLoad } from "../core/load";
import { anyOf, selector } from "../core/promql";
import { settings } from "../core/status";
import { MINUTE, period } from "../core/time";
import { update } from "../core/url";
import { fillUrl } from "../core/viewers";
import type { Point } from "../graph/Overlay";
import { FAILED, leadingValues } from "./measures";
import type { Scope } from "./scope";

export interface Exemplar {
  time: number;
  durationMs: number;
  isFailed: boolean;
  labels: Labels;
  trace: string;
  span: string;
}

type ExemplarSeries = { seriesLabels: Labels; exemplars: { labels: Labels; value: string; timestamp: number }[] };

/** A graph has room for one failed and one other exemplar in each of so many parts of its range. */
const SLOTS = 20;
const MAX_OPERATIONS = 15;
const TRACE_SEARCH_MS = 10 * MINUTE;

/** The exemplars to show, the slowest first. */
export function useExemplars(scope?: Scope) {
  return useLoad(scope, async (signal) => {
    const { calls, spanName, status, unitMs } = settings.names;
    const { start, end } = period.value;
    const matchers = [...scope!.matchers];
    if (scope!.hasManyOperations)
      matchers.push(anyOf(spanName, (await leadingValues(matchers, spanName, MAX_OPERATIONS, signal)).values));
    const { data } = await api<ExemplarSeries[]>(
      "query_exemplars",
      { query: selector(calls, matchers), start, end },
      { signal },
    );

    const slotSeconds = Math.ceil((end - start) / SLOTS / 60) * 60;
    const slowest = new Map<string, Exemplar>();
    for (const { seriesLabels: labels, exemplars } of data) {
      const isFailed = labels[status] === FAILED;
      for (const { labels: ids, value, timestamp } of exemplars) {
        const [slot, durationMs] = [`${Math.floor(timestamp / slotSeconds)} ${isFailed}`, Number(value) * unitMs];
        if (durationMs <= (slowest.get(slot)?.durationMs ?? -1)) continue;
        slowest.set(slot, {
          time: Math.round(timestamp * 1000),
          durationMs,
          isFailed,
          labels,
          trace: ids.trace_id,
          span: ids.span_id,
        });
      }
    }
    return [...slowest.values()].sort((a, b) => b.durationMs - a.durationMs);
  });
}

/** The URL of the trace in the configured viewer. */
export function traceHref({ trace, span, labels, time }: Exemplar): string | undefined {
  const names = { trace, span, service: labels[settings.names.service] };
  return fillUrl(settings.traceUrl, time - TRACE_SEARCH_MS, time + TRACE_SEARCH_MS, names);
}

export function toPoint(exemplar: Exemplar, value?: number): Point {
  const { time, durationMs, isFailed, labels, trace } = exemplar;
  const href = traceHref(exemplar);
  const text = `${labels[settings.names.spanName]} ${isFailed ? "failed after" : "took"} ${millis(durationMs)} at ${clock(time, true)}\nTrace ${trace}`;
  return { time, value, isFailed, text, href, onClick: href ? undefined : () => update({ trace }, { replace: true }) };
}
