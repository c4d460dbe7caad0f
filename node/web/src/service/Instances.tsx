import { describeCoverage } from "../core/coverage";
import { count, millis, percent } from "../core/format";
import { useLoad } from "../core/load";
import { Card, Problem } from "../ui/Card";
import { Table } from "../ui/Table";
import { metricsOf, onlyFailed, quantile, sum, total, withTotals } from "./measures";
import { VERSION } from "./scope";

const MAX_INSTANCES = 10;
/** Fewer failures say nothing about an instance. */
const MIN_FAILURES = 5;
/** An instance is marked if its failure ratio or its p95 is so many times that of the median instance. */
const UNUSUAL_FACTOR = 2;

/** The pods or hosts of a service, the most unusual first. Shows nothing if its resources name none. */
export function Instances({ matchers }: { matchers: string[] }) {
  const { data: rows = [], error, isStale } = useLoad(matchers, (signal) => loadInstances(matchers, signal));
  if (!rows.length) return <Problem error={error} />;

  const mark = (text: string, factor: number) => (factor >= UNUSUAL_FACTOR ? <b class="bad">{text}</b> : text);
  const shown =
    rows.length > MAX_INSTANCES
      ? `The ${MAX_INSTANCES} most unusual of ${count(rows.length)}`
      : "The most unusual first";
  return (
    <Card title="Instances" note={`${shown}, with all their requests ${describeCoverage()}.`} isStale={isStale}>
      <Problem error={error} />
      <Table
        label="Requests by instance"
        rows={rows.slice(0, MAX_INSTANCES)}
        columns={[
          ["Instance", ({ labels }) => labels.instance ?? "(others)"],
          ["Host", ({ labels }) => labels.host_name],
          ["Region", ({ labels }) => labels.region],
          ["Version", ({ labels }) => labels[VERSION]],
          ["Requests", ({ requests }) => count(requests), "number"],
          ["Failed", (row) => mark(percent(row.failed), row.failedFactor), "number"],
          ["p95", (row) => mark(millis(row.p95), row.slowFactor), "number"],
        ]}
      />
    </Card>
  );
}

async function loadInstances(matchers: string[], signal: AbortSignal) {
  const { calls, latency } = metricsOf("instance");
  const by = ["instance", "host_name", "region", VERSION];
  const active = await total(`${sum(calls, matchers, by, true)} > 0`, signal);
  if (!active.length) return [];
  const queries = {
    failures: sum(calls, onlyFailed(matchers), by, true),
    p95: quantile(0.95, sum(`${latency}_bucket`, matchers, [...by, "le"], true)),
  };
  const counted = active.map(({ labels, value }) => ({ labels, requests: value }));
  const all = (await withTotals(counted, queries, signal)).map((row) => ({
    ...row,
    failed: (row.failures || 0) / row.requests,
  }));
  const median = (column: "failed" | "p95") =>
    all.map((row) => row[column]).sort((a, b) => a - b)[(all.length - 1) >> 1];
  const [usualFailed, usualP95] = [median("failed"), median("p95")];
  const rows = all.map((row) => ({
    ...row,
    failedFactor: row.failures >= MIN_FAILURES ? row.failed / Math.max(usualFailed, MIN_FAILURES / row.requests) : 0,
    slowFactor: row.p95 / usualP95 || 0,
  }));
  const factor = (row: (typeof rows)[number]) => Math.max(row.failedFactor, row.slowFactor);
  return rows.sort((a, b) => factor(b) - factor(a));
}
