import { NodeLink } from "../calls/NodeLink";
import { callId } from "../calls/calls";
import { CallChanges, changedAndBusiestFirst, figureColumns } from "../calls/columns";
import { describeCoverage } from "../core/coverage";
import type { CallSummary, Overview } from "../core/responses";
import { Card } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { Pager, rowsOfPage } from "../ui/list";
import { type Selection, pathOf } from "./selection";

interface Props {
  overview: Overview;
  selection: Selection;
  isStale: boolean;
}

/** The calls of the map as text, those of incidents first. */
export function CallTable({ overview, selection, isStale }: Props) {
  const path = pathOf(selection.incidents);
  const rootsOf = ({ caller, callee }: CallSummary) => [
    ...new Set(path.get(callId(caller, callee))?.map(({ root }) => root)),
  ];
  const calls = [...selection.calls].sort(
    (a, b) => rootsOf(b).length - rootsOf(a).length || changedAndBusiestFirst(a, b),
  );
  if (!calls.length) return null;
  const changeColumns: Column<CallSummary>[] = [
    ["Root of its incident", (call) => rootsOf(call).join(", "), "nowrap"],
    ["Change", (call) => <CallChanges call={call} />, "nowrap"],
  ];
  return (
    <Card title="Calls" note={`Rate, failures and latency cover all calls ${describeCoverage()}.`} isStale={isStale}>
      <Table
        label="Calls on the map"
        rows={rowsOfPage(calls)}
        columns={[
          ["Caller", (call) => <NodeLink name={call.caller} kind={call.callerKind} />, "nowrap"],
          ["Callee", (call) => <NodeLink name={call.callee} kind={call.calleeKind} />, "nowrap"],
          ...(calls.some((call) => call.changes.length || rootsOf(call).length) ? changeColumns : []),
          ...figureColumns(overview),
        ]}
      />
      <Pager total={calls.length} />
    </Card>
  );
}
