import { useState } from "preact/hooks";
import { NodeLink } from "../calls/NodeLink";
import { focusHref } from "../calls/calls";
import { CallChanges, changedAndBusiestFirst, figureColumns } from "../calls/columns";
import { describeCoverage } from "../core/coverage";
import type { CallSummary, Overview } from "../core/responses";
import { Card } from "../ui/Card";
import { Table } from "../ui/Table";

const CALLS_AT_ONCE = 8;

interface Props {
  service: string;
  overview: Overview;
  isStale: boolean;
}

/** The callers and the dependencies of a service. Shows nothing if it has neither. */
export function Neighbours(props: Props) {
  const incoming = props.overview.calls.filter(({ callee }) => callee === props.service);
  const outgoing = props.overview.calls.filter(({ caller }) => caller === props.service);
  if (!incoming.length && !outgoing.length) return null;
  return (
    <div class="neighbours">
      <Side {...props} title="Callers" other="caller" calls={incoming} />
      <Side {...props} title="Dependencies" other="callee" calls={outgoing} />
    </div>
  );
}

function Side(props: Props & { title: string; other: "caller" | "callee"; calls: CallSummary[] }) {
  const { service, overview, isStale, title, other, calls } = props;
  const [shown, setShown] = useState(CALLS_AT_ONCE);
  const name = (call: CallSummary) => (
    <>
      <NodeLink name={call[other]} kind={call[`${other}Kind`]} />
      <CallChanges call={call} />
    </>
  );
  const tools = other === "callee" && <a href={focusHref(service)}>Show on the map</a>;
  return (
    <Card title={title} note={calls.length > 0 && `all calls ${describeCoverage()}`} tools={tools} isStale={isStale}>
      {calls.length ? (
        <Table
          label={`${title} of the service`}
          rows={calls.sort(changedAndBusiestFirst).slice(0, shown)}
          columns={[[other === "caller" ? "Caller" : "Callee", name], ...figureColumns(overview)]}
        />
      ) : (
        <p class="muted">No {title.toLowerCase()} are known in this range.</p>
      )}
      {calls.length > shown && <button onClick={() => setShown(Infinity)}>Show all {calls.length}</button>}
    </Card>
  );
}
