import { instant } from "../core/api";
import { bytes, count, duration, perSecond } from "../core/format";
import { useLoad } from "../core/load";
import { period } from "../core/time";
import { Card, Problem } from "../ui/Card";
import { Table } from "../ui/Table";

const QUERIES = {
  up: "min by (destination) (last_over_time(tributary_forward_up[1m]))",
  rate: "sum by (destination) (rate(tributary_forward_sent_items_total[1m]))",
  bytes: "sum by (destination) (last_over_time(tributary_forward_backlog_bytes[1m]))",
  age: "max by (destination) (last_over_time(tributary_forward_lag_seconds[1m]))",
  lost: 'sum by (destination) (increase(tributary_forward_dropped_items_total{reason!="filtered"}[1h]))',
  reasons:
    "topk by (destination) (1, sum by (destination, reason) (increase(tributary_forward_failures_total[1m])) > 0)",
};

/** By the label `reason` of docs/reference/metrics.md. */
const PROBLEMS: Record<string, string> = {
  connection: "unreachable: check its endpoint",
  busy: "busy",
  credential: "refuses the credential: check its headers and tls",
  address: "wrong address: check its endpoint, protocol and signals",
};

async function load(signal: AbortSignal) {
  const ask = (name: keyof typeof QUERIES) => instant(QUERIES[name], period.value.end * 1000, { signal });
  const up = await ask("up");
  if (up.length === 0) return [];
  const answers = await Promise.all([ask("rate"), ask("bytes"), ask("age"), ask("lost"), ask("reasons")]);
  return up.map(({ labels: { destination: name = "" }, value }) => {
    const [rate, waiting, age, lost, reason] = answers.map((rows) =>
      rows.find((row) => row.labels.destination === name),
    );
    return {
      name,
      problem: value === 1 ? undefined : (PROBLEMS[reason?.labels.reason ?? ""] ?? "failing"),
      rate: rate?.value ?? 0,
      backlog: age?.value ? `${bytes(waiting?.value ?? 0)}, ${duration(age.value * 1000)}` : "none",
      lost: lost?.value ?? 0,
    };
  });
}

/** It is left out if no node forwards. */
export function Destinations() {
  const { data, error, isStale } = useLoad("destinations", load);
  if (!data?.length) return <Problem error={error} />;
  return (
    <Card title="Destinations" note="the servers to which OTLP is forwarded, summed over all nodes" isStale={isStale}>
      <Table
        label="All destinations"
        rows={data.toSorted((a, b) => a.name.localeCompare(b.name))}
        columns={[
          ["Destination", (row) => row.name],
          [
            "State",
            ({ problem }) => (problem ? <span class="bad">{problem}</span> : <span class="badge good">up</span>),
          ],
          ["Items sent", (row) => perSecond(row.rate), "number"],
          ["Backlog", (row) => row.backlog, "number"],
          ["Dropped in the last hour", (row) => count(row.lost), "number wide-only"],
        ]}
      />
    </Card>
  );
}
