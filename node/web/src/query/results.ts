import { type Answer, type HistogramSample, type Labels, type Parameters, type RequestOptions, api } from "../core/api";
import { seriesName } from "../core/format";
import { selectedMatchers } from "../core/promql";
import type { PlanStep, QueryReport } from "../core/responses";
import { notesOf, settings } from "../core/status";
import { period } from "../core/time";
import { region } from "../core/url";
import { type Chart, type Matrix, loadLines, mergeCharts } from "../graph/chart";

type Sample = [seconds: number, value: string];
type Series = {
  metric: Labels;
  value?: Sample;
  values?: Sample[];
  histogram?: HistogramSample;
  histograms?: HistogramSample[];
};
type Instant =
  { resultType: "vector" | "matrix"; result: Series[] } | { resultType: "scalar" | "string"; result: Sample };

type Stats = { report: QueryReport; plan: PlanStep[] };
type WithStats<T> = T & { stats: Stats };
/** Asks `path` for the result of one query at some times. */
type Ask = <T>(path: string, times: Parameters) => Promise<Answer<T>>;

export interface Row {
  name: string;
  samples: Sample[];
}

/** What all queries have returned: either a chart, or the rows of a table. */
export interface Results {
  chart?: Chart;
  rows?: Row[];
  warnings: string[];
  /** The errors by the text of their query. The other queries are shown nevertheless. */
  errors: Map<string, string>;
  /** The reports and plans in the order of the queries. A query that has failed has none. */
  reports: (Stats | undefined)[];
  tookMs: number;
}

export const letterOf = (index: number) => String.fromCharCode(65 + (index % 26));
export const isNarrowed = (query: string) => selectedMatchers().every((matcher) => query.includes(matcher));

export async function loadResults(queries: string[], asTable: boolean, options: RequestOptions): Promise<Results> {
  const began = performance.now();
  const errors = new Map<string, string>();
  const reports: Results["reports"] = queries.map(() => undefined);
  async function loadEach<T>(load: (ask: Ask, name: (labels: Labels) => string, query: string) => Promise<T>) {
    const answers = queries.map((query, i) => {
      const name = (labels: Labels) => (queries.length > 1 ? `${letterOf(i)}: ` : "") + seriesName(labels);
      async function ask<Data>(path: string, times: Parameters) {
        const answer = await api<WithStats<Data>>(path, { query, ...times, stats: "all" }, options);
        reports[i] = answer.data.stats;
        return answer;
      }
      return load(ask, name, query).catch((error) => void errors.set(query, plainMessage(error)));
    });
    return (await Promise.all(answers)).filter((answer) => answer !== undefined);
  }
  const tables = asTable ? await loadEach(loadRows) : [];
  const charts = asTable ? [] : await loadEach(loadChart);
  return {
    chart: charts.length ? mergeCharts(charts) : undefined,
    rows: tables.length ? tables.flatMap((table) => table.rows) : undefined,
    warnings: [...new Set([...tables, ...charts].flatMap((part) => part.warnings))],
    errors,
    reports,
    tookMs: performance.now() - began,
  };
}

export const plainMessage = (error: Error) => error.message.replace('invalid parameter "query": ', "");

function loadChart(ask: Ask, name: (labels: Labels) => string, query: string) {
  const ofSpans = [settings.names.calls, settings.names.latency].some((metric) => query.includes(metric));
  const regions = region.value && isNarrowed(query) ? [region.value] : undefined;
  return loadLines((times) => ask<Matrix>("query_range", times), { name, ofSpans, regions });
}

async function loadRows(ask: Ask, name: (labels: Labels) => string) {
  const answer = await ask<Instant>("query", { time: period.value.end });
  const { data } = answer;
  const isSeries = data.resultType === "vector" || data.resultType === "matrix";
  const series = isSeries ? data.result : [{ metric: { __name__: data.resultType }, value: data.result as Sample }];
  const rows = (series as Series[]).map((one) => ({ name: name(one.metric), samples: samplesOf(one) }));
  return { rows, warnings: notesOf(answer) };
}

/** The samples in the order of their times. A native histogram is shown as its count and its sum. */
function samplesOf({ value, values = [], histogram, histograms = [] }: Series): Sample[] {
  const asText = ([seconds, { count, sum }]: HistogramSample): Sample => [seconds, `count ${count}, sum ${sum}`];
  if (value || histogram) return [value ?? asText(histogram!)];
  return [...values, ...histograms.map(asText)].sort(([a], [b]) => a - b);
}
