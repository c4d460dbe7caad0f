// The parts of an incident that several views show.
import { NodeLink } from "../calls/NodeLink";
import { count } from "../core/format";
import type { Incident, IncidentState } from "../core/responses";
import { toneOf } from "../start/changes";
import { affectedBy } from "./incidents";
import "./incidents.css";

const STATE_TITLES: Record<IncidentState, string> = {
  ongoing: "ongoing",
  ended: "ended",
  normal: "now normal",
  withdrawn: "withdrawn",
};

export function StateBadge({ incident }: { incident: Incident }) {
  const { state } = incident;
  return (
    <span class={`badge state ${state} ${state === "withdrawn" ? "muted" : toneOf([incident])}`}>
      {STATE_TITLES[state]}
    </span>
  );
}

export function Root({ incident: { root, rootKind, isWidespread } }: { incident: Incident }) {
  return isWidespread ? <span>{root}</span> : <NodeLink name={root} kind={rootKind} />;
}

export function Affected({ incident, limit }: { incident: Incident; limit: number }) {
  const names = affectedBy(incident);
  return (
    <>
      {names.slice(0, limit).map((name) => [<NodeLink name={name} kind="service" />, " "])}
      {names.length > limit && `and ${count(names.length - limit)} more`}
    </>
  );
}
