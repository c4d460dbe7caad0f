import type { Labels } from "../core/api";
import { type Format, compact, number } from "../core/format";
import { useLoad } from "../core/load";
import { rateRange } from "../core/promql";
import { Graph } from "../graph/Graph";
import { loadChart } from "../graph/chart";

/** Graphs of the cluster's own metrics. An operator key reads the tenant that has them. */
export function EdgeGraphs() {
  const peak = (aggregation: string, metric: string) =>
    `${aggregation} by (edge) (max_over_time(${metric}[${rateRange()}]))`;
  // Each core measures the delay, and one that catches up overstates it. Without remote edges, none measures it.
  const delay = `${peak("min", "tributary_cluster_edge_lag_seconds")}\n  or on () ${peak("max", "tributary_edge_unacked_age_seconds")}`;
  const backlog = peak("max", "tributary_edge_outbox_bytes");
  return (
    <div class="graphs">
      <EdgeGraph title="Delay" note="of the oldest counts" query={delay} format={(value) => `${number(value)} s`} />
      <EdgeGraph
        title="Backlog"
        note="an unreachable edge reports its backlog after it reconnects"
        query={backlog}
        format={(value) => `${compact(value)}B`}
      />
    </div>
  );
}

function EdgeGraph({ query, ...props }: { title: string; note: string; query: string; format: Format }) {
  const name = (labels: Labels) => labels.edge;
  const loaded = useLoad(query, (signal) => loadChart(query, { signal, name, ofSpans: false }));
  return <Graph {...props} loaded={loaded} queries={[query]} />;
}
