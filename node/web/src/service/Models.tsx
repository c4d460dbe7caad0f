import { describeCoverage } from "../core/coverage";
import { compact, count, millis, perSecond, percent } from "../core/format";
import { useLoad } from "../core/load";
import { settings } from "../core/status";
import { Graph } from "../graph/Graph";
import { loadChart } from "../graph/chart";
import { colorAt } from "../graph/colors";
import { Card, Problem } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { TOTALS, buckets, quantile, sum, total, withTotals } from "./measures";
import { MODEL, valueTitle } from "./scope";

const MAX_MODELS = 20;
/** The spans of agents, workflows and tools may name a model too, but are no calls to it. */
const NO_CALLS = "(invoke_agent|create_agent|invoke_workflow|execute_tool).*";

const tokens = (kind: string, matchers: string[], isTotal = false) =>
  sum(`${settings.names.prefix}${kind}_tokens_total`, matchers, [MODEL], isTotal);
const ofCalls = (matchers: string[]) => [...matchers, `${MODEL}!=""`, `${settings.names.spanName}!~"${NO_CALLS}"`];

/** Calls to language models with their tokens. Shows nothing if there are none. */
export function Models({ matchers, regions }: { matchers: string[]; regions?: string[] }) {
  const { data: rows = [], error, isStale } = useLoad(matchers, (signal) => loadModels(matchers, signal));
  if (!rows.length) return <Problem error={error} />;

  type Row = (typeof rows)[number];
  const ofTokens = (title: string, kind: "input" | "cached" | "output" | "reasoning"): Column<Row> => [
    title,
    (row) => compact(row[kind]),
    "number",
  ];
  const common = { regions, models: rows.map(({ labels }) => labels[MODEL]).sort() };
  const limit = rows.length > MAX_MODELS ? ` The ${MAX_MODELS} of ${count(rows.length)} with the most calls.` : "";
  const note = `All calls ${describeCoverage()}.${limit}`;
  return (
    <Card title="Language models" note={note} isStale={isStale}>
      <Problem error={error} />
      <Table
        label="Calls and tokens by model"
        rows={rows.slice(0, MAX_MODELS)}
        columns={[
          ["Model", ({ labels }) => labels[MODEL]],
          ["Calls", ({ calls }) => count(calls), "number"],
          ["Failed", ({ calls, failures }) => percent((failures || 0) / calls), "number"],
          ["p50", ({ p50 }) => millis(p50), "number"],
          ["p95", ({ p95 }) => millis(p95), "number"],
          ofTokens("Input tokens", "input"),
          ofTokens("of which cached", "cached"),
          ofTokens("Output tokens", "output"),
          ofTokens("of which reasoning", "reasoning"),
        ]}
      />
      <div class="graphs">
        <ByModel title="Input tokens" query={tokens("input", matchers)} {...common} />
        <ByModel title="Output tokens" query={tokens("output", matchers)} {...common} />
        <ByModel
          title="p95 of calls"
          query={quantile(0.95, buckets(ofCalls(matchers), [MODEL]))}
          {...common}
          format={millis}
        />
      </div>
    </Card>
  );
}

interface GraphProps {
  title: string;
  query: string;
  regions?: string[];
  /** All models, so that each has the same colour in every graph. */
  models: string[];
  format?: typeof millis;
}

function ByModel({ title, query, regions, models, format = perSecond }: GraphProps) {
  const loaded = useLoad([query, regions, models], async (signal) => {
    const chart = await loadChart(query, { signal, regions, name: (labels) => valueTitle(labels[MODEL]) });
    const names = [...new Set([...models, ...chart.lines.map(({ name }) => name)])];
    return { ...chart, lines: chart.lines.map((line) => ({ ...line, color: colorAt(names.indexOf(line.name)) })) };
  });
  return <Graph title={title} size="small" loaded={loaded} format={format} queries={[query]} />;
}

async function loadModels(matchers: string[], signal: AbortSignal) {
  const called = await total(`${TOTALS.requests(ofCalls(matchers), [MODEL])} > 0`, signal);
  if (!called.length) return [];
  const latencies = buckets(ofCalls(matchers), [MODEL], true);
  const queries = {
    failures: TOTALS.failures(ofCalls(matchers), [MODEL]),
    p50: quantile(0.5, latencies),
    p95: quantile(0.95, latencies),
    input: tokens("input", matchers, true),
    cached: tokens("cached", matchers, true),
    output: tokens("output", matchers, true),
    reasoning: tokens("reasoning", matchers, true),
  };
  const rows = called.map(({ labels, value }) => ({ labels, calls: value }));
  return (await withTotals(rows, queries, signal)).sort((a, b) => b.calls - a.calls);
}
