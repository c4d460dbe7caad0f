import { type Format, dollars, millis, perSecond, percent } from "../core/format";
import { useLoad } from "../core/load";
import { anyOf } from "../core/promql";
import { Graph } from "../graph/Graph";
import { loadChart } from "../graph/chart";
import { colorAt } from "../graph/colors";
import { valueTitle } from "../service/scope";
import { figureQueries } from "./metrics";
import type { Usage } from "./usage";

const MAX_LINES = 8;

interface Props {
  usage: Usage;
  matchers: string[];
  regions?: string[];
  isDetailed?: boolean;
}

/** Graphs with a line for each of the first rows of the table. */
export function UsageGraphs({ usage: { by, rows, unpriced }, matchers, regions, isDetailed = false }: Props) {
  const values = rows
    .slice(0, MAX_LINES)
    .map(({ labels }) => labels[by] ?? "")
    .sort();
  const hasMore = rows.length > MAX_LINES;
  const queries = figureQueries(hasMore ? [...matchers, anyOf(by, values)] : matchers, by);
  const common = { by, values, regions };
  const costNote = unpriced.length ? "without tokens that have no price" : undefined;
  return (
    <>
      <div class="graphs usage-graphs">
        <Lines title="Cost per hour" note={costNote} query={`3600 * ${queries.cost}`} format={dollars} {...common} />
        <Lines title="Calls" query={queries.calls} format={perSecond} {...common} />
        <Lines title="Duration" note="p95" query={queries.p95} format={millis} {...common} />
        {isDetailed && (
          <>
            <Lines title="Failed calls" query={queries.failed} format={percent} top={0.01} {...common} />
            <Lines title="Time to first token" note="p95" query={queries.firstTokenP95} format={millis} {...common} />
            <Lines title="Output speed" note="tokens, p50" query={queries.speed} format={perSecond} {...common} />
            <Lines title="Input tokens" query={queries.input} format={perSecond} {...common} />
            <Lines title="Cached input" query={`${queries.cached} / ${queries.input}`} format={percent} {...common} />
            <Lines title="Output tokens" query={queries.output} format={perSecond} {...common} />
          </>
        )}
      </div>
      {hasMore && <p class="note">The graphs show the first {MAX_LINES} rows of the table.</p>}
    </>
  );
}

interface LinesProps {
  title: string;
  note?: string;
  query: string;
  format: Format;
  top?: number;
  by: string;
  /** The label's values, so that each has the same colour in every graph. */
  values: string[];
  regions?: string[];
}

function Lines({ query, by, values, regions, ...props }: LinesProps) {
  const loaded = useLoad([query, regions, values], async (signal) => {
    const chart = await loadChart(query, { signal, regions, name: (labels) => valueTitle(labels[by]) });
    const names = [...new Set([...values.map(valueTitle), ...chart.lines.map(({ name }) => name)])];
    return { ...chart, lines: chart.lines.map((line) => ({ ...line, color: colorAt(names.indexOf(line.name)) })) };
  });
  return <Graph {...props} size="small" loaded={loaded} queries={[query]} />;
}
