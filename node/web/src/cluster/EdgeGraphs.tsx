import { compact, number } from "../core/format";
import { rateRange } from "../core/promql";
import { MetricGraph } from "./MetricGraph";

export function EdgeGraphs() {
  const peak = (aggregation: string, metric: string) =>
    `${aggregation} by (edge) (max_over_time(${metric}[${rateRange()}]))`;
  // Each core measures the delay, and one that catches up overstates it. Without remote edges, none measures it.
  const delay = `${peak("min", "tributary_cluster_edge_lag_seconds")}\n  or on () ${peak("max", "tributary_edge_unacked_age_seconds")}`;
  const backlog = peak("max", "tributary_edge_outbox_bytes");
  return (
    <div class="graphs">
      <MetricGraph title="Delay" note="of the oldest counts" query={delay} format={(value) => `${number(value)} s`} />
      <MetricGraph
        title="Backlog"
        note="an unreachable edge reports its backlog after it reconnects"
        query={backlog}
        format={(value) => `${compact(value)}B`}
      />
    </div>
  );
}
