import { NodeLink } from "../calls/NodeLink";
import { useLoad } from "../core/load";
import { anyOf, selectedMatchers } from "../core/promql";
import type { CallSummary } from "../core/responses";
import { settings } from "../core/status";
import { Card, Problem } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { Figure } from "./Figure";
import {
  type ComparedFigures,
  type Comparison,
  type Figures,
  describeComparison,
  keyOf,
  loadFigures,
} from "./comparison";
import { metricsOf, sum, total } from "./measures";
import { serviceMatchers } from "./scope";

const MAX_OPERATIONS = 30;

interface Props {
  service: string;
  calls: CallSummary[];
  comparison: Comparison;
}

interface Row extends ComparedFigures {
  name: string;
  peer: string;
}

/** The client and producer spans of a service. Shows nothing if it has none. */
export function DependencyOperations({ service, calls, comparison }: Props) {
  const { data, error, isStale } = useLoad([service, keyOf(comparison)], (signal) =>
    loadRows(service, comparison, signal),
  );
  if (!data?.length) return <Problem error={error} />;

  function callee({ peer }: Row) {
    const call = calls.find(({ caller, peers }) => caller === service && peers.includes(peer));
    return call ? (
      <NodeLink name={call.callee} kind={call.calleeKind} />
    ) : (
      <span class="muted">{peer || "(unknown)"}</span>
    );
  }
  const figure = (title: string, name: keyof Figures): Column<Row> => [
    title,
    (row) => <Figure name={name} of={row} />,
    "number",
  ];
  const notes = [data.length === MAX_OPERATIONS && `the ${MAX_OPERATIONS} busiest`, describeComparison(comparison)];
  return (
    <Card title="Operations of dependencies" note={notes.filter(Boolean).join(", ")} isStale={isStale}>
      <Problem error={error} />
      <Table
        label="Calls to dependencies by operation"
        rows={data}
        columns={[
          ["Operation", ({ name }) => name || "(no name)", "operation"],
          ["Callee", callee, "nowrap"],
          figure("Rate", "rate"),
          figure("Failed", "failed"),
          figure("Mean", "mean"),
          figure("p95", "p95"),
        ]}
      />
    </Card>
  );
}

/** The busiest operations, sorted by the time that the service spends in each. */
async function loadRows(service: string, comparison: Comparison, signal: AbortSignal): Promise<Row[]> {
  const { spanName, kind } = settings.names;
  const [metrics, by] = [metricsOf("dependency"), [spanName, "peer"]];
  const matchers = [...serviceMatchers(service), ...selectedMatchers(), `${kind}!="SPAN_KIND_CONSUMER"`];
  const busiest = await total(`topk(${MAX_OPERATIONS}, ${sum(metrics.calls, matchers, by, true)} > 0)`, signal);
  if (!busiest.length) return [];
  const names = busiest.map(({ labels }) => labels[spanName] ?? "");
  const figuresOf = await loadFigures(metrics, [...matchers, anyOf(spanName, names)], by, comparison, signal);
  const rows = busiest.map(({ labels }, i) => ({ name: names[i], peer: labels.peer ?? "", ...figuresOf(labels) }));
  const timeIn = ({ after }: Row) => after.rate * after.mean || 0;
  return rows.sort((a, b) => timeIn(b) - timeIn(a));
}
