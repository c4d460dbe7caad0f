import type { Labels } from "../core/api";
import { describeCoverage } from "../core/coverage";
import { useLoad } from "../core/load";
import { anyOf, equal } from "../core/promql";
import { parameters, update } from "../core/url";
import { Graph } from "../graph/Graph";
import type { Mark, Point } from "../graph/Overlay";
import { type ChartOptions, extremes, loadChart, mergeCharts } from "../graph/chart";
import { colorAt } from "../graph/colors";
import { Card, Problem, Warnings } from "../ui/Card";
import { describeOffset } from "../start/services";
import { Heatmap } from "./Heatmap";
import { type Exemplar, toPoint } from "./exemplars";
import { MEASURES, type Measure, buckets, leadingValues, mean, quantile } from "./measures";
import { type Scope, VERSION, filterHref, filters, labelTitle, requestMatchers, valueTitle } from "./scope";

const MAX_LINES = 8;
/** With more lines than this, those of the earlier period would hide them. */
const MAX_LINES_WITH_EARLIER = 3;
const MAX_MARKS = 6;

interface Props {
  title?: string;
  scope: Scope;
  /** What narrows the scope, besides the selectors and the filters. */
  place?: Labels;
  marks?: Mark[];
  /** The distance to the earlier period. */
  offset?: number;
  exemplars: Exemplar[];
}

interface Split {
  label: string;
  values: string[];
  hasMore: boolean;
}

export function Graphs({ title = "Graphs", scope, place, marks: givenMarks = [], offset, exemplars }: Props) {
  const { by } = parameters.value;
  const loaded = useLoad(by && [by, scope], async (signal) => ({
    label: by!,
    ...(await leadingValues(scope.matchers, by!, MAX_LINES, signal)),
  }));
  const split = by ? loaded.data : undefined;
  const earlier = (split?.values.length ?? 0) <= MAX_LINES_WITH_EARLIER ? offset : undefined;
  const marks = [...(useVersionMarks(scope) ?? []), ...givenMarks];
  const common = { scope, split, offset: earlier, marks, isWaiting: Boolean(by) && loaded.isStale };
  const failed = exemplars.filter(({ isFailed }) => isFailed);

  return (
    <Card
      title={title}
      note={<Filters coverage={describeCoverage(place)} />}
      tools={<SplitPicker dimensions={scope.dimensions} />}
    >
      {by && <Problem error={loaded.error} />}
      <div class="graphs two-columns">
        <MeasureGraph {...common} measure={MEASURES.failures} points={failed.map((exemplar) => toPoint(exemplar))} />
        <MeasureGraph
          {...common}
          measure={MEASURES.slow}
          points={exemplars.map((exemplar) => toPoint(exemplar, exemplar.durationMs))}
        />
        <MeasureGraph {...common} measure={MEASURES.traffic} />
        <Heatmap scope={scope} exemplars={exemplars} marks={marks} />
      </div>
      <p class="note">
        Points open traces: ○ slowest, <span class="bad">◆</span> failed, ▲ above the axis. Drag to zoom.
        {earlier && ` Thin dashed lines show ${describeOffset(earlier)}.`}
        {split?.hasMore && ` The lines are the ${MAX_LINES} with the most failures, latency or requests.`}
      </p>
    </Card>
  );
}

interface MeasureProps {
  measure: Measure;
  scope: Scope;
  split?: Split;
  offset?: number;
  isWaiting: boolean;
  points?: Point[];
  marks?: Mark[];
}

function MeasureGraph({ measure, scope, split, offset, isWaiting, points, marks }: MeasureProps) {
  const matchers = split?.hasMore ? [...scope.matchers, anyOf(split.label, split.values)] : scope.matchers;
  const query = measure.query(matchers, split ? [split.label] : []);
  const others = measure === MEASURES.slow && !split ? otherLatencies(matchers) : [];

  const loaded = useLoad(isWaiting ? undefined : [scope, split, offset], async (signal) => {
    const name: ChartOptions["name"] = (labels) => (split ? valueTitle(labels[split.label]) : measure.line);
    const options = { signal, regions: scope.regions, name };
    const charts = [loadChart(query, options)];
    if (offset) charts.push(loadChart(query, { ...options, offset }));
    for (const { name, query } of others) charts.push(loadChart(query, { ...options, name: () => name }));
    const chart = mergeCharts(await Promise.all(charts));
    const names = [...new Set([...(split?.values.map(valueTitle) ?? []), ...chart.lines.map(({ name }) => name)])];
    for (const line of chart.lines) {
      if (split) line.color = colorAt(names.indexOf(line.name));
      else line.color = others.find(({ name }) => name === line.name)?.color ?? measure.color;
    }
    return chart;
  });

  // Slow exemplars may stretch the axis, but not so far that the lines become flat.
  const [, high] = extremes(loaded.data?.lines ?? []);
  const top = Math.min(1.5 * high, Math.max(0, ...(points ?? []).map(({ value = 0 }) => value)));
  return (
    <div>
      <Graph
        title={measure.title}
        note={split && measure === MEASURES.slow && measure.line}
        loaded={loaded}
        format={measure.format}
        top={Math.max(top, measure.top)}
        queries={[query, ...others.map((other) => other.query)]}
        points={points}
        marks={marks}
      />
      {measure === MEASURES.traffic && <Warnings texts={loaded.data?.warnings} />}
    </div>
  );
}

const otherLatencies = (matchers: string[]) => [
  { name: "p50", color: "var(--series-7)", query: quantile(0.5, buckets(matchers, [])) },
  { name: "p99", color: "var(--series-1)", query: quantile(0.99, buckets(matchers, [])) },
  { name: "mean", color: "var(--series-2)", query: mean(matchers) },
];

/** Marks where a version sends its first spans while another one has sent before. */
function useVersionMarks({ service, dimensions, regions }: Scope): Mark[] | undefined {
  return useLoad(dimensions.includes(VERSION) ? [service, regions] : undefined, async (signal) => {
    const matchers = [...requestMatchers(service), ...(regions.length === 1 ? equal({ region: regions[0] }) : [])];
    const { lines, start, step } = await loadChart(MEASURES.traffic.query(matchers, [VERSION]), {
      signal,
      ofSpans: false,
    });
    const firsts = lines.map(({ labels, values }) => ({
      text: valueTitle(labels[VERSION]),
      index: values.findIndex(Boolean),
    }));
    const seen = firsts.filter(({ index }) => index >= 0).sort((a, b) => a.index - b.index);
    const later = seen.filter(({ index }) => index > seen[0].index).slice(-MAX_MARKS);
    return later.map(({ text, index }) => ({ text, time: start + (index - 1) * step }));
  }).data;
}

function Filters({ coverage }: { coverage: string }) {
  const entries = Object.entries(filters());
  return (
    <span class="tools">
      requests {coverage}
      {entries.map(([name, value]) => (
        <a class="button filter" href={filterHref(Object.fromEntries(entries.filter(([other]) => other !== name)))}>
          <span class="unseen">Remove the filter </span>
          <span class="clip">
            {labelTitle(name)} <b>{valueTitle(value)}</b>
          </span>
          <span aria-hidden="true">×</span>
        </a>
      ))}
    </span>
  );
}

function SplitPicker({ dimensions }: { dimensions: string[] }) {
  const { by = "" } = parameters.value;
  return (
    <label class="tools">
      <span class="muted">Split by</span>
      <select value={by} onChange={(event) => update({ by: event.currentTarget.value || undefined })}>
        {[...new Set(["", ...dimensions, by])].map((label) => (
          <option value={label}>{labelTitle(label) || "nothing"}</option>
        ))}
      </select>
    </label>
  );
}
