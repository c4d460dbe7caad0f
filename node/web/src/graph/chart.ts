import { type Answer, type HistogramSample, type Labels, type Parameters, type RequestOptions, api } from "../core/api";
import { completeTo, isBehind } from "../core/completeness";
import { seriesName } from "../core/format";
import { completeness, notesOf } from "../core/status";
import { type Range, range } from "../core/time";

export interface Line {
  name: string;
  labels: Labels;
  /** One value for each step. */
  values: (number | null)[];
  /** The line is dashed after this time. */
  completeTo: number;
  /** A CSS colour. Without it, the line has the colour of its position. */
  color?: string;
  /** Whether the line shows the earlier period of the line with the same name. */
  isEarlier?: boolean;
}

export interface Chart extends Range {
  lines: Line[];
  /** The time from which data is missing, because a region is lagging. */
  missingFrom?: number;
  warnings: string[];
}

export interface ChartOptions extends RequestOptions {
  /** The regions that series without the label `region` sum over. The default is all. */
  regions?: string[];
  /** False for series that do not wait at an edge, such as the node's own metrics. */
  ofSpans?: boolean;
  /** Loads the period that lies so many milliseconds earlier, and draws it over the present one. */
  offset?: number;
  name?: (labels: Labels) => string;
}

export type Matrix = { result: { metric: Labels; values?: [number, string][]; histograms?: HistogramSample[] }[] };

const HISTOGRAM_HINT =
  "The graph shows the count of each native histogram. For a quantile, use histogram_quantile(0.99, …).";

/** Evaluates a query over the web UI's time range. A line ends where its data is missing. */
export const loadChart = (query: string, options: ChartOptions = {}) =>
  loadLines((times) => api<Matrix>("query_range", { query, ...times }, options), options);

/** The same for any request that takes `start`, `end` and `step`. */
export async function loadLines(
  load: (times: Parameters) => Promise<Answer<Matrix>>,
  options: ChartOptions,
): Promise<Chart> {
  const { regions, ofSpans = true, offset = 0, name = seriesName } = options;
  const { start, end, step } = range.value;
  // Completeness is read before the query: data that arrives in between must not make an old answer look complete.
  const completeToOf = ofSpans ? completenessNow(regions) : () => ({ time: Infinity, isBehind: false });
  const seconds = { start: (start - offset) / 1000, end: (end - offset) / 1000, step: step / 1000 };
  const whole = completeToOf();
  // The server ignores this parameter. It keeps answers from before the arrival of late data from being shared after it.
  const behind = whole.isBehind ? whole.time : undefined;
  const answer = await load({ ...seconds, behind });
  const { data } = answer;

  let missingFrom = Infinity;
  const lines = data.result.map(({ metric, values: floats = [], histograms = [] }): Line => {
    const complete = completeToOf(metric.region);
    const last = complete.isBehind ? complete.time + offset : Infinity;
    missingFrom = Math.min(missingFrom, last);
    const values = Array<number | null>((end - start) / step + 1).fill(null);
    const counts = histograms.map(([seconds, { count }]) => [seconds, count] as const);
    for (const [seconds, text] of [...floats, ...counts]) {
      const [time, value] = [seconds * 1000 + offset, Number(text)];
      if (time <= last && Number.isFinite(value)) values[Math.round((time - start) / step)] = value;
    }
    return { name: name(metric), labels: metric, values, completeTo: complete.time + offset, isEarlier: offset > 0 };
  });
  if (!lines.length && whole.isBehind) missingFrom = whole.time + offset;
  return {
    start,
    end,
    step,
    lines,
    missingFrom: missingFrom < end ? missingFrom : undefined,
    warnings: [...notesOf(answer), ...(data.result.some((series) => series.histograms) ? [HISTOGRAM_HINT] : [])],
  };
}

/** Puts the lines of charts with the same range into one. */
export function mergeCharts(charts: Chart[]): Chart {
  const missing = charts.flatMap((chart) => chart.missingFrom ?? []);
  return {
    ...charts[0],
    lines: charts.flatMap((chart) => chart.lines),
    missingFrom: missing.length ? Math.min(...missing) : undefined,
    warnings: [...new Set(charts.flatMap((chart) => chart.warnings))],
  };
}

export const timesOf = ({ start, end, step }: Range) =>
  Array.from({ length: (end - start) / step + 1 }, (_, i) => start + i * step);

export function extremes(lines: Line[]): [number, number] {
  let [low, high] = [0, 0];
  for (const { values } of lines) {
    for (const value of values) [low, high] = [Math.min(low, value ?? 0), Math.max(high, value ?? 0)];
  }
  return [low, high];
}

function completenessNow(regions?: string[]) {
  const state = (names?: string[]) => ({ time: completeTo(names), isBehind: isBehind(completeTo(names)) });
  const ofSum = state(regions);
  const byRegion = new Map(completeness.value!.regions.map(({ region }) => [region, state([region])]));
  return (region?: string) => byRegion.get(region!) ?? ofSum;
}
