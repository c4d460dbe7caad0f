import type { Labels } from "../core/api";
import type { Format } from "../core/format";
import { useLoad } from "../core/load";
import { Graph } from "../graph/Graph";
import { loadChart } from "../graph/chart";

interface Props {
  title: string;
  note?: string;
  query: string;
  format: Format;
  /** Names a line. By default, that is the value of its only label. */
  name?: (labels: Labels) => string;
}

/** A graph of the cluster's own metrics. An operator reads the tenant that has them. */
export function MetricGraph({ query, name = (labels) => Object.values(labels).join(), ...props }: Props) {
  const loaded = useLoad(query, (signal) => loadChart(query, { signal, name, ofSpans: false }));
  return <Graph {...props} loaded={loaded} queries={[query]} />;
}
