import { useState } from "preact/hooks";
import { type Labels, instant } from "../core/api";
import { bytes, compact, percent } from "../core/format";
import { useLoad } from "../core/load";
import { equal, rateRange, selector } from "../core/promql";
import { period } from "../core/time";
import { Card, Problem } from "../ui/Card";
import { Table } from "../ui/Table";
import { MetricGraph } from "./MetricGraph";

/** By the label `consumer` of docs/guides/memory.md. */
const CONSUMERS: Record<string, string> = {
  queries: "Queries",
  label_sets: "Label sets and open windows",
  requests: "Requests",
  dedup: "Hashes of requests",
  tail_sampling: "Tail sampling",
  head: "Head (recent data)",
  active_series: "Active series",
  index_cache: "Index cache",
  catalogue: "Catalogue of the stored data",
  incidents: "Search for incidents",
  block_cache: "RocksDB's block cache",
  write_buffers: "RocksDB's write buffers",
  native: "The rest of RocksDB and C libraries",
  allocator: "Kept by the allocators",
  program: "Program",
  other: "Other",
};

const consumerName = ({ consumer = "" }: Labels) => CONSUMERS[consumer] ?? consumer;

/** The nodes that have reported in the last minute. */
async function loadNodes(signal: AbortSignal) {
  const latest = (metric: string) => instant(`last_over_time(${metric}[1m])`, period.value.end * 1000, { signal });
  const [used, budgets, limits] = await Promise.all(
    ["tributary_memory_bytes", "tributary_memory_budget_bytes", "tributary_memory_limit_bytes"].map(latest),
  );
  const totals = limits.filter(({ labels }) => labels.limit === "total");
  return totals.map(({ labels: { instance: name = "" }, value: limit }) => {
    const ofNode = (rows: typeof used) => rows.filter(({ labels }) => labels.instance === name);
    const ownBudgets = ofNode(budgets);
    const consumers = ofNode(used).map(({ labels, value }) => ({
      name: consumerName(labels),
      value,
      budget: ownBudgets.find((budget) => budget.labels.consumer === labels.consumer)?.value,
    }));
    return {
      name,
      limit,
      softLimit: ofNode(limits).find(({ labels }) => labels.limit === "soft")?.value ?? limit,
      resident: consumers.reduce((sum, { value }) => sum + value, 0),
      consumers: consumers.filter(({ value, budget }) => value > 0 || budget).sort((a, b) => b.value - a.value),
    };
  });
}

/** Shows one node: the chosen one, or the one that uses the largest share of its memory. */
export function Memory() {
  const [chosen, setChosen] = useState<string>();
  const { data: nodes = [], error, isStale } = useLoad("memory", loadNodes);
  const fullest = nodes.toSorted((a, b) => b.resident / b.limit - a.resident / a.limit).at(0);
  const node = nodes.find(({ name }) => name === chosen) ?? fullest;
  if (!node) return <Problem error={error} />;
  const picker = nodes.length > 1 && (
    <select aria-label="Node" value={node.name} onChange={(event) => setChosen(event.currentTarget.value)}>
      {nodes
        .toSorted((a, b) => a.name.localeCompare(b.name))
        .map(({ name, resident, limit }) => (
          <option value={name}>{`${name} (${percent(resident / limit)})`}</option>
        ))}
    </select>
  );
  const note = `${bytes(node.resident)} of ${bytes(node.limit)}; requests are rejected above ${bytes(node.softLimit)}, not counting queries`;
  return (
    <Card title="Memory" note={note} tools={picker} isStale={isStale}>
      <Table
        label={`Memory of ${node.name} by consumer`}
        rows={node.consumers}
        columns={[
          ["Consumer", (row) => row.name],
          ["In use", (row) => bytes(row.value), "number"],
          ["Share", (row) => percent(Math.round((100 * row.value) / node.resident) / 100), "number wide-only"],
          ["Budget", (row) => (row.budget ? bytes(row.budget) : "–"), "number"],
        ]}
      />
      <div class="graphs">
        <MemoryGraph instance={node.name} />
      </div>
    </Card>
  );
}

function MemoryGraph({ instance }: { instance: string }) {
  const series = selector("tributary_memory_bytes", equal({ instance }));
  const query = `max by (consumer) (max_over_time(${series}[${rateRange()}]))`;
  return <MetricGraph title="By consumer" query={query} name={consumerName} format={(value) => `${compact(value)}B`} />;
}
