import { instant } from "../core/api";
import { bytes, clock, compact, perSecond, percent } from "../core/format";
import { useLoad } from "../core/load";
import { rateRange } from "../core/promql";
import { isLive, period } from "../core/time";
import { Card, Problem } from "../ui/Card";
import { MetricGraph } from "./MetricGraph";

const SPANS = "tributary_edge_spans_accepted_total";

/** The queries for what each node uses and has. The highest value within `range` counts. */
function resources(range: string) {
  const peak = (metric: string) => `max by (instance) (max_over_time(${metric}[${range}]))`;
  const diskSize = peak("tributary_store_disk_size_bytes");
  const diskFree = `min by (instance) (min_over_time(tributary_store_disk_free_bytes[${range}]))`;
  return {
    memory: { used: peak("process_resident_memory_bytes"), size: peak('tributary_memory_limit_bytes{limit="total"}') },
    disk: { used: `(${diskSize} - ${diskFree})`, size: diskSize },
  };
}

/** The ingest rate of the cluster, and the memory and the disk of each node. */
export function Usage() {
  const { data, error, isStale } = useLoad("usage", loadFigures);
  const { memory, disk } = resources(rateRange());
  const time = isLive.value ? "the last minute" : `the minute up to ${clock(period.value.end * 1000)}`;
  return (
    <Card title="Usage" note={`the figures cover ${time}`} isStale={isStale}>
      <Problem error={error} />
      <div class="graphs usage">
        <MetricGraph
          title="Ingest rate"
          note={data?.ingest}
          query={`sum by (edge) (rate(${SPANS}[${rateRange()}]))`}
          format={perSecond}
        />
        <MetricGraph title="Memory" note={data?.memory} query={`${memory.used} / ${memory.size}`} format={percent} />
        <MetricGraph title="Disk" note={data?.disk} query={`${disk.used} / ${disk.size}`} format={percent} />
      </div>
    </Card>
  );
}

async function loadFigures(signal: AbortSignal) {
  const ask = (query: string) => instant(query, period.value.end * 1000, { signal });
  async function describeFullest(queries: { used: string; size: string }) {
    const [used, sizes] = await Promise.all([ask(queries.used), ask(queries.size)]);
    const nodes = used.flatMap(({ labels: { instance }, value }) =>
      sizes.filter(({ labels }) => labels.instance === instance).map((size) => ({ value, size: size.value })),
    );
    const [fullest] = nodes.sort((a, b) => b.value / b.size - a.value / a.size);
    return fullest && `${bytes(fullest.value)} of ${bytes(fullest.size)}${nodes.length > 1 ? ", fullest node" : ""}`;
  }
  const latest = resources("1m");
  const [[spans], memory, disk] = await Promise.all([
    ask(`sum(rate(${SPANS}[1m]))`),
    describeFullest(latest.memory),
    describeFullest(latest.disk),
  ]);
  return {
    ingest: spans && `${compact(spans.value)} spans/s in total`,
    memory,
    disk: disk && `${disk}, with all files on that disk`,
  };
}
