import { type Labels, instant } from "../core/api";
import { type Format, millis, perSecond, percent } from "../core/format";
import { equal, labelName, rateRange, selector } from "../core/promql";
import { settings } from "../core/status";
import { period, toDuration } from "../core/time";

export const FAILED = "STATUS_CODE_ERROR";

/** Makes the PromQL for the spans that the matchers select, split by some labels. */
export type Query = (matchers: string[], by: string[]) => string;

export interface Measure {
  title: string;
  /** The name of the line if the graph is not split. */
  line: string;
  color: string;
  format: Format;
  /** The lowest top of the axis. */
  top: number;
  query: Query;
}

export const MEASURES = {
  traffic: {
    title: "Requests",
    line: "requests",
    color: "var(--series-0)",
    format: perSecond,
    top: 0,
    query: (matchers, by) => sum(settings.names.calls, matchers, by),
  },
  failures: {
    title: "Failed requests",
    line: "failed",
    color: "var(--bad)",
    format: percent,
    top: 0.01,
    query(matchers, by) {
      const all = sum(settings.names.calls, matchers, by);
      return `(${sum(settings.names.calls, onlyFailed(matchers), by)} or 0 * ${all}) / ${all}`;
    },
  },
  slow: {
    title: "Latency",
    line: "p95",
    color: "var(--series-3)",
    format: millis,
    top: 0,
    query: (matchers, by) => quantile(0.95, buckets(matchers, by)),
  },
} satisfies Record<string, Measure>;

/** Values of the whole time range. */
export const TOTALS = {
  requests: (matchers, by) => sum(settings.names.calls, matchers, by, true),
  failures: (matchers, by) => sum(settings.names.calls, onlyFailed(matchers), by, true),
  latency: (matchers, by) => quantile(0.95, buckets(matchers, by, true)),
} satisfies Record<string, Query>;

export const total = (query: string, signal: AbortSignal) => instant(query, period.value.end * 1000, { signal });

/** Adds a column to the rows for each query, with the total of the row's label set. */
export async function withTotals<Row extends { labels: Labels }, Column extends string>(
  rows: Row[],
  queries: Record<Column, string>,
  signal: AbortSignal,
) {
  const columns = Object.keys(queries) as Column[];
  const found = await Promise.all(columns.map((column) => total(queries[column], signal)));
  const values = found.map((series) => new Map(series.map(({ labels, value }) => [JSON.stringify(labels), value])));
  return rows.map((row) => {
    const cells = columns.map((column, i) => [column, values[i].get(JSON.stringify(row.labels)) ?? NaN]);
    return { ...row, ...(Object.fromEntries(cells) as Record<Column, number>) };
  });
}

/** Chooses the values of a label that are worth showing: those with the most failures, the slowest and the busiest. */
export async function leadingValues(matchers: string[], label: string, limit: number, signal: AbortSignal) {
  const top = async (query: Query, length: number) => {
    const found = await total(`topk(${length}, ${query(matchers, [label])} > 0)`, signal);
    return found.sort((a, b) => b.value - a.value).map(({ labels }) => labels[label] ?? "");
  };
  const few = Math.floor(limit / 3);
  const lists = await Promise.all([
    top(TOTALS.failures, few),
    top(TOTALS.latency, few),
    top(TOTALS.requests, limit + 1),
  ]);
  const values = [...new Set(lists.flat())];
  return { values: values.slice(0, limit).sort(), hasMore: values.length > limit };
}

export function buckets(matchers: string[], by: string[], isTotal = false): string {
  return sum(`${settings.names.latency}_bucket`, matchers, [...by, "le"], isTotal);
}

/** A quantile in milliseconds. */
export function quantile(share: number, buckets: string): string {
  return inMillis(`histogram_quantile(${share}, ${buckets})`);
}

/** The mean latency in milliseconds. */
export function mean(matchers: string[]): string {
  const { latency } = settings.names;
  return inMillis(`${sum(`${latency}_sum`, matchers, [])} / ${sum(`${latency}_count`, matchers, [])}`);
}

export const inMillis = (query: string) =>
  settings.names.unitMs === 1 ? query : `${query} * ${settings.names.unitMs}`;

export const onlyFailed = (matchers: string[]) => [...matchers, ...equal({ [settings.names.status]: FAILED })];

/** The names of the calls and the latency in another family of metrics. */
export function metricsOf(family: "instance" | "dependency" | "model" | "model_first_token" | "model_output_token") {
  const { prefix, calls, latency } = settings.names;
  const rename = (name: string) => `${prefix}${family}_${name.startsWith(prefix) ? name.slice(prefix.length) : name}`;
  return { calls: rename(calls), latency: rename(latency) };
}

export function sum(metric: string, matchers: string[], by: string[], isTotal = false): string {
  const { start, end } = period.value;
  if (isTotal) return increase(metric, matchers, by, (end - start) * 1000);
  return sumBy(by, `rate(${selector(metric, matchers)}[${rateRange()}])`);
}

export function increase(metric: string, matchers: string[], by: string[], lengthMs: number): string {
  return sumBy(by, `increase(${selector(metric, matchers)}[${toDuration(lengthMs)}])`);
}

const sumBy = (by: string[], query: string) =>
  `sum${by.length ? ` by (${by.map(labelName).join(", ")}) ` : ""}(${query})`;
