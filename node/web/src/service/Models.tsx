import { compact, count, millis, perSecond, percent } from "../core/format";
import { useLoad } from "../core/load";
import { settings } from "../core/status";
import { Graph } from "../graph/Graph";
import { loadChart } from "../graph/chart";
import { Card, Problem } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { TOTALS, buckets, quantile, sum, totalsTable } from "./measures";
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
  const note = rows.length > MAX_MODELS && `The ${MAX_MODELS} of ${count(rows.length)} with the most calls.`;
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
        <ByModel title="Input tokens" query={tokens("input", matchers)} regions={regions} />
        <ByModel title="Output tokens" query={tokens("output", matchers)} regions={regions} />
        <ByModel
          title="p95 of calls"
          query={quantile(0.95, buckets(ofCalls(matchers), [MODEL]))}
          regions={regions}
          format={millis}
        />
      </div>
    </Card>
  );
}

function ByModel({
  title,
  query,
  regions,
  format = perSecond,
}: {
  title: string;
  query: string;
  regions?: string[];
  format?: typeof millis;
}) {
  const loaded = useLoad([query, regions], (signal) =>
    loadChart(query, { signal, regions, name: (labels) => valueTitle(labels[MODEL]) }),
  );
  return <Graph title={title} size="small" loaded={loaded} format={format} queries={[query]} />;
}

async function loadModels(matchers: string[], signal: AbortSignal) {
  const calls = `${TOTALS.requests(ofCalls(matchers), [MODEL])} > 0`;
  if (!(await totalsTable({ calls }, signal)).length) return [];
  const latencies = buckets(ofCalls(matchers), [MODEL], true);
  const queries = {
    calls,
    failures: TOTALS.failures(ofCalls(matchers), [MODEL]),
    p50: quantile(0.5, latencies),
    p95: quantile(0.95, latencies),
    input: tokens("input", matchers, true),
    cached: tokens("cached", matchers, true),
    output: tokens("output", matchers, true),
    reasoning: tokens("reasoning", matchers, true),
  };
  return (await totalsTable(queries, signal)).sort((a, b) => b.calls - a.calls);
}
