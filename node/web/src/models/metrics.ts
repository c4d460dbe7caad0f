// The queries for model calls, their tokens and their cost.
import { api, instant } from "../core/api";
import { selector } from "../core/promql";
import { settings } from "../core/status";
import { DAY, HOUR, MINUTE, floorTo, range } from "../core/time";
import type { Matrix } from "../graph/chart";
import { FAILED, increase, metricsOf, quantile, sum } from "../service/measures";
import { MODEL, PROVIDER } from "../service/scope";

/** A tenant without tokens for this long counts as new. */
const MAX_IDLE_MS = 30 * DAY;

export const callsMetric = () => metricsOf("model").calls;
export const costMetric = () => `${settings.names.prefix}model_cost_dollars_total`;
export const tokensMetric = (kind: "input" | "cached" | "output" | "reasoning" | "model_unpriced") =>
  `${settings.names.prefix}${kind}_tokens_total`;

/** Makes the PromQL for figures by one label: as rates for a graph, or with `isTotal` for the whole time range. */
export function figureQueries(matchers: string[], by: string, isTotal = false) {
  const counter = (metric: string, ...more: string[]) => sum(metric, [...matchers, ...more], [by], isTotal);
  const latency = (family: Parameters<typeof metricsOf>[0], share: number) =>
    quantile(share, sum(`${metricsOf(family).latency}_bucket`, matchers, [by, "le"], isTotal));
  const shareOfCalls = (part: string, ...whole: string[]) => {
    const all = counter(callsMetric(), ...whole);
    return `(${counter(callsMetric(), part)} or 0 * ${all}) / ${all}`;
  };
  return {
    calls: counter(callsMetric()),
    failed: shareOfCalls(`${settings.names.status}="${FAILED}"`),
    rateLimited: counter(callsMetric(), 'error_type="rate_limit"'),
    truncated: shareOfCalls('finish_reason="length"', 'finish_reason!=""'),
    p50: latency("model", 0.5),
    p95: latency("model", 0.95),
    firstTokenP50: latency("model_first_token", 0.5),
    firstTokenP95: latency("model_first_token", 0.95),
    speed: `1000 / (${latency("model_output_token", 0.5)})`,
    input: counter(tokensMetric("input")),
    cached: counter(tokensMetric("cached")),
    output: counter(tokensMetric("output")),
    reasoning: counter(tokensMetric("reasoning")),
    cost: counter(costMetric()),
    unpriced: counter(tokensMetric("model_unpriced")),
  };
}

/** A period in Unix milliseconds. */
export interface Period {
  start: number;
  end: number;
}

/** Loads the increases of a counter in any period, and not only in the selected range. Those of zero are dropped. */
export function increases(metric: string, matchers: string[], by: string[], period: Period, signal: AbortSignal) {
  return instant(`${increase(metric, matchers, by, period.end - period.start)} > 0`, period.end, { signal });
}

/** The minute in which tokens were first counted, or the start of the period if that was earlier. */
export async function countedSince(matchers: string[], period: Period, signal: AbortSignal): Promise<number> {
  const metric = tokensMetric("input");
  const before = { start: period.start - MAX_IDLE_MS, end: period.start };
  if ((await increases(metric, matchers, [], before, signal)).length) return period.start;

  let found = period;
  for (const step of [DAY, HOUR, MINUTE]) {
    const query = `${increase(metric, matchers, [], step)} > 0`;
    const start = found.end - floorTo(found.end - found.start - 1, step);
    const times = { start: start / 1000, end: found.end / 1000, step: step / 1000 };
    const { data } = await api<Matrix>("query_range", { query, ...times }, { signal });
    const first = data.result[0]?.values?.[0];
    if (!first) break;
    found = { start: Math.max(found.start, first[0] * 1000 - step), end: first[0] * 1000 };
  }
  return found.start;
}

/** The labels that calls and tokens have in common, which include the tenant's own dimensions. */
export async function loadGroupings(matchers: string[], signal: AbortSignal): Promise<string[]> {
  const start = floorTo(range.value.start, HOUR) / 1000;
  const end = (floorTo(range.value.end, MINUTE) + MINUTE) / 1000;
  const match = selector(callsMetric(), matchers);
  const { data: labels } = await api<string[]>("labels", { "match[]": match, start, end }, { signal });
  const others = ["__name__", "job", settings.names.status, "error_type", "finish_reason"];
  return [...new Set([MODEL, settings.names.service, PROVIDER, ...labels.filter((label) => !others.includes(label))])];
}
